// SPDX-License-Identifier: Apache-2.0

package import Inodes
internal import SectorStore
internal import Support
package import Trust

/// Roles of callers in this cluster. It decides by the credentials that it stores or has copies of. All other
/// principals are remote principals, whose own clusters have confirmed them.
package final class CallerRoles: Sendable {
  private let log: ClusterLog
  private let credentials: CredentialIndex
  private let remotePrincipals: RemotePrincipals
  private let ownCredential: VerifiedCredential
  /// For a delegated cluster: the owners of the home and the root directory, as far as known.
  private let homeAndRootOwners: Mutex<Set<TreePath>> = Mutex([])

  init(
    log: ClusterLog, credentials: CredentialIndex, remotePrincipals: RemotePrincipals, ownCredential: VerifiedCredential
  ) {
    self.log = log
    self.credentials = credentials
    self.remotePrincipals = remotePrincipals
    self.ownCredential = ownCredential
  }

  /// Whether a principal may call at all: its credential is in the tree with this key, or is this member's own.
  package func confirms(_ credential: VerifiedCredential) -> Bool {
    credential.keyID == self.ownCredential.keyID || self.credentials.confirms(credential)
      || self.remotePrincipal(credential) != nil
  }

  /// Whether a credential file at this path would be in this cluster, stored or as a copy. If so, a path without a file
  /// here is unused, and no other cluster needs to be asked.
  package func isAuthoritativeForCredential(_ path: TreePath) -> Bool {
    if self.credentials.entry(path) != nil { return true }
    // The parent cluster stores the files directly in a delegated home, and perhaps files that were below it before the
    // delegation. So a principal unknown here may be known there.
    guard self.log.home.path.isRoot, let directory = path.parent else { return false }
    // Below a directory with a cluster of its own, this cluster stores only the files directly in that directory.
    return !self.credentials.sectorHostDirectories.contains { $0.isAncestor(of: directory) && !$0.isRoot }
  }

  /// Whether a user or device at this path was removed, or got other keys. False if a damaged file may be its
  /// successor.
  package func hasFormerUser(at path: TreePath) -> Bool {
    self.credentials.former(path)?.kind == .user
      && (self.credentials.damaged.isEmpty || self.credentials.entry(path) != nil)
  }

  /// The keys that a credential's key has replaced, by its ``KeyLineage``. Empty if the store has failed.
  package func formerKeyIDs(of entry: CredentialEntry) -> [Digest32] {
    guard entry.isPerson, let bytes = try? self.log.fact(KeyLineage.factKey(entry.path)) else { return [] }
    return KeyLineage(bytes: bytes).predecessors(of: entry.credential.claims.agreementKeyID)
  }

  /// Whether this cluster serves a path, and has no credential there, not even an expired or damaged one. At a site,
  /// the parent cluster must agree, because it stores the directories from before the delegation.
  package func confirmsAbsence(of path: TreePath) -> Bool {
    let home: TreePath = self.log.home.path
    guard self.credentials.entry(path) == nil, self.credentials.damaged.isEmpty, let directory = path.parent,
      !self.credentials.sectorHostDirectories.contains(where: {
        home.isAncestor(of: $0) && $0.isAncestor(of: directory)
      })
    else { return false }
    // The parent's answer does not tell a damaged credential from none, so a site also needs the removal's record.
    return home.isRoot || home.isAncestor(of: directory) && self.credentials.formerPerson(at: path) != nil
  }

  /// A principal that its own cluster has confirmed recently; nil if this cluster should know it itself.
  private func remotePrincipal(_ credential: VerifiedCredential) -> RemotePrincipals.RemotePrincipal? {
    guard let remotePrincipal = self.remotePrincipals.remotePrincipal(credential),
      !self.isAuthoritativeForCredential(credential.path)
    else { return nil }
    return remotePrincipal
  }

  /// Whether a process is a member of the cluster. Members may read everything that it stores.
  package func isMember(_ credential: VerifiedCredential) -> Bool {
    credential.keyID == self.ownCredential.keyID
      || self.credentials.directory(of: credential, hosting: .sector) == self.log.home.directory
  }

  /// The directory at or below which a process acts as a filesystem service; nil for all other principals.
  package func filesystemServiceDirectory(of credential: VerifiedCredential) -> FileID? {
    if let directory = self.credentials.directory(of: credential, hosting: .filesystem) { return directory }
    if let remotePrincipal = self.remotePrincipal(credential) {
      // A filesystem service serves everything below its directory. Directories above a credential cannot be renamed,
      // so it is enough to compare paths.
      let isAbove = remotePrincipal.path.parent?.isSameOrAncestor(of: self.log.home.path) ?? false
      return remotePrincipal.hosts(.filesystem) && isAbove ? self.log.home.directory : nil
    }
    // While the first contents of a domain are being created, this member's own credential file does not exist yet.
    guard self.log.generation == .root, credential.keyID == self.ownCredential.keyID, self.credentials.isEmpty
    else {
      return nil
    }
    return self.log.home.directory
  }

  /// Whether a process is a filesystem service at or above everything that is stored here.
  package func isClusterWideFilesystemService(_ credential: VerifiedCredential) -> Bool {
    self.filesystemServiceDirectory(of: credential) == self.log.home.directory
  }

  /// Whether a principal is a process with the service `sector`, in this cluster or in another one.
  package func hostsSectorsAnywhere(_ credential: VerifiedCredential) -> Bool {
    self.credentials.directory(of: credential, hosting: .sector) != nil
      || self.remotePrincipal(credential)?.hosts(.sector) ?? false
  }

  /// The directory of a process with the service `sector`, according to the credentials stored here; nil for all
  /// others.
  func sectorHostDirectory(of credential: VerifiedCredential) -> FileID? {
    self.credentials.directory(of: credential, hosting: .sector)
  }

  /// The directory of a process. For a remote principal from a cluster below, the last directory on its path that is
  /// stored here. Nil for people, for remote principals from elsewhere, and for unconfirmed principals.
  func nearestDirectory(ofProcess credential: VerifiedCredential) -> FileID? {
    guard credential.kind == .process else { return nil }
    if self.credentials.confirms(credential) { return self.credentials.entry(credential.path)?.directory }
    guard let remotePrincipal = self.remotePrincipal(credential) else { return nil }
    // Directories above a credential cannot be renamed, so it is enough to compare paths.
    var place = remotePrincipal.path.parent
    while let path = place {
      let hosts = self.credentials.processes(in: path).filter { $0.credential.claims.services.contains(.sector) }
      if let host = hosts.first { return host.directory }
      place = path.parent
    }
    return nil
  }

  /// Whether a principal may transfer leadership. Owners of the home and of the root directory may, and the cluster's
  /// processes.
  func mayOperate(_ credential: VerifiedCredential) async throws(SectorError) -> Bool {
    if self.isMember(credential) { return true }
    return try await self.isOwner(credential)
  }

  /// Whether a principal owns the home or the root directory.
  func isOwner(_ credential: VerifiedCredential) async throws(SectorError) -> Bool {
    guard let path = credential.operatorPath else { return false }
    guard self.log.generation == .root else {
      return self.homeAndRootOwners.withLock { $0.contains(path) }
    }
    return try await self.log.record(.rootDirectory)?.attributes.part.rules.owner == path
  }

  /// Whether a principal may scrub or back up this member. The rules are those of ``mayOperate(_:)``, but the decision
  /// uses only what this member has applied, because these operations need no other member.
  func mayMaintain(_ credential: VerifiedCredential) async throws(SectorError) -> Bool {
    if self.isMember(credential) { return true }
    guard let path = credential.operatorPath else { return false }
    guard self.log.generation == .root else {
      return self.homeAndRootOwners.withLock { $0.contains(path) }
    }
    return try await self.log.possiblyStaleRecord(.rootDirectory)?.attributes.part.rules.owner == path
  }

  /// Updates the owners of a delegated cluster's home. The parent cluster stores the home and reports them.
  ///
  /// - Parameters:
  ///   - home: the home's record.
  ///   - root: the record of the root directory, or nil if unknown.
  package func noteHomeAttributes(_ home: AttributesPart, root: AttributesPart? = nil) {
    // The whole home was taken back. From now on the parent cluster decides which credentials are valid in it.
    if self.log.freeze == .retired, home.servedByGeneration != self.log.generation {
      self.credentials.keepOnlyCopies()
    }
    self.homeAndRootOwners.withLock { $0 = Set([home.rules.owner, root?.rules.owner].compactMap { $0 }) }
    if let root { self.credentials.noteSoleAuthority { root.soleAuthority } }
  }

  /// Whether a process is a filesystem service above the directory that this cluster serves, and not one of its own.
  package func isAncestorFilesystemService(_ credential: VerifiedCredential) -> Bool {
    self.isClusterWideFilesystemService(credential)
      && credential.path.parent?.isAncestor(of: self.log.home.path) == true
  }

  /// The owner of the sessions that a filesystem service may open and read for a principal of another cluster; nil if
  /// the caller may not do so.
  package func sessionOwner(_ principal: TreePath, actedForBy service: VerifiedCredential) -> SessionOwner? {
    if self.isClusterWideFilesystemService(service) { return SessionOwner(principal) }
    guard self.filesystemServiceDirectory(of: service) != nil else { return nil }
    return SessionOwner(principal, through: service.path.parent)
  }

  /// The owners of the home and the root directory, who may use reserved capacity. May be outdated, and is empty if
  /// unknown.
  package func ownersWithReserve() async -> Set<TreePath> {
    guard self.log.generation == .root else { return self.homeAndRootOwners.withLock { $0 } }
    guard let root = try? await self.log.possiblyStaleRecord(.rootDirectory) else { return [] }
    return [root.attributes.part.rules.owner]
  }
}
