// SPDX-License-Identifier: Apache-2.0

package import Trust

/// The name of a file or directory in the trash: `.trash-`, the time of removal (milliseconds since 1970 UTC), the
/// retention in seconds, a number that makes the name unique, and the original name, separated by hyphens.
///
/// A removed file stays in its directory under such a name. So one commit removes or restores it, the same principals
/// can see it, and it moves with its directory. Releases without a trash list it under this name, and `mv` restores it
/// there. The entry stores the end of a long original name separately: see ``DirectoryEntry/nameEnd``.
package struct TrashName: Hashable, Sendable {
  /// The name before removal.
  package let original: PathComponent
  /// Milliseconds since 1970 UTC, by the clock of the process that removed the file.
  package let removalTimeMilliseconds: Int64
  /// Retention in seconds, as set at the time of removal; 0 while the file is being removed for good.
  package let keptSeconds: UInt32
  /// Distinguishes files that had the same name, and encodes the ``kind``.
  package let uniqueNumber: UInt32

  /// The longest retention: ten years.
  package static let keptSecondsMax: UInt32 = 315_360_000

  /// The reason why an item is in the trash.
  package enum Kind: Hashable, Sendable {
    case version
    case removed

    /// The values of ``TrashName/uniqueNumber`` for this kind.
    package var numbers: ClosedRange<UInt32> { self == .version ? 1_000_000...5_499_999 : 5_500_000...9_999_999 }
  }

  /// Nil if the name does not tell: its number has eight digits.
  package var kind: Kind? { [Kind.version, .removed].first { $0.numbers.contains(self.uniqueNumber) } }

  private static let prefix = ".trash-"
  private static let separator = UInt8(ascii: "-")

  package init(_ original: PathComponent, removed: Int64, keptSeconds: UInt32, mark: UInt32) {
    self.original = original
    self.removalTimeMilliseconds = max(0, removed)
    self.keptSeconds = min(keptSeconds, Self.keptSecondsMax)
    self.uniqueNumber = mark
  }

  /// Returns nil for any name that ``encodedName`` would not produce. The ``original`` can lack its end, so use
  /// ``init(of:)`` if it matters.
  package init?(_ name: PathComponent) {
    // Almost all names fail this first check.
    guard name.bytes.starts(with: Self.prefix.utf8) else { return nil }
    let parts = name.bytes.dropFirst(Self.prefix.utf8.count)
      .split(separator: Self.separator, maxSplits: 3, omittingEmptySubsequences: false)
    guard parts.count == 4, let removed = Int64(String(decoding: parts[0], as: UTF8.self)), removed >= 0,
      let keptSeconds = UInt32(String(decoding: parts[1], as: UTF8.self)), keptSeconds <= Self.keptSecondsMax,
      let mark = UInt32(String(decoding: parts[2], as: UTF8.self)),
      let original = try? PathComponent(bytes: Array(parts[3]))
    else { return nil }
    self.init(original, removed: removed, keptSeconds: keptSeconds, mark: mark)
    guard self.encodedName == name else { return nil }
  }

  /// The name of an entry, with its whole original name; nil if the entry is not in the trash.
  package init?(of entry: DirectoryEntry) {
    guard let name = TrashName(entry.name) else { return nil }
    guard !entry.nameEnd.isEmpty, let whole = try? PathComponent(bytes: name.original.bytes + entry.nameEnd) else {
      self = name
      return
    }
    self = name.renamed(to: whole)
  }

  /// The name in the directory. It lacks the ``nameEnd``.
  package var encodedName: PathComponent? { try? PathComponent(bytes: self.parts.name) }

  /// The end of the original name that does not fit into ``encodedName``; usually empty.
  package var nameEnd: [UInt8] { self.parts.end }

  private var parts: (name: [UInt8], end: [UInt8]) {
    let text: String = "\(Self.prefix)\(self.removalTimeMilliseconds)-\(self.keptSeconds)-\(self.uniqueNumber)-"
    let bytes: [UInt8] = Array(text.utf8) + self.original.bytes
    if bytes.count <= PathComponent.byteCountMax { return (bytes, []) }
    var count: Int = PathComponent.byteCountMax
    // A name must be UTF-8, so do not split a character.
    while (bytes[count] & 0xC0) == 0x80 { count -= 1 }
    return (Array(bytes[..<count]), Array(bytes[count...]))
  }

  /// The name of this item after its file was renamed.
  package func renamed(to original: PathComponent) -> TrashName {
    TrashName(original, removed: self.removalTimeMilliseconds, keptSeconds: self.keptSeconds, mark: self.uniqueNumber)
  }

  /// The time of removal, in seconds since 1970 UTC.
  package var removalTimeSeconds: Int64 { self.removalTimeMilliseconds / 1_000 }

  /// The name while the file is being removed for good, so that no part of it can be restored.
  package var condemned: TrashName {
    TrashName(self.original, removed: self.removalTimeMilliseconds, keptSeconds: 0, mark: self.uniqueNumber)
  }

  package var isCondemned: Bool { self.keptSeconds == 0 }
}

extension DirectoryEntry {
  /// This entry under a name in the trash.
  package func renamed(to name: TrashName) -> DirectoryEntry {
    var entry: DirectoryEntry = self
    entry.name = name.encodedName ?? self.name
    entry.nameEnd = name.nameEnd
    return entry
  }
}

extension PathComponent {
  /// Whether this is the name of a file or directory in the trash.
  package var isInTrash: Bool { TrashName(self) != nil }
}
