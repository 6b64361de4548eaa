// SPDX-License-Identifier: Apache-2.0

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
