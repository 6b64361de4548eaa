// SPDX-License-Identifier: Apache-2.0

/// The kind of data that a call shows to the node that receives it.
package enum CallPrivacy: Hashable, Sendable {
  /// Nothing. Any node may get the call, even a revoked one.
  case unrestricted
  /// No names, contents or messages. The call needs an unrevoked key.
  case operational
  /// Names, contents or messages, at these paths. A handle counts as its path, and an actor as its node's directory.
  case confidential([TreePath])

  /// The privacy of a gRPC method. Unknown services are exposed servers, so their calls are confidential.
  ///
  /// - Parameters:
  ///   - service: the full name, such as `blocktree.v1.LockService`.
  ///   - paths: the paths in the call, as far as they are known. For `Find`, the scope.
  ///   - directory: the directory of the node.
  package init(service: String, method: String, paths: [TreePath], atNodeIn directory: TreePath) {
    switch service {
    case "grpc.health.v1.Health", "grpc.reflection.v1.ServerReflection", "grpc.reflection.v1alpha.ServerReflection",
      "blocktree.v1.LinkService", "blocktree.v1.InvitationService":
      self = .unrestricted
    case "blocktree.v1.DiscoveryService":
      // A node knows its own directory, and those above.
      let showsNames: Bool = method == "Find" && !paths.allSatisfy { $0.isSameOrAncestor(of: directory) }
      self = method == "GetNodeProof" ? .unrestricted : showsNames ? .confidential(paths) : .operational
    case "blocktree.v1.BackupService", "blocktree.v1.ClusterService", "blocktree.v1.MemberService",
      "blocktree.v1.RepairService", "blocktree.v1.SectorService", "blocktree.v1.SnapshotService":
      self = .operational
    default:
      self = .confidential(paths)
    }
  }
}
