// SPDX-License-Identifier: Apache-2.0

/// The measurements of one link, and the timeouts and sizes that follow from them.
///
/// All times are nanoseconds of one monotonic clock. An estimate may be wrong, so safety must never depend on it.
package struct LinkEstimate: Hashable, Sendable {
  /// The smallest window. In smaller commits, records and tree nodes would take a large part of the link.
  package static let windowByteCountMin: Int = 64 << 10
  /// The limit of ``replyAllowance`` and ``silenceAllowance``.
  package static let allowanceMax: UInt64 = 10_000_000_000

  private static let windowByteCountMax: Int = 64 << 20
  private static let localWindowByteCount: Int = 2 << 20
  private static let windowGrowthMax: Double = 8
  private static let localRoundTripMax: UInt64 = 3_000_000
  private static let longRoundTripMin: UInt64 = 10_000_000
  /// A smaller window is not divided: more records and tree nodes would cost more than the pauses do.
  private static let dividedWindowByteCountMin: Int = 512 << 10
  /// A long link that was idle for this time may be shared or throttled now.
  private static let pauseMin: UInt64 = 100_000_000
  /// An upload seals three pieces of this size before it has measured the first one.
  private static let resumedWindowByteCountMax: Int = 256 << 10
  /// After this time without a transfer, the link may have become slower.
  private static let fastWindowLifetime: UInt64 = 2_000_000_000
  private static let slowWindowLifetime: UInt64 = 60_000_000_000

  package var roundTrips: RoundTrips
  private var measuredWindow: Int?
  private var lastTransferAt: UInt64 = 0
  /// The shortest time that a small transfer has taken. A smaller window cannot save this time.
  private var transferLatency: UInt64?

  package init(_ roundTrips: RoundTrips = RoundTrips()) { self.roundTrips = roundTrips }

  /// Whether the other end is on the local network. False if that is unknown.
  package var isLocal: Bool { self.roundTrips.current.map { $0 <= Self.localRoundTripMax } ?? false }

  /// Whether the other end is known to be beyond the local network.
  package var isDistant: Bool { self.roundTrips.current != nil && !self.isLocal }

  /// Whether a round trip costs more than a sync, so that transfers should overlap instead of being few.
  package var isLong: Bool { self.roundTrips.current ?? 0 >= Self.longRoundTripMin }

  // MARK: Timeouts

  /// The time to allow for an exchange of a few small messages.
  package var replyAllowance: UInt64 { min(4 * self.roundTrips.worst, Self.allowanceMax) }

  /// How long a working link may deliver nothing.
  ///
  /// A router's queue fills faster than it can be measured. So a link that leaves the local network gets up to three
  /// seconds, even if it was never slow.
  package var silenceAllowance: UInt64 {
    let distance: UInt64 = max(self.roundTrips.current ?? 0, Self.localRoundTripMax) - Self.localRoundTripMax
    return max(self.replyAllowance, min(200 * distance, 3_000_000_000))
  }

  /// The time to allow for a call with this much data: up to a minute, at one smallest window a second.
  package func transferAllowance(byteCount: Int) -> UInt64 {
    let seconds: UInt64 = self.isLocal ? 0 : UInt64(clamping: min(byteCount / Self.windowByteCountMin, 60))
    return self.silenceAllowance + seconds * 1_000_000_000
  }

  // MARK: Sizes

  /// The bytes of bulk data that may be in flight, so that a small write behind them waits about half a second.
  package func windowByteCount(at now: UInt64) -> Int {
    let seemsLocal: Bool = self.roundTrips.latest.map { $0 <= Self.localRoundTripMax } ?? false
    let initial: Int = seemsLocal ? Self.localWindowByteCount : Self.windowByteCountMin
    guard let measuredWindow, now < self.lastTransferAt + Self.slowWindowLifetime else { return initial }
    return now < self.lastTransferAt + Self.fastWindowLifetime ? measuredWindow : min(measuredWindow, initial)
  }

  /// The size for consecutive transfers. On a long link, two of them fit into the window even if it shrinks a little.
  package func transferByteCount(within window: Int) -> Int {
    self.isLong ? min(window, max(window / 5 * 2, Self.dividedWindowByteCountMin)) : window
  }

  /// Records that nothing was in flight since the last transfer.
  ///
  /// After a pause, a small transfer tests a long link first. TCP would send the whole former window at once, and the
  /// router of a line that has become slow would drop most of it.
  package mutating func recordIdleness(until now: UInt64) {
    guard now >= self.lastTransferAt + Self.pauseMin, self.roundTrips.latest ?? 0 >= Self.longRoundTripMin else {
      return
    }
    self.measuredWindow = self.measuredWindow.map { min($0, Self.resumedWindowByteCountMax) }
  }

  /// Records a completed transfer.
  ///
  /// - Parameter byteCount: its bytes, and those that were in flight ahead of it.
  package mutating func recordTransfer(byteCount: Int, from start: UInt64, to end: UInt64) {
    let duration: UInt64 = max(end - min(start, end), 1)
    if start >= self.lastTransferAt + Self.fastWindowLifetime { self.transferLatency = nil }
    let former: Int = self.windowByteCount(at: start)
    // A transfer that exceeds the smallest window could not be divided, such as one write of a program.
    let isSmall: Bool =
      byteCount <= 4 * Self.windowByteCountMin || former == Self.windowByteCountMin && duration <= 1_000_000_000
    if isSmall { self.transferLatency = min(self.transferLatency ?? .max, duration) }
    // On a local network the disks are the limit, and smaller commits would only add syncs.
    let target: UInt64 =
      self.isLocal ? 2_500_000_000 : 500_000_000 + min(self.transferLatency ?? 0, 2_000_000_000) * 9 / 8
    let factor: Double = min(Double(target) / Double(duration), Self.windowGrowthMax)
    let fitting: Int = Int(min(Double(byteCount) * factor, Double(Self.windowByteCountMax)))
    // A quick transfer that did not fill the window is no reason to shrink it.
    let least: Int = self.roundTrips == .withoutNetwork ? Self.localWindowByteCount : Self.windowByteCountMin
    self.measuredWindow = max(duration <= target ? max(former, fitting) : min(former, fitting), least)
    self.lastTransferAt = end
  }
}
