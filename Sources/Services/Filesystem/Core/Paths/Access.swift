// SPDX-License-Identifier: Apache-2.0

package import Trust
internal import Inodes
internal import Sectors

/// The result of the permission checks along a path. It decides which of a file's rules count for the caller.
enum Access: Sendable {
  /// The caller may pass all directories on the way.
  case open
  /// Only permissions granted to this very caller count, not those for everyone.
  case belowClosedDirectory

  func permits(_ wanted: Permission, by rules: AccessRules, for caller: CallerIdentity) -> Bool {
    (self == .open ? rules : rules.belowClosedDirectory).permits(wanted, caller: caller)
  }
}

extension Filesystem {
  /// Whether a caller has a permission for the inode with this record.
  func permits(_ wanted: Permission, _ record: InodeRecord, _ caller: CallerIdentity) -> Bool {
    record.attributes.part.rules.permits(wanted, caller: caller)
  }

  /// Requires a permission for a file; see ``permits(_:of:at:for:)``.
  func requirePermission(
    _ wanted: Permission, of record: InodeRecord, at place: ResolvedPath, for caller: CallerIdentity
  ) throws(FilesystemError) {
    guard self.permits(wanted, of: record, at: place, for: caller) else { throw .permissionDenied }
  }

  /// Whether a caller has a permission for a file at a resolved path.
  ///
  /// A caller with a key that opens the file may always read it. For other permissions, if a directory on the way does
  /// not let the caller pass, only those granted to this very caller count: as owner, as a member of a group, or in the
  /// access list.
  ///
  /// - Parameter wanted: the permission; empty to ask whether the caller may know that the file exists.
  func permits(
    _ wanted: Permission, of record: InodeRecord, at place: ResolvedPath, for caller: CallerIdentity
  ) -> Bool {
    // The key of a directory on the way opens the file, regardless of its mode.
    if wanted.isSubset(of: [.read, .execute]), place.callerHoldsKey || self.holdsReadcap(caller, record) {
      return true
    }
    // A version must keep its content.
    if wanted.contains(.write), place.nameWithinHome.flatMap({ TrashName($0) })?.kind == .version { return false }
    let rules = record.attributes.part.rules
    if wanted.isEmpty, place.access != .open { return rules.isVisibleBelowClosedDirectory(to: caller) }
    return place.access.permits(wanted, by: rules, for: caller)
  }

  /// Whether the caller has a readcap for an inode.
  func holdsReadcap(_ caller: CallerIdentity, _ record: InodeRecord) -> Bool {
    guard let path = caller.path else { return false }
    return record.attributes.part.readcaps.contains { $0.principal == path }
  }

  /// Requires that a caller may set attributes of a file.
  ///
  /// - Parameter mayWrite: whether the caller may write the file.
  func requireMaySetAttributes(
    _ change: AttributeChange, of record: InodeRecord, mayWrite: Bool, _ request: OperationContext
  ) async throws(FilesystemError) {
    let caller = try request.writingPrincipal()
    let rules = record.attributes.part.rules
    let isCredential = record.attributes.part.type == .credential
    let isPermitted =
      if change.requiresFileOwner || change.owner != nil {
        // Only the owner of the root directory may change a file's owner, or the permissions of a credential file.
        rules.owner == caller && (change.owner ?? caller) == caller && !isCredential
      } else {
        rules.owner == caller || mayWrite
      }
    if isPermitted { return }
    guard try await self.ownsRootDirectory(caller) else { throw .permissionDenied }
  }

  package func ownsRootDirectory(_ caller: TreePath) async throws(FilesystemError) -> Bool {
    if self.home.path.isRoot {
      // A gateway must verify records that it gets from other processes.
      if self.member == nil { return try await self.knownOwners().rootOwner == caller }
      return try await self.newestRecord(.rootDirectory)?.attributes.part.rules.owner == caller
    }
    // Use the cached records that also decide whether the caller may pass the directories above the home.
    return self.ancestors.ancestorRecords?.last?.attributes.part.rules.owner == caller
  }

  /// Requires that the caller owns a file or the root directory.
  func requireFileOrRootOwner(of path: TreePath, _ caller: CallerIdentity) async throws(FilesystemError) {
    guard let principal = caller.path else { throw .permissionDenied }
    if try await self.ownsRootDirectory(principal) { return }
    let known = try await self.resolveExistingFile(path, for: caller, follow: true, needsMember: true).known
    try await self.requireFileOrRootOwner(of: known.record, caller)
  }

  /// Requires that the caller owns the file with this record, or the root directory.
  func requireFileOrRootOwner(of record: InodeRecord, _ caller: CallerIdentity) async throws(FilesystemError) {
    guard let principal = caller.path else { throw .permissionDenied }
    if record.attributes.part.rules.owner == principal { return }
    guard try await self.ownsRootDirectory(principal) else { throw .permissionDenied }
  }

  /// Whether a credential is in the tree with the same key.
  func isConfirmed(_ credential: VerifiedCredential) -> Bool {
    credential.keyID == self.identity.keyID
      || (self.member?.roles.confirms(credential) ?? self.remoteLookups.confirms(credential))
  }
}
