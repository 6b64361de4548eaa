// SPDX-License-Identifier: Apache-2.0

internal import NIOCore

/// Decides when a connection checks whether its peer is alive, and when it closes. Performs nothing.
struct ConnectionKeepalive {
  enum Step: Hashable {
    case wait(until: NIODeadline)
    case ping
    /// The peer has not answered.
    case close
    /// The connection has had no streams for a long time.
    case end
  }

  private let interval: TimeAmount
  private let timeout: TimeAmount
  private let idleTimeout: TimeAmount
  private var lastReceiveTime: NIODeadline
  private var unansweredPingTime: NIODeadline?
  /// The time since which there have been no streams; nil while there are streams.
  private var idleSince: NIODeadline?

  init(_ limits: TransportLimits, isServer: Bool, at now: NIODeadline) {
    self.interval = TimeAmount(limits.keepaliveInterval)
    self.timeout = TimeAmount(limits.pingAnswerTimeout)
    self.idleTimeout = TimeAmount(isServer ? limits.serverIdleTimeout : limits.clientIdleTimeout)
    self.lastReceiveTime = now
    self.idleSince = now
  }

  mutating func recordActivity(at now: NIODeadline) {
    self.lastReceiveTime = now
    self.unansweredPingTime = nil
  }

  mutating func updateIdleTime(hasStreams: Bool, at now: NIODeadline) {
    if hasStreams { self.idleSince = nil } else if self.idleSince == nil { self.idleSince = now }
  }

  mutating func nextStep(at now: NIODeadline) -> Step {
    if let idleSince, idleSince + self.idleTimeout <= now { return .end }
    let due = self.unansweredPingTime.map { $0 + self.timeout } ?? self.lastReceiveTime + self.interval
    guard due <= now else { return .wait(until: min(due, self.idleSince.map { $0 + self.idleTimeout } ?? due)) }
    // With a timeout of zero, send no ping: an interval without received data is enough to close the connection.
    guard self.unansweredPingTime == nil, self.timeout > .zero else { return .close }
    self.unansweredPingTime = now
    return .ping
  }
}
