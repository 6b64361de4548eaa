// SPDX-License-Identifier: Apache-2.0

private import Synchronization

/// Shares the window of one link among concurrent transfers, and measures the link by them.
package final class Pacer: Sendable {
  /// Bytes in flight. Pass it to ``end(_:wasDelivered:)`` once.
  package struct Transfer: Sendable {
    fileprivate let byteCount: Int
    fileprivate let byteCountAhead: Int
    fileprivate let start: UInt64
  }

  private struct State {
    var link: LinkEstimate = LinkEstimate()
    var inFlightByteCount: Int = 0
    /// Oldest first. Each is a suspended call, and the callers limit their number.
    var waiters: [(byteCount: Int, continuation: CheckedContinuation<Transfer, Never>)] = []

    func hasRoom(for byteCount: Int, at now: UInt64) -> Bool {
      // On a local network, memory limits the writers. There, a commit that waits for a lease must not delay others.
      self.inFlightByteCount == 0 || self.link.isLocal
        || self.inFlightByteCount + byteCount <= self.link.windowByteCount(at: now)
    }

    mutating func windowByteCount(at now: UInt64) -> Int {
      self.noteIdleness(at: now)
      return self.link.windowByteCount(at: now)
    }

    mutating func begin(_ byteCount: Int, at now: UInt64) -> Transfer {
      self.noteIdleness(at: now)
      defer { self.inFlightByteCount += byteCount }
      return Transfer(byteCount: byteCount, byteCountAhead: self.inFlightByteCount, start: now)
    }

    mutating func admitWaiters(at now: UInt64) {
      while let first = self.waiters.first, self.hasRoom(for: first.byteCount, at: now) {
        self.waiters.removeFirst()
        first.continuation.resume(returning: self.begin(first.byteCount, at: now))
      }
    }

    private mutating func noteIdleness(at now: UInt64) {
      if self.inFlightByteCount == 0 { self.link.recordIdleness(until: now) }
    }
  }

  private let state: Mutex<State> = Mutex(State())
  private let now: @Sendable () -> UInt64

  /// - Parameter now: nanoseconds of a monotonic clock.
  package init(now: @escaping @Sendable () -> UInt64) { self.now = now }

  package convenience init() {
    let start: ContinuousClock.Instant = .now
    self.init { UInt64(start.duration(to: .now) / .nanoseconds(1)) }
  }

  /// The bytes that may be in flight at present. No transfer should be larger.
  package var windowByteCount: Int { self.state.withLock { $0.windowByteCount(at: self.now()) } }

  package func setRoundTrips(_ roundTrips: RoundTrips) { self.state.withLock { $0.link.roundTrips = roundTrips } }

  /// Whether a transfer fits into the window now. A single transfer always does.
  package func hasRoom(for byteCount: Int) -> Bool {
    self.state.withLock { $0.hasRoom(for: byteCount, at: self.now()) }
  }

  /// Begins a transfer at once, even if the window is full.
  package func begin(_ byteCount: Int) -> Transfer { self.state.withLock { $0.begin(byteCount, at: self.now()) } }

  /// Begins a transfer when it fits, in the order of the calls. Cancellation does not end the wait.
  package func beginInTurn(_ byteCount: Int) async -> Transfer {
    await withCheckedContinuation { continuation in
      self.state.withLock { state in
        state.waiters.append((byteCount, continuation))
        state.admitWaiters(at: self.now())
      }
    }
  }

  /// - Parameter wasDelivered: false after a failure, whose time says nothing about the link.
  package func end(_ transfer: Transfer, wasDelivered: Bool) {
    self.state.withLock { state in
      let now: UInt64 = self.now()
      state.inFlightByteCount -= transfer.byteCount
      if wasDelivered {
        let byteCount: Int = transfer.byteCount + transfer.byteCountAhead
        state.link.recordTransfer(byteCount: byteCount, from: transfer.start, to: now)
      }
      state.admitWaiters(at: now)
    }
  }
}
