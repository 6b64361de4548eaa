// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import GRPCCore
internal import GRPCProtobuf
internal import Transport
internal import Trust

/// Refuses all callers of a node that a restore has left out, and tells them why.
///
/// The answer lacks the warrant. Otherwise it would spread to clients and other members, even after the operator has
/// given up the restore.
struct LeftOutService: RegistrableRPCService {
  /// The path of this node.
  let process: TreePath
  let warrant: RecoveryWarrant

  private static let methods: [MethodDescriptor] = [
    Blocktree_V1_FilesystemService.Method.descriptors, Blocktree_V1_DiscoveryService.Method.descriptors,
    Blocktree_V1_InvitationService.Method.descriptors, Blocktree_V1_ClusterService.Method.descriptors,
    Blocktree_V1_BackupService.Method.descriptors,
  ].flatMap { $0 }

  func registerMethods<Transport: ServerTransport>(with router: inout RPCRouter<Transport>) {
    let metadata: [String: String] = [
      "cause": "RESTORED", "process": "\(self.process)", "restored": "\(self.warrant.process)",
      "generation": "\(self.warrant.generation)",
    ]
    let refusal: RPCError = RPCError(
      GoogleRPCStatus(
        .unavailable, "The cluster was restored without this node, which keeps its store, and does not serve.",
        reason: "NOT_SERVING", metadata))
    router.refuse(Self.methods) { _ in refusal }
  }
}
