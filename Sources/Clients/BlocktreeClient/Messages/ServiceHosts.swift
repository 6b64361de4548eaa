// SPDX-License-Identifier: Apache-2.0

package import BlocktreeSchema
internal import GRPCCore
internal import Support
internal import SwiftProtobuf
internal import Transport

/// The programs that host services in a directory.
public struct ServiceHosts: Hashable, Sendable {
  /// Sorted by service, process and actor.
  public var hosts: [ServiceHost]
  /// The paths of processes whose programs may be missing, for example because they did not answer.
  public var unlistedProcesses: [String]
}

/// A program that hosts a service.
public struct ServiceHost: Hashable, Sendable {
  /// How a service is called.
  public enum Kind: String, Hashable, Sendable {
    case messages
    /// With the calls of an exposed gRPC server.
    case grpc
    /// In a way that this client does not know.
    case unknown
  }

  public var service: String
  public var kind: Kind
  /// The path of the process that the program is attached to.
  public var process: String
  /// The address of the program, see ``HostedService/actor``. Empty for an exposed gRPC server.
  public var actor: String
}

extension Client {
  /// Lists the programs that host services in a directory now. Needs the permission to find its processes.
  ///
  /// - Parameter service: nil for all services.
  /// - Throws: ``BlocktreeError`` if the directory has processes, but none of them gives the list.
  public func hosts(of service: String? = nil, in scope: String) async throws -> ServiceHosts {
    let list: Blocktree_V1_ListHostsResponse = try await self.listHosts(of: service, in: scope, withServers: false)
    return ServiceHosts(hosts: list.hosts.map(ServiceHost.init), unlistedProcesses: list.unlistedProcesses)
  }

  /// Returns the list of the first process of the directory that answers.
  package func listHosts(
    of service: String?, in scope: String, withServers: Bool
  ) async throws -> Blocktree_V1_ListHostsResponse {
    try await self.askAnyNode(of: scope) { connection, directory, options in
      let request = Blocktree_V1_ListHostsRequest.with {
        $0.scope = directory
        $0.service = service ?? ""
        $0.withExposedServers = withServers
      }
      return try await connection.messaging.listHosts(request, options: options)
    } ?? Blocktree_V1_ListHostsResponse()
  }

  /// Sends a short read to the nodes of a directory in turn, until one answers. Returns nil if there are no nodes.
  func askAnyNode<Answer>(
    of scope: String, _ ask: (NodeConnection, _ directory: String, CallOptions) async throws -> Answer
  ) async throws -> Answer? {
    let found = try await self.nodes(of: scope)
    var options = CallOptions.defaults
    // A process waits two seconds for the other ones. Leave time to ask the next if it hangs itself.
    options.timeout = min(self.timeout ?? .seconds(5), .seconds(5))
    var failure: BlocktreeError?
    var candidates: NodeCandidates = NodeCandidates(found.processes, self)
    while let connection = try await candidates.next(until: nil) {
      do {
        return try await self.core.shared.waiting(at: connection) { try await ask($0, found.directory ?? "", options) }
      } catch {
        try Task.checkCancellation()
        let error = try BlocktreeError(thrown: error)
        if error.code == .permissionDenied || error.code == .invalidArgument { throw error }
        failure = error
      }
    }
    self.forgetAddresses(of: candidates.missed)
    if let failure = failure ?? candidates.missed.last.map({ .unreachable(node: $0.path) }) { throw failure }
    return nil
  }
}

extension ServiceHost {
  package init(_ message: Blocktree_V1_ServiceHost) {
    let kind: Kind =
      switch message.kind {
      case .messages: .messages
      case .grpc: .grpc
      case .unspecified, .UNRECOGNIZED: .unknown
      }
    self.init(service: message.service, kind: kind, process: message.process, actor: message.actor)
  }
}
