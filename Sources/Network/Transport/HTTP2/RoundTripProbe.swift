// SPDX-License-Identifier: Apache-2.0

internal import NIOCore

/// Measures the least round trip of a connection, also through relays. Performs nothing.
///
/// The first probe is the SETTINGS frame. Later probes are PINGs, which are sent only while much data arrives. Their
/// answers queue behind that data, so a late answer does not show that the peer has moved away. A pause in the data
/// before the answer does.
struct RoundTripProbe {
  private static let localRoundTripMax: TimeAmount = .milliseconds(3)
  private static let roundTripMax: TimeAmount = .seconds(1)
  private static let interval: TimeAmount = .milliseconds(100)
  /// Fewer bytes neither end a pause nor cause a probe.
  private static let bulkByteCountMin: Int = 48 << 10

  private var least: TimeAmount?
  private var sendTime: NIODeadline
  private var isAwaitingAnswer: Bool = true
  private var pauseStart: NIODeadline
  private var pauseByteCount: Int = 0
  /// The longest pauses during this probe and the one before. A lost packet or a busy peer rarely lengthens both.
  private var pauses: (present: TimeAmount, former: TimeAmount) = (.zero, .zero)

  /// - Parameter now: when the SETTINGS frame is sent.
  init(at now: NIODeadline) { (self.sendTime, self.pauseStart) = (now, now) }

  /// The least round trip; nil if it is unknown, or the peer is on the local network.
  var distance: TimeAmount? { self.least.flatMap { $0 > Self.localRoundTripMax ? $0 : nil } }

  /// Records received bytes. Returns true if the connection must send a probe now.
  mutating func recordData(_ byteCount: Int, at now: NIODeadline) -> Bool {
    self.pauseByteCount += byteCount
    guard self.pauseByteCount >= Self.bulkByteCountMin else { return false }
    if self.isAwaitingAnswer { self.pauses.present = max(self.pauses.present, now - self.pauseStart) }
    (self.pauseStart, self.pauseByteCount) = (now, 0)
    guard !self.isAwaitingAnswer, now >= self.sendTime + Self.interval else { return false }
    (self.sendTime, self.isAwaitingAnswer) = (now, true)
    return true
  }

  mutating func recordAnswer(at now: NIODeadline) {
    guard self.isAwaitingAnswer else { return }
    let pause: TimeAmount = max(self.pauses.present, now - self.pauseStart)
    let sample: TimeAmount = min(now - self.sendTime, Self.roundTripMax)
    self.least = min(sample, max(self.least ?? sample, min(pause, self.pauses.former)))
    (self.pauses, self.isAwaitingAnswer) = ((.zero, pause), false)
  }
}
