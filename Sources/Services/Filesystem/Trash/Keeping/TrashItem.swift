// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
package import Inodes
internal import SwiftProtobuf
package import Trust

/// A removed file or directory that is kept for some time.
package struct TrashItem: Hashable, Sendable {
  /// The present name in the directory.
  package let nameInDirectory: TrashName
  /// How long the item is kept, in seconds.
  package let keptSeconds: UInt32
  /// For a version: the present name of its file; nil if it has stayed behind.
  package var versionOf: PathComponent?
  /// Whether the file was written after it went to the trash.
  package private(set) var isChanged: Bool = false

  /// - Parameter present: the time in the present rule for the directory, in seconds; nil without a rule. If the
  ///   present rule keeps nothing, the item's own time applies.
  init(_ name: TrashName, under present: UInt32?, hold: TrashRule? = nil) {
    self.nameInDirectory = name
    self.keptSeconds = Self.keptSeconds(of: name, under: present, hold: hold)
  }

  static func keptSeconds(of name: TrashName, under overridingRuleSeconds: UInt32?, hold: TrashRule? = nil) -> UInt32 {
    if name.isCondemned { return 0 }
    return max(overridingRuleSeconds.flatMap { $0 > 0 ? $0 : nil } ?? name.keptSeconds, hold?.keptSeconds ?? 0)
  }

  /// Sets ``isChanged`` from the item's record.
  mutating func noteChanges(of record: InodeRecord) {
    let (content, attributes) = (record.content.part, record.attributes.part)
    // A new key turns a time that a program has set into the time of the content.
    self.isChanged =
      self.nameInDirectory.kind != nil && content.modified != attributes.explicitModificationTime
      && content.modified.sinceEpoch / 1_000_000 > Int128(self.nameInDirectory.removalTimeMilliseconds)
  }

  var message: Blocktree_V1_TrashItem {
    // A name in the trash can contain any time, so avoid overflows.
    let removed = Int128(self.nameInDirectory.removalTimeMilliseconds) * 1_000_000
    return .with {
      $0.name = self.nameInDirectory.encodedName?.description ?? ""
      $0.originalName = self.nameInDirectory.original.description
      if let kind = self.nameInDirectory.kind { $0.kind = kind == .version ? .version : .removed }
      $0.versionOf = self.versionOf?.description ?? ""
      $0.isChanged = self.isChanged
      $0.removedNs = Int64(clamping: removed)
      $0.keptUntilNs = Int64(clamping: removed + Int128(self.keptSeconds) * 1_000_000_000)
    }
  }
}

extension FileReference {
  /// Whether the path names an item in the trash.
  var isInTrash: Bool { (self.fileByID?.name ?? self.path.last)?.isInTrash ?? false }
}
