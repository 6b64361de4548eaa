// SPDX-License-Identifier: Apache-2.0

package import GRPCCore

/// Calls an exposed gRPC server, with messages as bytes.
package struct ExposedServer: ByteCallee {
  fileprivate let channel: GRPCClient<ServiceTransport>

  /// - Throws: the errors of the call's closures, or `RPCError`. The server's own errors never have a reason of
  ///   Blocktree.
  package func call(_ method: MethodDescriptor, _ call: ByteCall) async throws {
    var options: CallOptions = .defaults
    options.timeout = call.timeout
    try await call.reportingOwnErrors { try await $0.send(method, over: self.channel, options) }
  }
}

extension Client {
  /// Runs `body` when a process of the scope would pass this client's calls on to an exposed server.
  ///
  /// - Throws: ``BlocktreeError`` if no process does so now; the errors of `body`.
  package func withExposedServer<Result>(
    _ service: String, scope: String, _ body: (ExposedServer) async throws -> Result
  ) async throws -> Result {
    try await self.withTransport(to: service, scope: scope) { transport, outcomes in
      for await failure in outcomes.prefix(1) { if let failure { throw failure } }
      return try await body(ExposedServer(channel: GRPCClient(transport: transport)))
    }
  }
}
