// SPDX-License-Identifier: Apache-2.0

package import NIOCore
internal import NIOPosix
private import Support

/// A socket that listens, but accepts no connections until a ``NodeServerTransport`` serves it. Until then, connections
/// wait in the kernel's backlog instead of being refused.
package struct ListeningSocket: Sendable {
  private final class Acceptor: Sendable {
    /// Nil before a server serves the socket, and after the socket was closed.
    let connections = Mutex<ServedConnections?>(nil)
  }

  let channel: any Channel
  private let acceptor: Acceptor

  /// - Parameter group: The event loops for the socket and its connections.
  package init(_ address: ListenAddress, group: any EventLoopGroup) async throws {
    let acceptor = Acceptor()
    self.acceptor = acceptor
    self.channel = try await ServerBootstrap(group: group)
      .serverChannelOption(.backlog, value: CInt(clamping: TransportLimits.acceptBacklog))
      .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
      .serverChannelOption(.autoRead, value: false)
      .childChannelOption(.tcpOption(.tcp_nodelay), value: 1)
      .childChannelInitializer { channel in
        guard let connections = acceptor.connections.withLock({ $0 }) else {
          return channel.eventLoop.makeFailedFuture(ConnectionError.closed)
        }
        SocketKeepalive().apply(to: channel)
        // Do not wait for the handshake: accept the next socket at once.
        connections.accept(channel)
        return channel.eventLoop.makeSucceededVoidFuture()
      }
      .bind(host: address.host, port: Int(address.port)).get()
  }

  /// Accepts the waiting connections and all later ones. Throws if the socket is closed.
  func startAccepting(into connections: ServedConnections) async throws {
    self.acceptor.connections.withLock { $0 = connections }
    // The server's handlers may refer to this socket, so release them when it closes.
    self.channel.closeFuture.whenComplete { [acceptor] _ in acceptor.connections.withLock { $0 = nil } }
    try await self.channel.setOption(.autoRead, value: true).get()
  }

  /// Frees the port, and resets the connections that still wait. Idempotent.
  package func close() async {
    self.channel.close(promise: nil)
    try? await self.channel.closeFuture.get()
  }
}
