// SPDX-License-Identifier: Apache-2.0

internal import NIOCore

/// All limits of the transport for the resources that a peer can use.
///
/// A peer cannot raise any of them. The defaults are for a machine with a few GiB of memory.
package struct TransportLimits: Hashable, Sendable {
  // MARK: Connections

  /// The maximum number of open connections of a server, including handshakes. Callers share them: see
  /// ``ConnectionShares``.
  package var maxConnections = 4096

  /// The maximum number of open connections of anonymous callers, never more than half of all connections. So anonymous
  /// callers cannot lock out callers with a credential.
  package var maxAnonymousConnections = 512

  /// The maximum number of concurrent TLS handshakes of a server. When another one begins, or the server has no room
  /// for a new connection, the oldest handshake is closed. So a client that opens connections and sends nothing can
  /// slow down others, but not lock them out.
  package var maxConcurrentHandshakes = 128

  /// How long a handshake may take, on both sides. Before it, a server waits as long for the first bytes of a
  /// connection. A slower connection is closed.
  package var handshakeTimeout: Duration = .seconds(10)

  /// The timeout for the TCP connect of one dial.
  package var connectTimeout: Duration = .seconds(5)

  /// The maximum number of connections that wait in the kernel to be accepted.
  static let acceptBacklog = 512

  /// How long a server keeps a connection without open streams.
  package var serverIdleTimeout: Duration = .seconds(30 * 60)

  /// How long a client keeps a connection without open streams. Shorter than the server's time, so that the client
  /// closes it, and no call meets a connection that the server is just closing.
  package var clientIdleTimeout: Duration = .seconds(10 * 60)

  /// Both of these times for a connection through a relay. It takes up room there, and the relay cannot see that it is
  /// idle. The server's time is below a minute, so that a client's periodic calls do not keep the room.
  var relayedIdleTimeouts: (client: Duration, server: Duration) {
    (min(self.clientIdleTimeout, .seconds(20)), min(self.serverIdleTimeout, .seconds(45)))
  }

  /// After this time without received data, each side sends a ping.
  package var keepaliveInterval: Duration = .seconds(15)

  /// How long to wait for the answer to a ping. It is long enough for a program that was stopped for a minute to keep
  /// its connections. A connection that receives nothing for the interval and the timeout together is closed, with all
  /// its calls.
  package var pingAnswerTimeout: Duration = .seconds(65)

  /// HTTP/2 frames without data, such as PINGs, that a peer may send in a burst on one connection. Each write to the
  /// peer allows one more, because gRPC clients measure round trips with PINGs. More frames end the connection.
  package var maxControlFrameBurst = 1000

  /// Frames without data that a peer may send per second after the burst.
  package var controlFramesPerSecond = 100

  /// How long calls may continue after a connection was asked to close, because of a shutdown or an expired
  /// certificate.
  package var drainTimeout: Duration = .seconds(30)

  // MARK: Streams and messages

  /// The maximum number of open calls of a client on one connection. Further calls wait in the client.
  package var maxConcurrentStreams = 256

  /// ``maxConcurrentStreams`` for an anonymous caller.
  package var maxAnonymousStreams = 32

  /// Calls that a client may cancel before their first answer, in a burst on one connection. More end the connection,
  /// because a client that begins calls only to cancel them makes the server work for nothing.
  package var maxCancelledCallBurst = 2000

  /// Calls that a client may cancel per second after the burst.
  package var cancelledCallsPerSecond = 200

  /// ``maxCancelledCallBurst`` for calls that are passed on. Beyond it, the connection only refuses new calls: it may
  /// carry those of many programs.
  var maxCancelledProxyCallBurst: Int = 20_000

  /// ``cancelledCallsPerSecond`` for calls that are passed on.
  var cancelledProxyCallsPerSecond: Int = 2_000

  /// ``maxCancelledCallBurst`` for an anonymous caller.
  static let maxAnonymousCancelledCallBurst = 1500

  /// ``cancelledCallsPerSecond`` for an anonymous caller.
  static let anonymousCancelledCallsPerSecond = 100

  /// The largest message that either side receives. A larger message ends its call with RESOURCE_EXHAUSTED as soon as
  /// its length has been read; nothing is buffered for it.
  package var maxMessageByteCount = 8 << 20

  /// The largest message of an anonymous caller. Anonymous callers cannot write, but a piece of a file still fits, so
  /// that a caller who tries gets the real reason.
  package var maxAnonymousMessageByteCount = 256 << 10

  /// The maximum number of fields in a message of a caller, including nested ones. Decoding this many takes some
  /// milliseconds. A message with more fields ends its call with RESOURCE_EXHAUSTED before it is decoded.
  static let maxMessageFieldCount = 50_000

  /// The maximum number of fields in a message that is decoded on the event loop, which takes about a millisecond. A
  /// single request or a session's message with more fields is decoded on another thread.
  static let maxEventLoopFieldCount = 2_000

  /// Bytes that a stream reads ahead of its handler. When the stream holds at least one complete message and this many
  /// bytes, it reads no more until the handler takes a message.
  package var readAheadByteCount = 256 << 10

  /// Bytes of messages that may wait to be sent on a stream before the handler must wait.
  package var sendAheadByteCount = 256 << 10

  /// ``sendAheadByteCount`` for answers to an anonymous caller.
  static let anonymousSendAheadByteCount = 16 << 10

  /// The maximum number of received bytes that the handlers of one connection's calls have not taken yet. The call that
  /// exceeds the limit ends with RESOURCE_EXHAUSTED. In addition, a connection can use one window for each of its
  /// streams.
  package var connectionUnreadByteLimit = 64 << 20

  /// ``connectionUnreadByteLimit`` for an anonymous caller.
  static let anonymousUnreadByteLimit = 1 << 20

  /// The maximum number of received bytes that handlers have not taken yet, for all connections of a server together.
  /// Principals share it: see `FairShare`.
  package var totalUnreadByteLimit = 512 << 20

  /// The part of ``totalUnreadByteLimit`` that all anonymous callers together may use. The rest stays available to
  /// callers with a credential.
  package var totalAnonymousUnreadByteLimit = 64 << 20

  /// The full HTTP/2 flow control window of a stream. It holds 1 MiB of a file, including the messages around it.
  package var streamWindowByteCount: Int = (1 << 20) + (64 << 10)

  /// The size up to which a ``ReceiveWindow`` grows; 0 for no growth.
  var streamWindowByteCountMax: Int = 16 << 20

  /// The window with which a request starts, until its call is admitted; nil to start with the full window.
  var startWindowByteCount: Int?

  /// ``startWindowByteCount`` for a client. A request of up to this size never waits for credit.
  static let clientStartWindowByteCount: Int = 256 << 10

  /// The window that the SETTINGS frame announces. It never changes: some clients reserve credit before they write, and
  /// would overrun a lowered window.
  var initialWindowByteCount: Int { self.startWindowByteCount ?? self.streamWindowByteCount }

  /// The received bytes of all paused requests of a program that do not count against the limits for unread bytes.
  static let pausedByteLimit: Int = 256 << 20

  /// Data is bulk data if this many bytes of a stream arrive at once, or belong to one message.
  static let bulkByteCountMin: Int = 32 << 10

  /// Whether the windows of a dialled connection grow within one budget for the whole program.
  package var sharesWindowGrowth: Bool = false

  /// Whether an answer's fields of any size end only their own call. Otherwise very large ones end the connection.
  var skipsLargeAnswerFields: Bool = false
  /// Whether a server accepts any `:authority`. Some clients of a Unix socket send its path, which is not a valid one.
  var ignoresAuthority: Bool = false

  /// ``streamWindowByteCount`` for an anonymous caller, whose requests are small.
  static let anonymousWindowByteCount = 16 << 10

  /// The largest HTTP/2 frame. Frames above 16 KiB made everything slower.
  static let maxFrameByteCount = 1 << 14

  /// The largest metadata of a call, as HTTP/2 counts them, with 32 extra bytes per field. The call that exceeds the
  /// limit ends with RESOURCE_EXHAUSTED.
  package static let maxHeaderListByteCount = 1 << 14

  /// ``maxHeaderListByteCount`` for one connection.
  var headerListByteCountMax: Int = Self.maxHeaderListByteCount

  // MARK: The pool of outgoing connections

  /// The maximum number of peers in a pool: connected, connecting, or waiting for a retry. If the pool is full,
  /// connecting to another peer fails.
  static let maxPooledPeers = 1024

  /// How long a pool waits to retry a peer after the first failure. Doubles with each further failure.
  package var initialBackoff: Duration = .milliseconds(100)

  /// The longest wait before a retry. The actual time is random, between half of the wait and all of it, so that peers
  /// which lost the same server do not return at the same moment.
  package var maxBackoff: Duration = .seconds(15)

  package init() {}
}

extension TransportLimits {
  /// The limits for serving a client, which may begin more uploads than the server can take at once.
  var forClient: TransportLimits {
    var limits: TransportLimits = self
    limits.startWindowByteCount = min(self.streamWindowByteCount, Self.clientStartWindowByteCount)
    return limits
  }

  /// The limits for a connection of an anonymous caller, never higher than for other callers.
  var forAnonymous: TransportLimits {
    var limits = self
    limits.maxConcurrentStreams = min(self.maxConcurrentStreams, self.maxAnonymousStreams)
    limits.maxMessageByteCount = min(self.maxMessageByteCount, self.maxAnonymousMessageByteCount)
    limits.connectionUnreadByteLimit = min(self.connectionUnreadByteLimit, Self.anonymousUnreadByteLimit)
    limits.streamWindowByteCount = min(self.streamWindowByteCount, Self.anonymousWindowByteCount)
    limits.streamWindowByteCountMax = 0
    limits.sendAheadByteCount = min(self.sendAheadByteCount, Self.anonymousSendAheadByteCount)
    limits.maxCancelledCallBurst = min(self.maxCancelledCallBurst, Self.maxAnonymousCancelledCallBurst)
    limits.cancelledCallsPerSecond = min(self.cancelledCallsPerSecond, Self.anonymousCancelledCallsPerSecond)
    limits.maxCancelledProxyCallBurst = limits.maxCancelledCallBurst
    limits.cancelledProxyCallsPerSecond = limits.cancelledCallsPerSecond
    return limits
  }

  /// Limits that close a connection after this time without received data, without sending a ping first; nil for the
  /// usual rules.
  func withSilenceTimeout(after silenceOverride: Duration?) -> TransportLimits {
    guard let silenceOverride else { return self }
    var limits = self
    limits.keepaliveInterval = silenceOverride
    limits.pingAnswerTimeout = .zero
    return limits
  }

  /// The limits for a connection that was made in this way.
  func adjusted(for kind: LinkKind) -> TransportLimits {
    guard case .relayed = kind else { return self }
    var limits: TransportLimits = self
    (limits.clientIdleTimeout, limits.serverIdleTimeout) = self.relayedIdleTimeouts
    return limits
  }

  /// The limit of anonymous connections: at most half of all connections, even if ``maxAnonymousConnections`` is
  /// higher.
  var anonymousConnectionCountMax: Int { min(self.maxAnonymousConnections, self.maxConnections / 2) }
}
