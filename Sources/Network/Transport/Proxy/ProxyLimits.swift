// SPDX-License-Identifier: Apache-2.0

/// The limits for calls to exposed servers.
package enum ProxyLimits {
  /// The calls that one process passes to one exposing program at a time.
  package static let callsPerProgramMax: Int = 1_024
  /// The calls on one connection to a server, from all processes together. Includes cancelled calls that still wait
  /// for the server's own limit.
  static let callsPerServerMax: Int = 4_096
  /// How often one program sends a call that is refused each time.
  static let attemptCountMax: Int = 64
  /// The metadata of an answer at an entrance: that of the server, and that which the process adds.
  static let entranceAnswerFieldByteCountMax: Int = 3 * TransportLimits.maxHeaderListByteCount

  private static let forever: Duration = .seconds(10 * 365 * 24 * 3_600)

  /// For the connection from a local client to a ``ProxyEntrance``.
  static var localConnection: TransportLimits {
    var limits: TransportLimits = TransportLimits()
    limits.maxConcurrentStreams = 4_096
    limits.ignoresAuthority = true
    limits.streamWindowByteCount = 256 << 10
    // The kernel reports the end of a local client.
    (limits.keepaliveInterval, limits.serverIdleTimeout) = (self.forever, self.forever)
    return limits
  }

  /// For the connection between a process and an exposing program.
  static var reverseConnection: TransportLimits {
    var limits = TransportLimits()
    limits.maxConcurrentStreams = 2 * self.callsPerProgramMax
    limits.streamWindowByteCount = 256 << 10
    // Leaves room for the caller's path.
    limits.headerListByteCountMax = 2 * TransportLimits.maxHeaderListByteCount
    limits.keepaliveInterval = .seconds(10)
    limits.pingAnswerTimeout = .seconds(15)
    (limits.serverIdleTimeout, limits.clientIdleTimeout) = (self.forever, self.forever)
    // Each caller's own connection limits its cancellations. A limit here would let one caller end the calls of all.
    (limits.maxCancelledCallBurst, limits.cancelledCallsPerSecond) = (.max, .max)
    (limits.maxCancelledProxyCallBurst, limits.cancelledProxyCallsPerSecond) = (.max, .max)
    return limits
  }

  /// For the program's end of a reverse connection. It closes after the same silence, but its pings show it earlier.
  static var exposingConnection: TransportLimits {
    var limits: TransportLimits = self.reverseConnection
    (limits.keepaliveInterval, limits.pingAnswerTimeout) = (.seconds(2), .seconds(23))
    return limits
  }

  /// For the connection from an exposing program to its server.
  static var serverConnection: TransportLimits {
    var limits = self.reverseConnection
    // gRPC servers disconnect clients that send pings, and windows need pings to grow.
    limits.keepaliveInterval = self.forever
    limits.streamWindowByteCountMax = 0
    // All callers share this connection, and gRPC servers ignore our limit for fields.
    limits.skipsLargeAnswerFields = true
    return limits
  }
}
