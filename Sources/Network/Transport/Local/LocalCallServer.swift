// SPDX-License-Identifier: Apache-2.0

package import GRPCCore
package import NIOCore
internal import Trust

/// Serves the calls of local gRPC clients without TLS, with messages as bytes.
package struct LocalCallServer: Sendable {
  package typealias Stream = RPCStream<
    RPCAsyncSequence<RPCRequestPart<[UInt8]>, any Error>, RPCWriter<RPCResponsePart<[UInt8]>>.Closable
  >

  private let calls: CallDispatcher
  /// Shared by all connections.
  private let budget: ReceiveBudget = ReceiveBudget(limit: ProxyLimits.localConnection.totalUnreadByteLimit)

  /// - Parameter handler: must end each call with a status.
  package init(
    _ methods: [MethodDescriptor], handler: @escaping @concurrent @Sendable (Stream, ServerContext) async -> Void
  ) {
    var hooks: ServerCallHooks = ServerCallHooks()
    hooks.announcesDraining = false
    self.calls = CallDispatcher(directMethods: [], hooks)
    self.calls.setMethods(methods)
    self.calls.startServing(handler)
  }

  /// Must be called on the event loop of the channel.
  package func serve(_ channel: any Channel) throws {
    let identity: ConnectionIdentity = ConnectionIdentity(caller: .anonymous, remoteAddress: "local")
    let connection: ServerConnection = ServerConnection(identity, number: 0, channel: channel, budget: self.budget)
    guard let serve = self.calls.makeHandlerForStreamsIfServing(of: connection, on: channel.eventLoop) else {
      throw ConnectionError.closed
    }
    var limits: TransportLimits = ProxyLimits.localConnection.forClient
    // The handler refuses excess calls. A lower limit would make them wait in the client, and renewals behind them.
    limits.maxConcurrentStreams *= 2
    // A program that cancels all its waiting calls must keep its locks.
    limits.maxCancelledCallBurst = limits.maxCancelledProxyCallBurst
    limits.cancelledCallsPerSecond = limits.cancelledProxyCallsPerSecond
    try channel.pipeline.syncOperations.addHandler(
      HTTP2Connection(
        isServer: true, limits: limits, budget: self.budget, at: channel.eventLoop.now,
        serve: serve))
  }

  /// Cancels the running calls, and returns when they have ended.
  package func end() async {
    self.calls.cancelAllCalls()
    await self.calls.end()
  }
}
