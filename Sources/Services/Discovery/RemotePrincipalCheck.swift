// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
package import GRPCCore
internal import Transport
internal import Trust

/// Delays a call until its caller is confirmed if another cluster stores the caller's credential file, and refuses
/// callers that are not confirmed. Callers whose files are stored here were checked at the handshake. Anonymous callers
/// need no confirmation.
package struct RemotePrincipalCheck: Sendable {
  /// Services that any caller may use.
  private static let publicServices: Set<String> = [
    Grpc_Health_V1_Health.descriptor.fullyQualifiedService,
    Grpc_Reflection_V1_ServerReflection.descriptor.fullyQualifiedService,
    Grpc_Reflection_V1alpha_ServerReflection.descriptor.fullyQualifiedService,
  ]

  private let localPrincipals: any PrincipalValidator
  private let lookup: RemotePrincipalConfirmer

  package init(principals: any PrincipalValidator, lookup: RemotePrincipalConfirmer) {
    self.localPrincipals = principals
    self.lookup = lookup
  }

  /// Use this as ``ServerCallHooks/admit``.
  package func admit(_ context: ServerContext) async throws {
    if case .credential(let credential) = context.caller,
      !Self.publicServices.contains(context.descriptor.service.fullyQualifiedService)
    {
      try await self.requireConfirmed(credential)
    }
  }

  private func requireConfirmed(_ credential: VerifiedCredential) async throws(DiscoveryError) {
    // Do not use `confirms` here, because it would not refresh the confirmation of an active remote principal.
    if self.localPrincipals.isAuthoritativeForCredential(credential.path) { return }
    switch await self.lookup.confirm(credential) {
    case .confirmed: return
    case .refused: throw .permissionDenied
    case .unreachable: throw .parentUnreachable(nil)
    case .busy: throw .busy
    }
  }
}
