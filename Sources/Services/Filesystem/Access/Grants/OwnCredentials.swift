// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
package import Trust

/// The changes that principals can make to their own credentials, without permission for the directory.
package struct OwnCredentials: Sendable {
  let keys: KeyRotation

  private var core: Filesystem { self.keys.core }

  /// Stores the certificates that a principal has shown, so that lists and the doctor know when it ends. A person's
  /// devices end with the stored ones.
  package func storeRenewal(_ shown: VerifiedCredential) async throws(FilesystemError) {
    let verifier: ChainVerifier = try await self.core.requireMember().verifier
    try await self.core.retryingOutdatedKeys { () async throws(FilesystemError) in
      let place: ResolvedPath = try await self.resolve(shown.path)
      guard let directory = place.parentWithinHome, let file = place.found?.entry?.fileID,
        let old = try await self.keys.credentialFile(at: place),
        // An authority alone must not be able to give a key another role.
        old.isForPerson == shown.isPerson, old.device == shown.device
      else { throw .permissionDenied }
      if old.chain == shown.chain { return }
      let new: CredentialFile
      do throws(TrustError) { new = try old.replacing(chain: shown.chain, verifier: verifier) } catch {
        throw .badCredential(error.rawValue)
      }
      let change = DirectoryChangeRequest(operation: nil, estimatedByteCount: self.core.sectors.sectorSize) {
        edit throws(FilesystemError) in
        edit.caller = shown.identity
        try await SoleAuthority.require(for: [shown.authorityKeyIDs], in: directory.fileID, &edit)
        var draft: Edit.RecordDraft = try await edit.draft(file)
        guard draft.credential ?? draft.old?.credential == old.bytes, !draft.isRemoved,
          let attributes = draft.currentAttributes
        else { throw .keyOutdated(directory.fileID) }
        draft.credential = new.bytes
        draft.change(attributes, at: edit.time, actingFor: edit.actingFor)
        edit.put(draft)
        return nil
      }
      _ = try await self.core.commitDirectoryChange(directory, change)
    }
  }

  /// Stores the renewals that this member has seen in handshakes. After a failure, the next handshake tries again.
  package func storeNotedRenewals() async throws {
    var failure: (any Error)?
    await Call.worker(forwarding: .commitsAndWaitsForLeader) {
      for shown in self.core.role.takeRenewals() {
        // Other errors only say that this certificate does not belong here.
        do { try await self.storeRenewal(shown) } catch { if case FilesystemError.sector = error { failure = error } }
      }
    }
    if let failure { throw failure }
  }

  /// Removes a device or login of the caller's person. Throws `permissionDenied` for all other paths, and for logins.
  func removeDevice(_ path: TreePath, _ request: OperationContext) async throws(FilesystemError) {
    guard try DeviceClaim.possiblePerson(of: path) == request.writingPrincipal(), !request.caller.isLogin else {
      throw .permissionDenied
    }
    _ = try await self.core.requireMember()
    try await self.core.retryingOutdatedKeys { () async throws(FilesystemError) in
      let place: ResolvedPath = try await self.resolve(path)
      guard let directory = place.parentWithinHome, let file = try await self.keys.credentialFile(at: place),
        file.device?.path == path
      else { throw .permissionDenied }
      try await DeviceCredentials(keys: self.keys).remove(file, from: directory, request)
    }
  }

  /// Resolves a credential's path with this process's key, because the directory may be closed to its person.
  private func resolve(_ path: TreePath) async throws(FilesystemError) -> ResolvedPath {
    let home: FilesystemHome = self.core.home
    if path.parent == home.path, !home.path.isRoot, try await !self.core.isCutOff(home.fileID) {
      throw self.core.parentRedirection(upTo: nil)
    }
    return try await self.core.resolvedPath(
      of: path, for: .principal(self.core.identity.path), follow: false, entersLastEvenIfDelegated: true,
      needsMember: true)
  }
}
