// SPDX-License-Identifier: Apache-2.0

internal import Pacing

/// Limits guessed bytes to those that the link delivers in about half a second. Unlike a `Pacer`, it measures calls
/// whose size is known only from their answers.
struct DownloadWindow: Sendable {
  typealias Instant = ContinuousClock.Instant

  /// A call in flight. Pass it to ``end(_:byteCount:at:)`` once.
  struct Transfer: Sendable {
    fileprivate let start: Instant
    fileprivate let expectedByteCount: Int
    fileprivate let receivedByteCountAtStart: Int
  }

  private let origin: Instant
  private var link: LinkEstimate = LinkEstimate()
  private var expectedByteCount: Int = 0
  private var receivedByteCount: Int = 0

  init(at now: Instant) { self.origin = now }

  /// The bytes that may be requested now.
  func room(at now: Instant) -> Int {
    max(self.link.windowByteCount(at: now.nanoseconds(since: self.origin)) - self.expectedByteCount, 0)
  }

  mutating func begin(expecting byteCount: Int, at now: Instant) -> Transfer {
    self.expectedByteCount += byteCount
    return Transfer(start: now, expectedByteCount: byteCount, receivedByteCountAtStart: self.receivedByteCount)
  }

  /// - Parameter byteCount: zero after a failure, whose time says nothing about the link.
  mutating func end(_ transfer: Transfer, byteCount: Int, at now: Instant) {
    self.expectedByteCount -= transfer.expectedByteCount
    guard byteCount > 0 else { return }
    self.receivedByteCount += byteCount
    self.link.recordTransfer(
      byteCount: self.receivedByteCount - transfer.receivedByteCountAtStart,
      from: transfer.start.nanoseconds(since: self.origin),
      to: now.nanoseconds(since: self.origin))
  }

}
