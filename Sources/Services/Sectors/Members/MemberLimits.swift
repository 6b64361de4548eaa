// SPDX-License-Identifier: Apache-2.0

package import Transport

/// Limits for messages between members.
package enum MemberLimits {
  /// The maximum number of log entries in one append. A driver must keep its `Replica` from sending more.
  package static let entriesPerAppendMax = 4_096
  /// The maximum size of the payloads in one append, in bytes: the encoded changes and their blocks.
  package static let appendByteCountMax = 8 << 20
  /// The maximum size of the payloads that a sender puts into one message of the stream, in bytes. Larger messages are
  /// slow over TLS.
  package static let requestByteCount = 128 << 10
  /// The maximum number of consensus messages in one message of the stream.
  package static let messagesPerRequestMax = 1_024

  /// The maximum number of urgent messages queued for one member. Beyond this, the oldest is dropped, because newer
  /// ones supersede it.
  package static let urgentCountMax = 1_024
  /// The maximum number of bulk messages queued for one member. Beyond this, the newest is dropped, because the
  /// receiver cannot use messages after a gap.
  package static let bulkCountMax = 256
  /// The maximum total size of the bulk messages queued for one member, in bytes. An empty queue accepts a message of
  /// any size.
  package static let bulkByteCountMax = 32 << 20

  /// The maximum size of all incomplete appends that this process is receiving, in bytes.
  package static let assemblyByteCountMax = 128 << 20

  /// The pause before reopening a broken stream: random between half of this and all of it. Doubles with each
  /// consecutive failure.
  package static let initialBackoff: Duration = .milliseconds(50)
  package static let maxBackoff: Duration = .seconds(1)
  /// Timeouts of probes. While a stream is broken, the member's addresses are probed to see whether a process still
  /// listens there. Each probe waits twice as long as the one before, because the member may be far away.
  static let listenerProbeTimeouts: ClosedRange<Duration> = .milliseconds(100)...(.seconds(2))
  /// The pause after the first probe. It doubles up to ``maxBackoff``.
  package static let initialListenerProbePause: Duration = .milliseconds(10)
  /// Timeout of one `MemberService.Introduce` call, which asks a process for its identity.
  package static let identityRequestTimeout: Duration = .seconds(5)

  /// Limits for connections between members: the usual ones, but a connection that receives nothing is closed after 17
  /// seconds.
  package static func transport(_ limits: TransportLimits = TransportLimits()) -> TransportLimits {
    var limits = limits
    limits.connectTimeout = .seconds(4)
    limits.handshakeTimeout = .seconds(10)
    limits.keepaliveInterval = .seconds(12)
    limits.pingAnswerTimeout = .seconds(5)
    return limits
  }
}
