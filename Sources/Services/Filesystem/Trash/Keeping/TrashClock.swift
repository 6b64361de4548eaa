// SPDX-License-Identifier: Apache-2.0

/// Tells how long an item has been in the trash, although clocks may be changed.
///
/// The cluster's leader checks the trash regularly, and records the time on its clock. A *gap* is time that no leader
/// has measured: the clock was changed, another process with another clock took over, or no process was running. A gap
/// counts for at most half of the time that an item is kept. So a single gap shortens that time by half at most.
/// Several gaps together can shorten it further.
struct TrashClock: Hashable, Sendable {
  struct Gap: Hashable, Sendable {
    /// Length in seconds.
    var length: Int64
    /// When the gap ended.
    var end: Int64
  }

  /// The time of the last check. All times are in seconds since 1970 UTC.
  private(set) var lastScanTime: Int64
  /// The gaps, each shorter than the ones before. A gap is dropped when a longer one follows, because it makes no
  /// difference then.
  private(set) var unmeasuredGaps: [Gap]

  static let unmeasuredGapCountMax = 32

  init(now: Int64, gaps: [Gap] = []) {
    self.lastScanTime = now
    self.unmeasuredGaps = gaps
  }

  /// Records another check.
  ///
  /// - Parameter elapsed: seconds since the last check, by a monotonic clock; nil if another process did the last one,
  ///   or this process was restarted since.
  mutating func recordCheck(at now: Int64, elapsed: Int64?) {
    let length = Int64(clamping: (Int128(now) - Int128(self.lastScanTime) - Int128(elapsed ?? 0)).magnitude)
    self.lastScanTime = now
    // A fast clock may have recorded gaps that end in the future.
    for index in self.unmeasuredGaps.indices {
      self.unmeasuredGaps[index].end = min(self.unmeasuredGaps[index].end, now)
    }
    guard length > 0 else { return }
    self.unmeasuredGaps.removeAll { $0.length <= length }
    self.unmeasuredGaps.append(Gap(length: length, end: now))
    if self.unmeasuredGaps.count > Self.unmeasuredGapCountMax { self.unmeasuredGaps.removeLast() }
  }

  /// How many seconds an item had been in the trash at the last check.
  ///
  /// - Parameter removed: the recorded removal time. If it is in the future, the age is 0.
  func age(removed: Int64, keptSeconds: UInt32) -> Int64 {
    guard removed < self.lastScanTime else { return 0 }
    let half = Int64(keptSeconds) / 2
    let gap = self.unmeasuredGaps.last { $0.length > half }
    return self.lastScanTime - max(removed, gap.map { $0.end - half } ?? removed)
  }

  /// Whether a removal time is so far in the future that it must come from a wrong clock.
  func isRemovalTimeTooFarAhead(removed: Int64, keptSeconds: UInt32) -> Bool {
    removed - self.lastScanTime > Int64(keptSeconds) / 2
  }
}
