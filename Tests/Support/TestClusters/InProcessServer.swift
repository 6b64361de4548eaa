// SPDX-License-Identifier: Apache-2.0

package import GRPCCore
import Logging
import NIOCore
import NIOPosix
import Testing
package import Transport
package import Trust

/// Serves calls in this process while `body` runs, which gets the server's address.
///
/// - Parameters:
///   - address: port 0 picks a free port.
///   - began: called with the server before it serves.
package func withServices<Result: Sendable>(
  _ services: [any RegistrableRPCService], _ security: TransportSecurity,
  at address: ListenAddress = ListenAddress(host: "127.0.0.1", port: 0), directMethods: [MethodDescriptor] = [],
  interceptors: [any ServerInterceptor] = [],
  began: (GRPCServer<NodeServerTransport>) -> Void = { _ in }, _ body: (NetworkAddress) async throws -> Result
) async throws -> Result {
  let eventLoops = MultiThreadedEventLoopGroup(numberOfThreads: 1)
  let result: Swift.Result<Result, any Error>
  do {
    var logger = Logger(label: "test")
    logger.logLevel = .critical
    let transport = try NodeServerTransport(
      security: security, listeningOn: [address], group: eventLoops, directMethods: directMethods, logger: logger)
    let server = GRPCServer(transport: transport, services: services, interceptors: interceptors)
    began(server)
    result = .success(
      try await withThrowingTaskGroup(of: Void.self) { tasks in
        tasks.addTask { try await server.serve() }
        defer { tasks.cancelAll() }
        return try await body(#require(try await transport.listeningAddresses.first))
      })
  } catch {
    result = .failure(error)
  }
  try await eventLoops.shutdownGracefully()
  return try result.get()
}
