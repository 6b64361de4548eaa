// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
internal import Support
internal import Trust

/// Finds the *heir* of a withdrawn key: the owner's present key, if its `KeyLineage` contains the withdrawn one. The
/// heir gets a readcap in each commit that removes one of the withdrawn key.
struct KeyInheritance: Sendable {
  let core: Filesystem

  /// A lockout waits at most this long for the cluster that stores the heir's credential.
  private static let lookupTimeout: Duration = .seconds(3)

  /// Throws if the cluster that stores the credential does not answer.
  func history(of path: TreePath) async throws -> CredentialHistory {
    let member: SectorCluster = try await self.core.requireMember()
    let entry: CredentialEntry? = member.credentials.entry(path)
    // A site has only copies of the credentials in its home.
    let isStoredHere: Bool =
      entry.map { $0.fileID.generation == member.generation }
      ?? (member.roles.isAuthoritativeForCredential(path) || member.credentials.isLockedOut(path))
    guard isStoredHere else { return try await self.core.remoteLookups.history(path) }
    return (entry?.credential, member.roles.hasFormerUser(at: path), entry.map(member.roles.formerKeyIDs) ?? [])
  }

  /// Whether a withdrawn key should have an heir. For other keys, no cluster is asked.
  func expectsHeir(_ holder: TaskRecord.RevokedPrincipal) async -> Bool {
    if holder.successor != nil { return true }
    return holder.keyID == nil ? false : await self.ownsDomain(holder.principal)
  }

  /// A site decides by its cached records, so that it need not wait for its parent cluster.
  func ownsDomain(_ principal: TreePath) async -> Bool {
    let owners: HomeAndRootOwners? =
      self.core.home.path.isRoot ? try? await self.core.knownOwners() : self.core.ancestors.owners
    return principal == owners?.rootOwner
  }

  /// Returns nil if the key has no heir, and throws if that is unknown.
  func heir(of holder: TaskRecord.RevokedPrincipal) async throws -> AgreementPublicKey? {
    guard let keyID = holder.keyID, await self.expectsHeir(holder) else { return nil }
    let history: CredentialHistory = try await withTimeout(Self.lookupTimeout) {
      try await self.history(of: holder.principal)
    }
    // The answering member has not applied the replacement yet.
    if history.present?.claims.agreementKeyID == keyID { throw FilesystemError.contended }
    return self.heir(of: KeyHolder(principal: holder.principal, keyID: keyID), in: history)
  }

  func heir(of holder: KeyHolder, in history: CredentialHistory) -> AgreementPublicKey? {
    guard history.formerKeyIDs.contains(holder.keyID),
      let verifier = self.core.role.replica(of: self.core.sectors.generation)?.verifier,
      let file = try? history.present?.verifyAsOfIssue(with: verifier), file.credential.isPerson,
      file.credential.path == holder.principal
    else { return nil }
    return file.agreementKey
  }
}
