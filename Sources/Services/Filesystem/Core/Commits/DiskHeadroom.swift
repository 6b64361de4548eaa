// SPDX-License-Identifier: Apache-2.0

/// Tells one writer whether its volume has enough free space for large commits. Asks seldom while it has plenty,
/// because the volume may be in another cluster.
struct DiskHeadroom: Sendable {
  /// On a fuller disk, a large commit could be refused although its parts fit, and cause a change of leaders.
  private static let freeByteCountMin: UInt64 = 64 * UInt64(BulkPlan.pieceByteCountMax)
  /// The writer counts on one part in this many of the free space, because other writers use it meanwhile.
  private static let shareDivisor: UInt64 = 64

  /// The bytes that the writer may store before it asks again.
  private(set) var uncheckedByteCount: Int = 0

  /// The headroom after a large commit; nil if space is short or unknown.
  func taking(_ byteCount: Int, from volume: any Volume) async -> DiskHeadroom? {
    if self.uncheckedByteCount > 0 { return DiskHeadroom(uncheckedByteCount: self.uncheckedByteCount - byteCount) }
    guard let free = try? await volume.usage().freeBytes, free >= Self.freeByteCountMin else { return nil }
    return DiskHeadroom(
      uncheckedByteCount: Int(min((free - Self.freeByteCountMin) / Self.shareDivisor, 1 << 30)) - byteCount)
  }
}
