// SPDX-License-Identifier: Apache-2.0

/// The formats that a cluster may store. Its members agree on the level through their log. The level can be raised, but
/// never lowered.
///
/// A cluster begins at the first level. Its owner can raise the level when all members support the new one. A release
/// refuses to open a store with a level that it does not know; see ``StoreHeader/Format``.
///
/// To introduce a format: add a case here and a format of the header, write the new format only where the cluster's
/// level allows it, and say in `docs/upgrades.md` what the level is for.
package enum FormatLevel: UInt32, CaseIterable, Comparable, Sendable {
  /// The formats that every release knows.
  case first = 1
  /// Directories of format 2, which can have any number of names.
  case largeDirectories = 2
  /// Results of operations have a digest of their request.
  case requestDigests = 3
  /// Records of items in the trash have a mark that freezes them.
  case frozenItems = 4

  /// The first level that allows limits on space.
  package static let quotas = FormatLevel.largeDirectories

  /// The first level whose members all respect the leases of clients.
  package static let leases = FormatLevel.largeDirectories

  /// The highest level that this release supports.
  package static let newest = FormatLevel.frozenItems

  /// The highest level that another process supports, or ``newest`` if this release does not know that level.
  ///
  /// - Parameter number: 0 from earlier releases, which support only the first level.
  package init(supportedByOther number: UInt32) {
    self = Self.allCases.last { $0.rawValue <= number } ?? .first
  }

  package static func < (left: FormatLevel, right: FormatLevel) -> Bool { left.rawValue < right.rawValue }

  /// The key of the fact that stores the level. Without this fact, the level is the first one.
  package static let factKey = "format-level"

  /// The fact that stores the level: 4 bytes, big-endian.
  package var fact: Change.Fact {
    .init(key: Self.factKey, value: withUnsafeBytes(of: self.rawValue.bigEndian, Array.init))
  }

  /// Reads the level from its fact.
  ///
  /// - Parameter factValue: nil if the store has no such fact.
  /// - Throws: `newerFormat` if this release does not know the level; `damaged`.
  init(factValue: [UInt8]?) throws(StoreError) {
    guard let bytes = factValue else {
      self = .first
      return
    }
    guard bytes.count == 4 else { throw .damaged(.fact(Self.factKey)) }
    let number = bytes.reduce(0) { $0 << 8 | UInt32($1) }
    guard let level = FormatLevel(rawValue: number) else {
      guard number > Self.newest.rawValue else { throw .damaged(.fact(Self.factKey)) }
      throw .newerFormat(
        found: StoreHeader.Format.number(of: number), supported: StoreHeader.Format.newest.rawValue)
    }
    self = level
  }
}

extension SectorStore {
  /// The format level of the cluster, as far as this store has applied the log.
  ///
  /// - Throws: `newerFormat` if this release does not know the level. The process must not continue then.
  package func formatLevel() throws(StoreError) -> FormatLevel {
    try FormatLevel(factValue: self.fact(FormatLevel.factKey))
  }

  /// Lets the next checkpoint, which begins soon, write the format level into the header. Then releases that do not
  /// know the level refuse the store. Call this after the level was raised. Returns at once.
  package func requestHeaderUpdate() { Self.requestCheckpoint(self.checkpoints, waits: false) }
}
