// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import GRPCCore
internal import SwiftProtobuf
internal import Transport
internal import Trust

/// The scope and service of an exposed server. Finds and asks the processes of the scope, for callers and hosts.
struct ExposedName: Sendable {
  private static let checkTimeout: Duration = .seconds(10)

  let service: String
  let scope: TreePath
  let client: Client

  init(_ service: String, in scope: String, _ client: Client) throws(BlocktreeError) {
    guard let parsed = try? Service(service), !Service.all.contains(parsed) else {
      throw BlocktreeError(
        code: .invalidArgument,
        message: "'\(service)' cannot name an exposed service; use up to 64 of a-z, 0-9, '-', '.' and '_', begin with "
          + "a letter, and avoid the names of btnode's own services")
    }
    let path = try client.treePath(scope)
    do { self.scope = try TreePath(parsing: path) } catch { throw .invalidPath(error.rawValue, path: path) }
    self.service = service
    self.client = client
  }

  var noProcesses: BlocktreeError {
    BlocktreeError(
      code: .notFound, message: "this directory has no nodes; choose one that 'btrpc node list' shows")
  }

  func processes(refresh: Bool = false) async throws -> [FoundProcess] {
    let found: FoundProcesses = try await self.client.nodes(of: self.scope.description, refresh: refresh)
    try found.requireNodeWithKeys()
    return found.processes.filter(\.carriesMessages)
  }

  func connection(to process: FoundProcess) async throws -> NodeConnection {
    if let connection = try await self.client.connection(to: process) { return connection }
    throw BlocktreeError(
      code: .unavailable, reason: .peerUnreachable, message: "cannot reach \(process.path)", retry: .elsewhere)
  }

  /// Returns if the node may see the calls of this scope.
  func requireProof(at connection: NodeConnection) async throws {
    try await self.client.core.shared.trust.require(.confidential([self.scope]), at: connection)
  }

  /// Throws the error that a call would get at this process.
  ///
  /// The check may queue behind the data of calls, so it times out only while the connection transfers nothing.
  func check(at connection: NodeConnection) async throws {
    try await self.requireProof(at: connection)
    var options = CallOptions.defaults
    options.timeout = min(Self.checkTimeout, self.client.timeout ?? Self.checkTimeout)
    let request = Blocktree_V1_CheckExposedRequest.with { ($0.scope, $0.service) = ("\(self.scope)", self.service) }
    do {
      _ = try await connection.withStallTimeout(options) {
        try await Blocktree_V1_ExposureService.Client(wrapping: connection.client).checkExposed(request, options: $0)
      }
    } catch let error as RPCError where error.code == .unimplemented {
      throw BlocktreeError(
        code: .unimplemented,
        message: "\(connection.peer.path) cannot pass gRPC calls on: it is still joining, or only stores data")
    }
  }
}
