// SPDX-License-Identifier: Apache-2.0

internal import SectorStore

/// The number of records that restores of damaged backups have lost. Later backups report it, so that they do not
/// displace the last complete one.
package enum LostRecordsFact {
  package static let key: String = "lost-records"
  private static let itemByteCount: Int = SnapshotItem.fact(key: key, value: value(adding: 0, to: [])).encoded().count

  /// Four bytes, big-endian.
  package static func value(adding count: UInt64, to former: [UInt8]) -> [UInt8] {
    withUnsafeBytes(of: UInt32(clamping: min(count, 1 << 32) + self.count(in: former)).bigEndian) { Array($0) }
  }

  /// Nil if the encoded item is not this fact.
  package static func count(inItem item: [UInt8]) -> UInt64? {
    guard item.count == self.itemByteCount, case .fact(self.key, let value)? = SnapshotItem(encoded: item) else {
      return nil
    }
    return self.count(in: value)
  }

  private static func count(in value: [UInt8]) -> UInt64 { value.prefix(4).reduce(0) { $0 << 8 | UInt64($1) } }
}
