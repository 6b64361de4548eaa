// SPDX-License-Identifier: Apache-2.0

internal import Trust

/// The cluster's stored information about its trash, for the next leader. It is among the tasks, because releases
/// without a trash ignore it there.
struct ClusterTrashRecord: Hashable, Sendable {
  /// The id of this record among the tasks.
  static let id = "trash"
  /// The id of a mark among the tasks. Other members set it when they change the trash, and the leader removes it
  /// before counting again.
  static let changeID = "trash-changed"
  /// The id of a mark among the tasks. It says that a new leader may postpone its first check; see
  /// ``TrashSchedule/mayPostpone(shortest:)``.
  static let postponableID = "trash-postponable"

  var clock: TrashClock
  /// Number of items in the trash at the last count.
  var itemCount: UInt64 = 0
  /// Bytes that deleting all items would free.
  var byteCount: UInt64 = 0

  private static let encodingLabel = "blocktree/trash"

  init(clock: TrashClock) { self.clock = clock }

  var bytes: [UInt8] {
    var writer = CanonicalWriter(label: Self.encodingLabel)
    writer.write(self.itemCount)
    writer.write(self.byteCount)
    writer.write(UInt64(bitPattern: self.clock.lastScanTime))
    writer.write(count: self.clock.unmeasuredGaps.count)
    for gap in self.clock.unmeasuredGaps {
      writer.write(UInt64(bitPattern: gap.length))
      writer.write(UInt64(bitPattern: gap.end))
    }
    return writer.bytes
  }

  /// Decodes `bytes`; nil for another format, such as that of a newer release.
  init?(bytes: [UInt8]) {
    do {
      var reader = try CanonicalReader(bytes, label: Self.encodingLabel)
      let (itemCount, byteCount) = (try reader.integer(UInt64.self), try reader.integer(UInt64.self))
      let seen = Int64(bitPattern: try reader.integer(UInt64.self))
      var gaps: [TrashClock.Gap] = []
      for _ in 0..<(try reader.count(max: TrashClock.unmeasuredGapCountMax)) {
        let length = Int64(bitPattern: try reader.integer(UInt64.self))
        gaps.append(.init(length: length, end: Int64(bitPattern: try reader.integer(UInt64.self))))
      }
      // The record may come from another process, and the clock calculates with its times, also in milliseconds.
      guard (0...Int64.max / 1_000).contains(seen), gaps.allSatisfy({ $0.end >= 0 }) else { return nil }
      try reader.requireAtEnd()
      self.init(clock: TrashClock(now: seen, gaps: gaps))
      (self.itemCount, self.byteCount) = (itemCount, byteCount)
    } catch {
      return nil
    }
  }
}
