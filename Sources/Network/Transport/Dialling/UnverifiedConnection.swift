// SPDX-License-Identifier: Apache-2.0

package import GRPCCore
package import NIOCore
internal import NIOPosix
internal import NIOSSL
package import Trust

/// A connection to a server whose domain the program does not know yet.
///
/// TLS hides the calls from eavesdroppers. It does not prove the server's identity, because the program has no root to
/// verify a certificate with: each answer must prove itself. Nothing else in this module connects without verification;
/// programs that know a root use ``Dialer``.
package enum UnverifiedConnection {
  package typealias Client = GRPCClient<NodeClientTransport>

  /// Connects, calls `body`, and closes the connection when `body` returns. The caller is anonymous.
  ///
  /// - Parameter limit: the timeout for connecting.
  /// - Throws: `ConnectionError` when the connection fails; errors of `body`.
  package static func withClient<Result: Sendable>(
    _ address: NetworkAddress, group: any EventLoopGroup, within limit: Duration,
    _ body: (Client) async throws -> Result
  ) async throws -> Result {
    let transport = try await self.open(address, group, limit)
    defer { transport.channel.close(promise: nil) }
    return try await body(GRPCClient(transport: transport))
  }

  private static func open(
    _ address: NetworkAddress, _ group: any EventLoopGroup, _ limit: Duration
  ) async throws(ConnectionError) -> NodeClientTransport {
    let context: NIOSSLContext
    do {
      var configuration = TLSConfiguration.makeClientConfiguration()
      configuration.minimumTLSVersion = .tlsv13
      configuration.applicationProtocols = [NodeProtocol.alpnName(NodeProtocol.unannounced)]
      configuration.certificateVerification = .none
      context = try NIOSSLContext(configuration: configuration)
    } catch {
      throw .unusableIdentity(ReadableErrorText.of(error))
    }
    let transport = Promise<NodeClientTransport>()
    do {
      _ = try await ClientBootstrap(group: group).connectTimeout(TimeAmount(limit))
        .channelInitializer { channel in
          channel.eventLoop.makeCompletedFuture {
            let tls = try NIOSSLClientHandler(context: context, serverHostname: nil)
            let connection = try HTTP2Connection(
              isServer: false, limits: TransportLimits(), at: channel.eventLoop.now)
            try channel.pipeline.syncOperations.addHandlers([tls, connection])
            transport.settle(.success(NodeClientTransport(connection, channel, authority: "\(address)")))
          }
        }
        .connect(host: address.host, port: Int(address.port)).get()
      return try await transport.value
    } catch {
      throw .unreachable(address, DialFailure(error))
    }
  }
}
