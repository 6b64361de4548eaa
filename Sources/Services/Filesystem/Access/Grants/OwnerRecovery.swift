// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
internal import Trust

/// Gives the root directory to a new credential, by order of the root key. The caller needs no credential.
struct OwnerRecovery: Sendable {
  let credentials: CredentialFiles

  private var core: Filesystem { self.credentials.core }

  /// The present owner of the root directory, whose credential may be gone.
  ///
  /// - Parameter signature: the root key's signature of no bytes.
  func owner(signature: [UInt8]) async throws(FilesystemError) -> TreePath {
    _ = try await self.requireRootSignature(signature, of: [])
    return try await self.core.knownOwners().rootOwner
  }

  /// Stores the credential and makes it the owner, in one commit. Idempotent. A recorded request cannot undo a later
  /// change, because its credential's serial is refused then.
  func recover(_ bytes: [UInt8], signature: [UInt8], mustBeNew: Bool = false) async throws(FilesystemError) {
    let member: SectorCluster = try await self.requireRootSignature(signature, of: bytes)
    guard let file = try? CredentialFile(bytes: bytes).verifyAsOfIssue(with: member.verifier), file.credential.isPerson
    else { throw .invalid(field: "credential") }
    let path: TreePath = file.credential.path
    guard member.roles.isAuthoritativeForCredential(path) else { throw .crossGeneration }
    guard member.credentials.entry(path)?.credential.isForPerson ?? true else { throw .alreadyExists }
    if member.credentials.confirms(file.credential) { return }
    _ = try await self.credentials.addCredential(
      bytes, OperationContext(caller: .principal(path)), refusesFormerPath: false, mustBeNew: mustBeNew,
      becomesOwner: true)
  }

  /// Gives a person the root directory and its key, and retires all authorities but the person's issuer.
  static func giveRootDirectory(to person: VerifiedCredentialFile, _ edit: inout Edit) async throws(FilesystemError) {
    let (core, path): (Filesystem, TreePath) = (edit.filesystem, person.credential.path)
    guard let key = core.homeDirectory.key else { throw .noKey(.rootDirectory) }
    let readcap: Readcap = try core.makeReadcap(key, of: .rootDirectory, to: person.agreementKey, at: path)
    try await ReadcapChanges.add(readcap, to: .rootDirectory, &edit)
    try await edit.changeAttributes(of: .rootDirectory) {
      $0.rules.owner = path
      $0.soleAuthority = person.credential.issuerKey.keyID
    }
  }

  private func requireRootSignature(_ signature: [UInt8], of bytes: [UInt8]) async throws(FilesystemError)
    -> SectorCluster
  {
    // Check first, because a redirect would name processes to any anonymous caller.
    guard let member = self.core.role.replica(of: self.core.sectors.generation),
      let signature = try? BatchSignature(bytes: signature),
      signature.isValid(
        digest: Digest32(sha256: bytes), purpose: .ownerRecovery, key: member.verifier.root.verifyingKey, cache: nil)
    else { throw .permissionDenied }
    guard self.core.home.path.isRoot else { throw self.core.parentRedirection(upTo: nil) }
    try await self.core.role.waitUntilCurrent()
    return member
  }
}
