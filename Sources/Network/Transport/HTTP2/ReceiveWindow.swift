// SPDX-License-Identifier: Apache-2.0

internal import NIOCore

/// Sizes the flow control window of a stream: twice the bytes that both arrive and are consumed in a round trip. So the
/// window doubles while it limits the transfer, and shrinks when the link or the reader does.
struct ReceiveWindow {
  /// The most bytes in one round trip. Former round trips count less and less.
  private struct Peak {
    private var start: NIODeadline = .distantPast
    private var present: Int = 0
    private var former: Int = 0

    var byteCount: Int { max(self.present, self.former) }

    mutating func add(_ byteCount: Int, at now: NIODeadline, roundTrip: TimeAmount) {
      if now >= self.start + roundTrip {
        (self.start, self.present, self.former) = (now, 0, max(self.present, self.former * 3 / 4))
      }
      self.present += byteCount
    }
  }

  private let initialByteCount: Int
  private var byteCountMax: Int
  private var budget: ReceiveBudget
  private var arrivals: Peak = Peak()
  private var consumption: Peak = Peak()
  /// Bytes that were consumed since the last update.
  private var consumedByteCount: Int = 0
  private(set) var receivedByteCount: Int = 0
  /// Received bytes that are not consumed yet.
  private(set) var heldByteCount: Int = 0
  /// The bytes beyond the initial size. They are reserved in the budget.
  private(set) var growth: Int = 0
  /// Whether the stream's owner has taken any data.
  var hasReader: Bool = false

  init(_ limits: TransportLimits, growingWithin budget: ReceiveBudget) {
    self.initialByteCount = limits.streamWindowByteCount
    self.byteCountMax = limits.streamWindowByteCountMax
    self.budget = budget
  }

  /// Applies the limits of the caller for which the stream receives. Call this before any data arrives.
  mutating func limitGrowth(to byteCountMax: Int, within budget: ReceiveBudget?) {
    self.byteCountMax = min(self.byteCountMax, byteCountMax)
    self.budget = budget ?? self.budget
  }

  /// - Parameter distance: see ``RoundTripProbe/distance``.
  mutating func receive(_ byteCount: Int, at now: @autoclosure () -> NIODeadline, distance: TimeAmount?) {
    self.receivedByteCount += byteCount
    self.heldByteCount += byteCount
    if let distance { self.arrivals.add(byteCount, at: now(), roundTrip: distance) }
  }

  /// Returns whether it is time for ``update(credit:missingByteCount:)``.
  mutating func consume(_ byteCount: Int, at now: @autoclosure () -> NIODeadline, distance: TimeAmount?) -> Bool {
    self.heldByteCount -= byteCount
    self.consumedByteCount += byteCount
    guard let distance else {
      self.arrivals = Peak()
      return self.consumedByteCount >= self.initialByteCount / 2
    }
    if self.hasReader { self.consumption.add(byteCount, at: now(), roundTrip: distance) }
    return self.consumedByteCount >= self.initialByteCount / 8
  }

  /// Resizes the window, and returns the peer's additional credit.
  ///
  /// - Parameters:
  ///   - credit: the bytes that the peer may still send. They cannot be taken back.
  ///   - missingByteCount: the rest of the next message, which the stream must accept in any case.
  mutating func update(credit: Int, missingByteCount: Int) -> Int {
    self.consumedByteCount = 0
    let isLinkFast: Bool = 2 * self.arrivals.byteCount > self.initialByteCount
    let needed: Int = max(
      2 * min(self.arrivals.byteCount, self.consumption.byteCount), isLinkFast ? missingByteCount : 0)
    let wantedGrowth: Int = min(needed, self.byteCountMax) - self.initialByteCount
    let usedGrowth: Int = credit + self.heldByteCount - self.initialByteCount
    if wantedGrowth > self.growth {
      self.growth += self.budget.reserve(upTo: wantedGrowth - self.growth)
    } else {
      self.releaseGrowth(above: max(wantedGrowth, usedGrowth, 0))
    }
    return max(self.growth - usedGrowth, 0)
  }

  mutating func releaseGrowth(above byteCount: Int = 0) {
    guard self.growth > byteCount else { return }
    self.budget.release(self.growth - byteCount)
    self.growth = byteCount
  }
}
