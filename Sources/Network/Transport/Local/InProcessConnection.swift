// SPDX-License-Identifier: Apache-2.0

internal import GRPCCore
private import Glibc
package import NIOCore
internal import NIOPosix
private import Support

/// Connects this program's own stubs to a ``ProxyEntrance``, over a pair of sockets without an address.
package final class InProcessConnection: Sendable {
  private typealias Opening = Task<NodeClientTransport, any Error>

  private static let answerByteCountMax: Int = 64 << 20

  private let entrance: ProxyEntrance
  private let eventLoop: any EventLoop
  private let current: Mutex<Opening?> = Mutex(nil)
  /// A pair is replaced when it has no more stream ids.
  private let channels: OpenChannels = OpenChannels(countMax: .max)
  private let closed: Promise<Void> = Promise()

  package init(to entrance: ProxyEntrance, on eventLoop: any EventLoop) {
    (self.entrance, self.eventLoop) = (entrance, eventLoop)
  }

  /// The transport for the next call.
  package func transport() async throws -> NodeClientTransport {
    try await self.current.withLock { current in
      let opening: Opening = current ?? Task { try await self.open() }
      current = opening
      return opening
    }.value
  }

  /// Ends all calls, and refuses new ones.
  package func close() {
    for channel in self.channels.stopAdding() { channel.close(promise: nil) }
    self.closed.settle(.success(()))
  }

  package func waitUntilClosed() async { try? await self.closed.value }

  private func forget() { self.current.withLock { $0 = nil } }

  private func open() async throws -> NodeClientTransport {
    do {
      var ends: [CInt] = [-1, -1]
      guard socketpair(AF_UNIX, PrivateSocketFile.socketType, 0, &ends) == 0 else {
        throw IOError(errnoCode: errno, reason: "socketpair")
      }
      let served: EventLoopFuture<Void> = self.adopt(ends[0]) { try self.entrance.serve($0) }
      return try await self.adopt(ends[1]) { try self.makeTransport($0) }.and(served).get().0
    } catch {
      self.forget()
      throw error
    }
  }

  private func adopt<Value: Sendable>(
    _ socket: CInt, _ setUp: @escaping @Sendable (any Channel) throws -> Value
  ) -> EventLoopFuture<Value> {
    let bootstrap: ClientBootstrap = ClientBootstrap(group: self.eventLoop).channelOption(.autoRead, value: false)
    return bootstrap.withConnectedSocket(socket).flatMapThrowing { channel in
      do {
        guard self.channels.add(channel) else { throw ConnectionError.closed }
        let value: Value = try setUp(channel)
        try channel.syncOptions?.setOption(.autoRead, value: true)
        return value
      } catch {
        channel.close(promise: nil)
        throw error
      }
    }
  }

  private func makeTransport(_ channel: any Channel) throws -> NodeClientTransport {
    var limits: TransportLimits = ProxyLimits.localConnection
    limits.clientIdleTimeout = limits.serverIdleTimeout
    limits.headerListByteCountMax = ProxyLimits.entranceAnswerFieldByteCountMax
    limits.maxMessageByteCount = Self.answerByteCountMax
    let connection: HTTP2Connection = try HTTP2Connection(
      isServer: false, limits: limits, at: self.eventLoop.now, ending: { [weak self] in self?.forget() })
    try channel.pipeline.syncOperations.addHandler(connection)
    return NodeClientTransport(
      connection, channel, authority: "localhost",
      failedRequestStatus: Status(code: .cancelled, message: "The call was cancelled."))
  }
}
