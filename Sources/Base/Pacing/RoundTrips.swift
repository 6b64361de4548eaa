// SPDX-License-Identifier: Apache-2.0

/// Summarizes the measured round trips of a link, in nanoseconds.
///
/// A busy or stopped process delays some answers, but distance and a router's queue delay all. So each value is the
/// least of several samples.
package struct RoundTrips: Hashable, Sendable {
  /// An extreme value of the present period, and that of the period before.
  private struct Periods: Hashable, Sendable {
    var present: UInt64
    var former: UInt64
    var start: UInt64

    init(_ value: UInt64, at now: UInt64) { (self.present, self.former, self.start) = (value, value, now) }

    mutating func add(_ value: UInt64, at now: UInt64, length: UInt64, _ choose: (UInt64, UInt64) -> UInt64) {
      guard now >= self.start + length else { return self.present = choose(self.present, value) }
      (self.present, self.former, self.start) = (value, now >= self.start + 2 * length ? value : self.present, now)
    }
  }

  /// For storage on the same machine.
  package static let withoutNetwork: RoundTrips = {
    var roundTrips: RoundTrips = RoundTrips()
    roundTrips.record(sentAt: 0, at: 0)
    return roundTrips
  }()

  private static let sampleMax: UInt64 = 60_000_000_000
  private static let groupLength: UInt64 = 750_000_000
  private static let groupSampleCountMin: Int = 3
  private static let leastPeriod: UInt64 = 8_000_000_000
  private static let worstPeriod: UInt64 = 60_000_000_000

  private var newest: SIMD3<UInt64> = SIMD3(repeating: .max)
  private var groups: Periods = Periods(.max, at: 0)
  private var groupSampleCount: Int = 0
  private var lows: Periods = Periods(.max, at: 0)
  private var highs: Periods = Periods(0, at: 0)
  private var lastSampleAt: UInt64?

  package init() {}

  /// Records an answer. Ignores impossible times, which may come from before a restart.
  package mutating func record(sentAt: UInt64, at now: UInt64) {
    guard sentAt <= now, now - sentAt <= Self.sampleMax else { return }
    let sample: UInt64 = now - sentAt
    if self.groupSampleCount >= Self.groupSampleCountMin, now >= self.groups.start + Self.groupLength {
      self.highs.add(min(self.groups.present, sample), at: now, length: Self.worstPeriod, max)
      (self.groups.former, self.groups.present, self.groupSampleCount) = (self.groups.present, .max, 0)
    }
    if self.groupSampleCount == 0 { self.groups.start = now }
    self.groups.present = min(self.groups.present, sample)
    self.groupSampleCount += 1
    self.lows.add(sample, at: now, length: Self.leastPeriod, min)
    self.newest = SIMD3(sample, self.newest.x, self.newest.y)
    self.lastSampleAt = now
  }

  /// The least of the last three samples; nil before the first one.
  package var latest: UInt64? { self.lastSampleAt == nil ? nil : self.newest.min() }

  /// The least of about the last second, and of at least four samples; nil before the first one.
  package var current: UInt64? { self.lastSampleAt == nil ? nil : min(self.groups.present, self.groups.former) }

  /// The longest lasting delay of the last one or two minutes; zero before the first sample.
  package var worst: UInt64 { max(self.highs.present, self.highs.former, self.current ?? 0) }

  /// The least of the last 8 to 16 seconds, which shows the distance; nil if the other end no longer answers.
  package func least(at now: UInt64) -> UInt64? {
    guard let lastSampleAt, now < lastSampleAt + Self.leastPeriod else { return nil }
    return min(self.lows.present, self.lows.former)
  }
}
