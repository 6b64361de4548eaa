// SPDX-License-Identifier: Apache-2.0

internal import NIOCore

private import struct Synchronization.Atomic

/// A connection on which calls are passed on to the next ``ProxyHop``, or to the server.
package final class ProxyUpstream: Sendable {
  let connection: NIOLoopBound<HTTP2Connection>
  /// Settled when the connection takes no new calls, unless it belongs to a ``NodeConnection``.
  let ending: Promise<Void> = Promise()
  let channel: any Channel
  private let state: ConnectionState
  private let peerStreamLimit: PeerStreamLimit
  private let routeCount: Atomic<Int> = Atomic(0)

  /// Begins HTTP/2 as the client. Must be called on the event loop of the channel.
  init(_ channel: any Channel, limits: TransportLimits) throws(ConnectionError) {
    self.state = ConnectionState()
    let connection = try HTTP2Connection(
      isServer: false, limits: limits, at: channel.eventLoop.now,
      ending: { [state = self.state, ending = self.ending] in
        state.beginDraining()
        ending.settle(.success(()))
      })
    do { try channel.pipeline.syncOperations.addHandler(connection) } catch { throw .closed }
    self.connection = NIOLoopBound(connection, eventLoop: channel.eventLoop)
    self.channel = channel
    self.peerStreamLimit = connection.peerStreamLimit
  }

  /// Shares a connection to a process with our own calls.
  init(_ transport: NodeClientTransport, state: ConnectionState) {
    self.connection = transport.connection
    self.channel = transport.channel
    self.state = state
    self.peerStreamLimit = transport.peerStreamLimit
  }

  /// The number of routes that lead here.
  package var callCount: Int { self.routeCount.load(ordering: .relaxed) }

  /// The number of calls that the peer serves at a time. Further ones wait on this side.
  package var streamLimit: Int { self.peerStreamLimit.value }

  /// Whether a new call would be sent at once.
  package var hasRoom: Bool { self.isUsable && self.callCount < self.streamLimit }

  func countCalls(_ change: Int) { self.routeCount.add(change, ordering: .relaxed) }

  /// Whether new calls may begin.
  package var isUsable: Bool { !self.state.isDraining }

  package func whenClosed(_ body: @escaping @Sendable () -> Void) {
    self.channel.closeFuture.whenComplete { _ in body() }
  }

  /// - Throws: `CancellationError`.
  package func waitUntilClosed() async throws { try await self.channel.waitUntilClosed() }

  /// Takes no new calls, and closes when the running ones have ended, or after `gracePeriod`.
  package func close(within gracePeriod: Duration) {
    self.state.beginDraining()
    self.channel.drain(within: gracePeriod)
  }
}

extension Channel {
  /// Waits for the end of the channel. Unlike its future, this throws when the task is cancelled.
  func waitUntilClosed() async throws {
    let closed = Promise<Void>()
    self.closeFuture.whenComplete { closed.settle($0) }
    try await closed.value
  }

  /// Closes an HTTP/2 connection when its calls have ended, or after `gracePeriod`.
  func drain(within gracePeriod: Duration) {
    self.pipeline.fireUserInboundEventTriggered(ChannelShouldQuiesceEvent())
    let timer = self.eventLoop.scheduleTask(in: TimeAmount(gracePeriod)) { self.close(promise: nil) }
    self.closeFuture.whenComplete { _ in timer.cancel() }
  }
}
