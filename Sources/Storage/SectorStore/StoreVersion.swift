// SPDX-License-Identifier: Apache-2.0

/// The version of the formats that a cluster stores: its log entries, facts, records and directories.
///
/// The version is a fact, so it travels with snapshots and backups. A release refuses a store or backup with a higher
/// version than its own, and reads all lower ones. No reader depends on the version: old data describes itself.
///
/// To change a stored format, raise ``current`` and the protocol number, once in a release.
package enum StoreVersion {
  package static let current: UInt32 = 5

  /// A store without this fact has version 1.
  static let factKey: String = "format-level"

  /// The fact that records the present version: 4 bytes, big-endian.
  package static var fact: Change.Fact {
    Change.Fact(key: Self.factKey, value: withUnsafeBytes(of: Self.current.bigEndian, Array.init))
  }

  /// - Parameter bytes: nil if the store has no such fact.
  /// - Throws: `newerFormat` if this release does not know the version; `damaged`.
  static func number(inFact bytes: [UInt8]?) throws(StoreError) -> UInt32 {
    guard let bytes else { return 1 }
    let number: UInt32 = bytes.reduce(0) { $0 << 8 | UInt32($1) }
    guard bytes.count == 4, number > 0 else { throw .damaged(.fact(Self.factKey)) }
    guard number <= Self.current else {
      throw .newerFormat(found: number &+ 1, supported: StoreHeader.currentFormat)
    }
    return number
  }
}

extension SectorStore {
  /// The ``StoreVersion`` of the data, as far as this store has applied the log. Needs no I/O.
  package func version() throws(StoreError) -> UInt32 {
    try StoreVersion.number(inFact: self.fact(StoreVersion.factKey))
  }
}
