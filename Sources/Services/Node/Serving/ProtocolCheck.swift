// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import GRPCCore
internal import GRPCProtobuf
internal import Transport
internal import Trust

/// Refuses the calls of nodes with a lower protocol number. Clients are served whatever they announce.
///
/// A node with a higher number never calls, because its `Dialer` refuses this one.
struct ProtocolCheck: Sendable {
  /// Only nodes call these services, so the check needs no credential file for them.
  private static let servicesBetweenMembers: Set<String> = [
    Blocktree_V1_MemberService.descriptor.fullyQualifiedService,
    Blocktree_V1_SnapshotService.descriptor.fullyQualifiedService,
    Blocktree_V1_RepairService.descriptor.fullyQualifiedService,
  ]

  private let outdatedNodes: OutdatedNodes
  private let servicesOfCaller: @Sendable (TreePath) -> [Service]?

  /// - Parameter servicesOfCaller: returns the services in a credential file; nil if this node does not know the file.
  init(_ context: NodeContext, servicesOfCaller: @escaping @Sendable (TreePath) -> [Service]?) {
    self.outdatedNodes = context.network.links.registry.outdatedNodes
    self.servicesOfCaller = servicesOfCaller
  }

  /// Call this after the caller was confirmed, which fetches its credential file.
  func admit(_ context: ServerContext) throws {
    guard let connection = context.connection, !connection.hasCurrentProtocol,
      let caller = connection.caller.credential, caller.kind == .process,
      Self.servicesBetweenMembers.contains(context.descriptor.service.fullyQualifiedService)
        || self.servicesOfCaller(caller.path)?.contains(where: { $0 == .sector || $0 == .filesystem }) == true
    else { return }
    self.outdatedNodes.note(caller.path)
    // After any other status, a site could take the refusal for its removal, and a mount could delete its copies.
    throw RPCError(ConnectionError.olderRelease(caller.path).status)
  }
}
