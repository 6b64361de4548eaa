// SPDX-License-Identifier: Apache-2.0

internal import Foundation
internal import Inodes
internal import Sectors
package import Trust

extension Filesystem {
  /// Requires a permission for a file; see ``permits(_:of:at:for:)``.
  func requirePermission(
    _ wanted: Permission, of record: InodeRecord, at place: ResolvedPath, for caller: CallerIdentity
  ) throws(FilesystemError) {
    guard self.permits(wanted, of: record, at: place, for: caller) else { throw .permissionDenied }
  }

  /// Whether a caller has a permission for a file at a resolved path.
  ///
  /// A caller with a key that opens the file may always read it. Otherwise `PathAccess` decides.
  ///
  /// - Parameter wanted: the permission; empty to ask whether the caller may know that the file exists.
  func permits(
    _ wanted: Permission, of record: InodeRecord, at place: ResolvedPath, for caller: CallerIdentity
  ) -> Bool {
    let file: AttributesPart = record.attributes.part
    // The key of a directory on the way opens the file, regardless of its mode.
    if wanted.isSubset(of: [.read, .execute]), place.callerHoldsKey || place.access.holdsKey(of: file, caller) {
      return true
    }
    if wanted.contains(.write), place.isInTrash {
      let isFrozen: Bool = file.type == .file && (place.wayRecords + [record]).contains(where: \.links.part.isFrozen)
      if isFrozen || place.isClosedInTrash { return false }
    }
    // A version must keep its content.
    if wanted.contains(.write), place.nameWithinHome.flatMap({ TrashName($0) })?.kind == .version { return false }
    if wanted.isEmpty { return place.leadsToShare || place.access.reveals(file, to: caller) }
    return place.access.permits(wanted, by: file, for: caller)
  }

  /// Whether the caller has a readcap for a directory.
  func holdsReadcap(_ caller: CallerIdentity, _ record: InodeRecord) -> Bool {
    PathAccess.open.holdsKey(of: record.attributes.part, caller)
  }

  /// Requires that a caller may set attributes of a file.
  ///
  /// - Parameter mayWrite: whether the caller may write the file.
  func requireMaySetAttributes(
    _ change: AttributeChange, of record: InodeRecord, _ access: PathAccess, mayWrite: Bool,
    _ request: OperationContext
  ) async throws(FilesystemError) {
    _ = try request.writingPrincipal()
    try Self.refuseLogin(request.caller, managing: record)
    let file: AttributesPart = record.attributes.part
    let isOwner: Bool = access.hasOwnerRights(for: file, request.caller)
    let isMember: Bool = !isOwner && access.isShareWriter(of: file, request.caller)
    var mayHaveNameOutside: Bool = Set(record.links.part.parents).count > 1
    if mayHaveNameOutside, isMember, change.requiresFileOwner {
      mayHaveNameOutside = try await !CommonShare(core: self).hasWriter(request.caller, for: record)
    }
    let isPermitted =
      if change.requiresFileOwner || change.owner != nil {
        // Only the owner of the root directory may change a file's owner, or the permissions of a credential file.
        (change.owner ?? file.rules.owner) == file.rules.owner && file.type != .credential
          && (isOwner || isMember && change.isForShareWriters(of: record, mayHaveNameOutside: mayHaveNameOutside))
      } else {
        isOwner || mayWrite
      }
    if isPermitted { return }
    guard try await self.ownsRootDirectory(request.caller) else { throw .permissionDenied }
    if record.fileID == .rootDirectory, let owner = change.owner, owner != file.rules.owner {
      try await self.requireValidPerson(owner)
    }
  }

  /// Checks a new owner of the root directory. The sector service cannot do so for people of other clusters.
  private func requireValidPerson(_ path: TreePath) async throws(FilesystemError) {
    guard let file = await self.credential(of: path), file.isForPerson,
      file.notAfter.timeIntervalSince1970 >= Double(self.now()) / 1e9
    else { throw .sector(.lastOwner) }
  }

  /// Refuses a login the attributes of credentials and of the root directory, which control the domain.
  private static func refuseLogin(_ caller: CallerIdentity, managing record: InodeRecord) throws(FilesystemError) {
    let controlsDomain: Bool = record.fileID == .rootDirectory || record.attributes.part.type == .credential
    if caller.isLogin, controlsDomain { throw .permissionDenied }
  }

  /// Whether the caller has the powers of the root directory's owner. A login never has them.
  package func ownsRootDirectory(_ identity: CallerIdentity) async throws(FilesystemError) -> Bool {
    guard let caller = identity.path, !identity.isLogin else { return false }
    if self.home.path.isRoot {
      // A gateway must verify records that it gets from other processes.
      if !self.role.stores(.root) { return try await self.knownOwners().rootOwner == caller }
      return try await self.newestRecord(.rootDirectory)?.attributes.part.rules.owner == caller
    }
    // Use the cached records that also decide whether the caller may pass the directories above the home.
    return self.ancestors.ancestorRecords?.last?.attributes.part.rules.owner == caller
  }

  /// Requires that the caller owns a file or the root directory.
  func requireFileOrRootOwner(of path: TreePath, _ caller: CallerIdentity) async throws(FilesystemError) {
    guard caller != .anonymous else { throw .permissionDenied }
    if try await self.ownsRootDirectory(caller) { return }
    let file = try await self.resolveExistingFile(path, for: caller, follow: true, needsMember: true)
    try await self.requireFileOrRootOwner(of: file.known.record, file.place.access, caller)
  }

  /// Requires that the caller has an owner's rights for the file with this record, or owns the root directory.
  func requireFileOrRootOwner(
    of record: InodeRecord, _ access: PathAccess, _ caller: CallerIdentity
  ) async throws(FilesystemError) {
    try Self.refuseLogin(caller, managing: record)
    if access.hasOwnerRights(for: record.attributes.part, caller) { return }
    guard try await self.ownsRootDirectory(caller) else { throw .permissionDenied }
  }

  /// Whether a credential is in the tree with the same key.
  func isConfirmed(_ credential: VerifiedCredential) -> Bool {
    credential.keyID == self.identity.keyID
      || self.role.confirms(credential, self.remoteLookups)
  }
}

/// Where a file lies in a share.
struct ShareLocation: Hashable, Sendable {
  let directory: FileID
  /// The innermost shared folder, or the home if that folder lies above it.
  let folder: FileID
}
