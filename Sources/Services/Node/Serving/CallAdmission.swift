// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import Discovery
internal import GRPCCore

/// The checks before the handler of each call, whether it arrives directly or as a message.
struct CallAdmission: Sendable {
  let remotePrincipals: RemotePrincipalCheck
  /// Nil in a gateway.
  let removal: OwnRemovalState?
  let protocolCheck: ProtocolCheck

  func admit(_ context: ServerContext) async throws {
    // Everyone may have the proof, also from a removed node, or while the caller's own cluster is unreachable.
    if context.descriptor == NodeProofs.method { return }
    try LoginPolicy.admit(context)
    try self.removal?.admit(context)
    try await self.remotePrincipals.admit(context)
    try self.protocolCheck.admit(context)
  }
}

/// Decides which calls wait for their turn on a busy event loop: all whose delay costs no lock, lease or leader.
enum TurnPolicy {
  private static let replication: Set<ServiceDescriptor> = [
    Blocktree_V1_MemberService.descriptor, Blocktree_V1_SnapshotService.descriptor,
  ]
  /// `HoldLeases` also carries the recalls.
  private static let renewals: Set<MethodDescriptor> = [
    Blocktree_V1_FilesystemService.Method.KeepFiles.descriptor,
    Blocktree_V1_FilesystemService.Method.HoldLeases.descriptor, Blocktree_V1_SectorService.Method.KeepLocks.descriptor,
  ]

  static func takesTurns(_ method: MethodDescriptor) -> Bool {
    !Self.replication.contains(method.service) && !Self.renewals.contains(method)
  }
}
