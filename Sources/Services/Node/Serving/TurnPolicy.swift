// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import GRPCCore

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
