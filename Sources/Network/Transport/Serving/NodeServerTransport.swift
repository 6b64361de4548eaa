// SPDX-License-Identifier: Apache-2.0

package import GRPCCore
package import Logging
package import NIOCore
internal import Support
package import Trust

/// A gRPC server over mutual TLS, which knows the caller of each call.
///
/// It accepts sockets. ``ServedConnections`` does their handshakes, and also takes connections made in other ways.
/// Handlers read `context.caller`. All work of a connection runs on its event loop, including its handlers and the
/// tasks that they start. A handler must not block. On a machine with few cores, a group of one thread is the fastest:
/// one busy thread beats two that wake each other.
///
/// Graceful shutdown refuses new connections, tells clients with GOAWAY to open no more streams, and lets calls finish.
/// Long-lived streams should watch `context.cancellation`. Connections that are still open after
/// ``TransportLimits/drainTimeout`` are closed.
package final class NodeServerTransport: ServerTransport {
  package typealias Bytes = [UInt8]

  private struct State {
    var listeners: [any Channel] = []
    /// Whether the server has ended, or was told to end.
    var isClosed = false
  }

  package let connections: ServedConnections

  private let addresses: [ListenAddress]
  private let socket: ListeningSocket?
  private let group: any EventLoopGroup
  private let limits: TransportLimits
  private let calls: CallDispatcher
  private let state = Mutex(State())
  private let methodsWithoutRuntime: Mutex<([SingleRequestMethod], [StreamedRequestMethod])> = Mutex(([], []))
  /// The addresses that the server listens on, once it does.
  private let boundAddresses = Promise<[NetworkAddress]>()
  /// Settled when the server is told to stop.
  private let stopping = Promise<Void>()

  /// - Parameters:
  ///   - security: Verifies peers, and has the certificate to show. It must have an identity.
  ///   - addresses: The addresses to listen on. Port 0 takes a free port. If there are none, the server serves only
  ///     connections that are handed to `connections`.
  ///   - socket: A socket that listens already, to serve before `addresses`. The caller must close it in the end,
  ///     because a server that never starts does not.
  ///   - group: The event loops for sockets and calls. The caller shuts it down, after `listen` has returned.
  ///   - prefaced: Handles connections that begin with a preamble; nil to refuse them.
  ///   - links: Records all connections.
  ///   - directMethods: The methods whose handlers use `context.directStream`.
  ///   - policy: The rules for every call.
  ///   - countFields: Returns the number of fields in a message for the method at a path, or more than the limit. Nil
  ///     to leave the number of fields unlimited.
  ///   - serves: Decides whether to serve a principal with a valid certificate. The server closes other connections
  ///     without rejecting their certificates: for a process that cannot judge them yet. Called on an event loop.
  ///   - needs: Says how much other principals depend on a principal's connections, by which all principals share them.
  ///     Called on an event loop, so it must answer from memory. Nil where all principals are alike, and each may use
  ///     all connections.
  package init(
    security: TransportSecurity, listeningOn addresses: [ListenAddress], socket: ListeningSocket? = nil,
    group: any EventLoopGroup, limits: TransportLimits = TransportLimits(),
    prefaced: (any PreambleConnectionHandler)? = nil,
    links: LinkStatusRegistry? = nil, directMethods: [MethodDescriptor] = [],
    policy: ServerCallHooks = ServerCallHooks(),
    countFields: (@Sendable (_ message: [UInt8], _ path: String, _ limit: Int) -> Int)? = nil,
    serves: @escaping @Sendable (VerifiedCredential) -> Bool = { _ in true },
    needs: (@Sendable (VerifiedCredential) -> ConnectionPriority)? = nil, logger: Logger
  ) throws(ConnectionError) {
    _ = try security.serverContext()
    self.addresses = addresses
    self.socket = socket
    self.group = group
    self.limits = limits
    self.calls = CallDispatcher(directMethods: directMethods, policy)
    self.connections = ServedConnections(
      security, limits: limits, calls: self.calls, countFields: countFields, prefaced: prefaced, links: links,
      serves: serves, needs: needs, logger: logger)
  }

  /// The addresses that the server listens on, in the given order. Waits until it listens. Throws
  /// `ConnectionError.closed` when the server could not start, or was stopped before; or `CancellationError`.
  package var listeningAddresses: [NetworkAddress] {
    get async throws { try await self.boundAddresses.value }
  }

  /// Sets the methods that the transport serves without the gRPC runtime. Call it before `listen`.
  package func serveWithoutRuntime(_ methods: [SingleRequestMethod], _ streamed: [StreamedRequestMethod] = []) {
    self.methodsWithoutRuntime.withLock { $0 = (methods, streamed) }
  }

  /// Receives the methods of the server from the gRPC runtime, before it calls `listen`.
  package func configure(context: GRPCServerContext) {
    self.methodsWithoutRuntime.withLock { self.calls.setMethods(context.methods, $0.0, $0.1) }
  }

  /// Serves until the server has been shut down and its last call has ended. Returns at once if it was shut down
  /// before. Throws the error that prevents the server from starting.
  package func listen(
    streamHandler: @escaping @concurrent @Sendable (RPCStream<Inbound, Outbound>, ServerContext) async -> Void
  ) async throws {
    if self.state.withLock({ $0.isClosed }) { return }
    self.calls.startServing(streamHandler)
    var failure: (any Error)?
    await withTaskCancellationHandler {
      do {
        try await self.startListening()
        try await self.stopping.value
      } catch {
        // A server that is stopped before it has started has not failed.
        if !self.state.withLock({ $0.isClosed }), !Task.isCancelled { failure = error }
        self.connections.closeAll()
      }
      // Leave nothing of this server on the event loops: the caller may shut them down when this returns.
      for channel in self.stopListening() { try? await channel.closeFuture.get() }
      // Other connections, such as those kept for calls to their peers, do not end by themselves.
      await self.connections.waitUntilServingEnds()
      self.connections.closeAll()
      await self.connections.waitUntilAllClosed()
      await self.calls.end()
    } onCancel: {
      self.calls.cancelAllCalls()
      self.connections.closeAll()
    }
    if let failure { throw failure }
  }

  /// Idempotent. May be called at any time, even before `listen`.
  package func beginGracefulShutdown() {
    _ = self.stopListening()
    self.connections.drain()
    // If the event loop ends first, no connection is left to close.
    self.group.next().scheduleTask(in: TimeAmount(self.limits.drainTimeout)) { [connections] in connections.closeAll() }
    self.stopping.settle(.success(()))
  }

  // MARK: Accepting

  private func startListening() async throws {
    if let socket { try await self.serve(socket) }
    for address in self.addresses { try await self.serve(ListeningSocket(address, group: self.group)) }
    let listeners = self.state.withLock { $0.listeners }
    self.boundAddresses.settle(.success(listeners.compactMap { $0.localAddress.flatMap { NetworkAddress($0) } }))
  }

  private func serve(_ socket: ListeningSocket) async throws {
    let isClosed = self.state.withLock { state in
      state.listeners.append(socket.channel)
      return state.isClosed
    }
    // The server was shut down in the meantime.
    if isClosed { return socket.channel.close(promise: nil) }
    try await socket.startAccepting(into: self.connections)
  }

  /// Stops accepting connections, and returns the listening channels.
  private func stopListening() -> [any Channel] {
    let listeners = self.state.withLock { state in
      state.isClosed = true
      return state.listeners
    }
    self.boundAddresses.settle(.failure(ConnectionError.closed))
    for listener in listeners { listener.close(promise: nil) }
    return listeners
  }
}
