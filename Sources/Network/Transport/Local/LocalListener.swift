// SPDX-License-Identifier: Apache-2.0

package import NIOCore
internal import NIOPosix

/// Accepts the connections of gRPC clients on this machine.
package struct LocalListener: Sendable {
  private static let connectionCountMax: Int = 1_024

  /// Has the chosen port instead of 0.
  package let address: LocalAddress
  private let listener: any Channel
  private let file: PrivateSocketFile?
  private let accepted: OpenChannels = OpenChannels(countMax: Self.connectionCountMax)

  /// - Parameter serve: sets up a connection, on its event loop.
  package init(
    _ address: LocalAddress, on eventLoop: any EventLoop, serve: @escaping @Sendable (any Channel) throws -> Void
  ) async throws {
    let bootstrap: ServerBootstrap = ServerBootstrap(group: eventLoop).childChannelInitializer { [accepted] channel in
      channel.eventLoop.makeCompletedFuture {
        guard accepted.add(channel) else { throw ConnectionError.tooManyConnections }
        try serve(channel)
      }
    }
    switch address {
    case .loopback(let wanted):
      self.listener = try await bootstrap.serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
        .serverChannelOption(.backlog, value: CInt(TransportLimits.acceptBacklog))
        .childChannelOption(.tcpOption(.tcp_nodelay), value: 1)
        .bind(to: SocketAddress(ipAddress: wanted.host, port: Int(wanted.port))).get()
      let port: UInt16 = self.listener.localAddress?.port.flatMap { UInt16(exactly: $0) } ?? wanted.port
      (self.address, self.file) = (.loopback(ListenAddress(host: wanted.host, port: port)), nil)
    case .unixSocket(let path):
      let file: PrivateSocketFile = try PrivateSocketFile(path)
      self.listener = try await bootstrap.withBoundSocket(file.descriptor).get()
      (self.address, self.file) = (address, file)
    }
  }

  /// Frees the address at once. Returns when the running calls have ended, or after `gracePeriod`. Call it once.
  package func close(within gracePeriod: Duration) async {
    self.file?.remove()
    try? await self.listener.close().get()
    let channels: [any Channel] = self.accepted.stopAdding()
    for channel in channels { channel.drain(within: gracePeriod) }
    for channel in channels { try? await channel.closeFuture.get() }
  }
}
