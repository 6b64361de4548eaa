// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import Discovery
internal import GRPCCore
internal import Sectors
internal import Transport
internal import Trust

/// Confirms each caller against the state that the answer is read from, in all services that read a cluster's state.
///
/// A member updates its index of credentials as it applies the log. So a lookup after the read is enough, and needs no
/// round trip. The transport makes it, see `CallerCheck`.
struct CallerConfirmation: Sendable {
  let principals: any PrincipalValidator

  private static let services: Set<ServiceDescriptor> = [
    Blocktree_V1_BackupService.descriptor, Blocktree_V1_ClusterService.descriptor,
    Blocktree_V1_DiscoveryService.descriptor, Blocktree_V1_FilesystemService.descriptor,
    Blocktree_V1_LockService.descriptor, Blocktree_V1_RelayService.descriptor, Blocktree_V1_SectorService.descriptor,
    Blocktree_V1_WebLinkService.descriptor,
  ]

  /// The calls with which callers can remove or replace their own credential. They confirm it before they commit.
  private static let credentialChanges: Set<MethodDescriptor> = [
    Blocktree_V1_ClusterService.Method.RemoveMember.descriptor,
    Blocktree_V1_FilesystemService.Method.AddCredential.descriptor,
    Blocktree_V1_FilesystemService.Method.Remove.descriptor, Blocktree_V1_SectorService.Method.Commit.descriptor,
  ]

  /// Returns nil if another cluster stores the caller's credential. That cluster confirms the caller for a limited
  /// time, see `RemotePrincipalCheck`.
  func check(of credential: VerifiedCredential, calling method: MethodDescriptor) -> CallerCheck? {
    let principals: any PrincipalValidator = self.principals
    guard Self.services.contains(method.service), method != NodeProofs.method,
      principals.isAuthoritativeForCredential(credential.path)
    else { return nil }
    return CallerCheck(mayRemoveCaller: Self.credentialChanges.contains(method)) {
      principals.confirms(credential) ? nil : RPCError(SectorError.permissionDenied)
    }
  }
}
