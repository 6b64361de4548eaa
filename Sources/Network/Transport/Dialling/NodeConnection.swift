// SPDX-License-Identifier: Apache-2.0

package import GRPCCore
internal import NIOCore
internal import Support
package import Trust

internal import struct Synchronization.Atomic

/// One open connection to a process, for making calls.
///
/// It never reconnects. A ``ConnectionPool`` replaces it after it has closed.
package final class NodeConnection: Sendable {
  package typealias Client = GRPCClient<NodeClientTransport>

  /// For the generated stubs.
  package let client: Client
  /// The process at the other end, as proved by its certificate.
  package let peer: VerifiedCredential
  /// How the connection was made.
  package let kind: LinkKind
  /// Runs tasks on the connection's event loop; see ``onEventLoop(_:)``.
  package let executor: EventLoopExecutor
  package let interceptors: [any ClientInterceptor]

  private let transport: NodeClientTransport
  private let state: ConnectionState
  private let handshakeRoundTrip: Duration
  private let withoutLeaderHeader: NodeConnection?
  private let upstream: Mutex<ProxyUpstream?> = Mutex(nil)
  private var channel: any Channel { self.transport.channel }

  init(
    _ transport: NodeClientTransport, peer: VerifiedCredential, kind: LinkKind, state: ConnectionState,
    handshakeRoundTrip: Duration, interceptors: [any ClientInterceptor], forwarding: NodeConnection?
  ) {
    self.withoutLeaderHeader = forwarding
    self.client = GRPCClient(transport: transport, interceptors: interceptors)
    self.transport = transport
    self.interceptors = interceptors
    self.peer = peer
    self.kind = kind
    self.executor = EventLoopExecutor(transport.channel.eventLoop)
    self.state = state
    self.handshakeRoundTrip = handshakeRoundTrip
  }

  /// Whether new calls may begin. False once the connection has closed or either side wants to close it; running calls
  /// continue.
  package var isUsable: Bool { self.channel.isActive && !self.state.isDraining }

  /// Whether the process has accepted the connection. False only for an early one; see ``ConnectionPool``.
  package var isAccepted: Bool { self.state.isAccepted }

  /// The reason why an early connection has ended before it was accepted.
  package var handshakeFailure: ConnectionError? { self.state.handshakeFailure }

  /// The same connection, for calls without ``LeaderOnlyHeader``: a member that does not lead forwards their commits.
  package var forwarding: NodeConnection { self.withoutLeaderHeader ?? self }

  /// The same connection, for calls that are passed on to exposed servers.
  package var proxyUpstream: ProxyUpstream {
    self.upstream.withLock { known in
      let upstream: ProxyUpstream = known ?? ProxyUpstream(self.transport, state: self.state)
      known = upstream
      return upstream
    }
  }

  /// Runs `body`, and the tasks that it starts, on the connection's event loop. Calls then need no switch between
  /// threads, which makes them several times as fast. `body` must not block.
  package func onEventLoop<Result, Failure: Error>(
    _ body: @concurrent () async throws(Failure) -> Result
  ) async throws(Failure) -> Result {
    try await withTaskExecutorPreference(self.executor, operation: body)
  }

  /// Returns when the connection has closed. Cancelling the task closes the connection at once.
  package func run() async { try? await self.transport.connect() }

  /// Makes a call whose messages are handled on the event loop; see ``StreamPort``. Returns when the call has
  /// succeeded.
  ///
  /// - Parameter make: makes the receiver of the messages; called on the event loop when the call begins.
  /// - Throws: the error with which the receiver finishes; `RPCError` when the process refuses or ends the call;
  ///   `CancellationError`.
  package func makeDirectCall(
    _ method: MethodDescriptor, _ make: @escaping @Sendable (StreamPort) -> any StreamReceiver
  ) async throws {
    try await self.transport.makeDirectCall(method, self.interceptors, make)
  }

  // MARK: Progress

  /// A longer handshake has probably waited for a busy process, not for the network.
  private static let handshakeRoundTripMax: Duration = .seconds(2)

  /// How long to wait for an answer that takes at most `base` on a local network.
  ///
  /// Adds four round trips, which allows for a lost packet. The kernel knows the recent ones, but only as far as a
  /// relay. The handshake has covered the whole way.
  package func patience(_ base: Duration) async -> Duration {
    let recent: Duration = await LinkStatusRegistry.kernelMeasuredRoundTrip(self.channel) ?? .zero
    return base + max(recent, min(self.handshakeRoundTrip, Self.handshakeRoundTripMax)) * 4
  }

  /// The number of bytes received, plus those sent that have reached the other side. Nil when the connection has
  /// closed.
  package var sentAndReceivedByteCountIfOpen: UInt64? {
    get async {
      guard let count = await self.channel.sentAndReceivedByteCountIfOpen else { return nil }
      return count + (await self.currentLargeTransferConnection?.sentAndReceivedByteCountIfOpen ?? 0)
    }
  }

  /// The progress of the connection at the last call of ``updateTransferProgress()``.
  package var transferProgress: ConnectionProgress { self.state.transferProgress }

  /// Checks whether the connection has transferred data. The connection's user must call this repeatedly.
  package func updateTransferProgress() async {
    await self.currentLargeTransferConnection?.updateTransferProgress()
    guard let count = await self.sentAndReceivedByteCountIfOpen else { return }
    self.state.updateTransferProgress(count)
  }

  /// Another connection to the same process, for large transfers, which would delay small calls. Nil when there is none
  /// that takes calls.
  package var largeTransferConnection: NodeConnection? {
    let companion = self.currentLargeTransferConnection
    return companion?.isUsable == true ? companion : nil
  }

  /// The companion, even if it takes no new calls: some may still be running.
  private var currentLargeTransferConnection: NodeConnection? { self.state.largeTransferConnection.withLock { $0 } }

  /// Sets the companion, which closes with this connection at the latest.
  package func setLargeTransferConnection(companion: NodeConnection) {
    self.state.largeTransferConnection.withLock { $0 = companion }
    self.channel.closeFuture.whenComplete { _ in companion.close() }
  }

  /// The remote address of the socket; nil if it has none, or the address is no longer known.
  package var remoteAddress: NetworkAddress? { self.channel.remoteAddress.flatMap { NetworkAddress($0) } }

  /// The local address of the socket: this machine's address on the route to the other side.
  package var localAddress: NetworkAddress? { self.channel.localAddress.flatMap { NetworkAddress($0) } }

  // MARK: The end

  func waitUntilClosed() async { try? await self.channel.closeFuture.get() }

  /// Refuses new calls, and closes the connection when the running calls have ended.
  package func beginGracefulShutdown() {
    self.state.beginDraining()
    self.client.beginGracefulShutdown()
    self.transport.beginGracefulShutdown()
  }

  /// Closes the connection at once.
  package func close() {
    self.state.beginDraining()
    self.channel.close(promise: nil)
  }

  /// Closes the connection at once, because the process has not answered for too long.
  package func closeAsUnresponsive() {
    self.state.markUnresponsive()
    self.close()
  }

  /// Whether ``closeAsUnresponsive()`` closed the connection. Do not retry calls that failed with it: their timeout has
  /// passed.
  package var wasUnresponsive: Bool { self.state.wasUnresponsive }
}

/// The state of a connection that several threads read and write.
final class ConnectionState: Sendable {
  private let draining = Atomic(false)
  private let closedAsUnresponsive = Atomic(false)
  private let lastProgress = Mutex(ConnectionProgress())
  let largeTransferConnection = Mutex<NodeConnection?>(nil)
  let acceptance: EventLoopFuture<Void>?
  private let accepted: Atomic<Bool> = Atomic(false)
  private let failure: Mutex<ConnectionError?> = Mutex(nil)

  /// - Parameter acceptance: succeeds with the server's first bytes, before any answer. Nil if none are awaited.
  init(acceptance: EventLoopFuture<Void>? = nil) {
    self.acceptance = acceptance
    acceptance?.whenSuccess { self.accepted.store(true, ordering: .releasing) }
    acceptance?.whenFailure { error in
      self.failure.withLock { $0 = error as? ConnectionError }
      self.beginDraining()
    }
  }

  var isAccepted: Bool { self.acceptance == nil || self.accepted.load(ordering: .acquiring) }

  var handshakeFailure: ConnectionError? { self.failure.withLock { $0 } }

  var isDraining: Bool { self.draining.load(ordering: .acquiring) }

  func beginDraining() { self.draining.store(true, ordering: .releasing) }

  var transferProgress: ConnectionProgress { self.lastProgress.withLock { $0 } }

  /// - Parameter byteCount: all bytes that the connection has carried.
  func updateTransferProgress(_ byteCount: UInt64) { self.lastProgress.withLock { $0.update(byteCount, at: .now) } }

  var wasUnresponsive: Bool { self.closedAsUnresponsive.load(ordering: .acquiring) }

  func markUnresponsive() { self.closedAsUnresponsive.store(true, ordering: .releasing) }
}

extension Channel {
  /// The number of bytes received, plus those sent that have reached the other side. Nil when the channel has closed.
  var sentAndReceivedByteCountIfOpen: UInt64? {
    get async {
      let count = self.eventLoop.flatSubmit { () -> EventLoopFuture<UInt64?> in
        guard self.isActive, let counter = try? self.pipeline.syncOperations.handler(type: TrafficCountHandler.self),
          let waiting = try? self.syncOptions?.getOption(.bufferedWritableBytes)
        else { return self.eventLoop.makeSucceededFuture(nil) }
        let written = counter.count.sentByteCount.load(ordering: .relaxed)
        let taken = written - min(written, UInt64(clamping: waiting))
        let received = counter.count.receivedByteCount.load(ordering: .relaxed)
        return SocketKeepalive.acknowledgedByteCount(of: self).map { received + ($0 ?? taken) }
      }
      return (try? await count.get()) ?? nil
    }
  }
}
