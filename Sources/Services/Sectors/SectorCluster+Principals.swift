// SPDX-License-Identifier: Apache-2.0

package import Inodes
package import Trust

// Roles of callers in this cluster. It decides by the credentials that it stores or has copies of. All other principals
// are remote principals, whose own clusters have confirmed them.
extension SectorCluster {
  /// Whether a principal may call at all: its credential is in the tree with this key, or is this member's own.
  package func confirms(_ credential: VerifiedCredential) -> Bool {
    credential.keyID == self.member.credential.keyID || self.credentials.confirms(credential)
      || self.remotePrincipal(credential) != nil
  }

  /// Whether a credential file at this path would be in this cluster, stored or as a copy. If so, a path without a file
  /// here is unused, and no other cluster needs to be asked.
  package func isAuthoritativeForCredential(_ path: TreePath) -> Bool {
    if self.credentials.entry(path) != nil { return true }
    // The parent cluster stores the files directly in a delegated home, and perhaps files that were below it before the
    // delegation. So a principal unknown here may be known there.
    guard self.home.path.isRoot, let directory = path.parent else { return false }
    // Below a directory with a cluster of its own, this cluster stores only the files directly in that directory.
    return !self.credentials.sectorHostDirectories.contains { $0.isAncestor(of: directory) && !$0.isRoot }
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
    credential.keyID == self.member.credential.keyID
      || self.credentials.directory(of: credential, hosting: .sector) == self.home.directory
  }

  /// The directory at or below which a process acts as a filesystem service; nil for all other principals.
  package func filesystemServiceDirectory(of credential: VerifiedCredential) -> FileID? {
    if let directory = self.credentials.directory(of: credential, hosting: .filesystem) { return directory }
    if let remotePrincipal = self.remotePrincipal(credential) {
      // A filesystem service serves everything below its directory. Directories above a credential cannot be renamed,
      // so it is enough to compare paths.
      let isAbove = remotePrincipal.path.parent?.isSameOrAncestor(of: self.home.path) ?? false
      return remotePrincipal.hosts(.filesystem) && isAbove ? self.home.directory : nil
    }
    // While the first contents of a domain are being created, this member's own credential file does not exist yet.
    guard self.generation == .root, credential.keyID == self.member.credential.keyID, self.credentials.isEmpty else {
      return nil
    }
    return self.home.directory
  }

  /// Whether a process is a filesystem service at or above everything that is stored here.
  package func isClusterWideFilesystemService(_ credential: VerifiedCredential) -> Bool {
    self.filesystemServiceDirectory(of: credential) == self.home.directory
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

  /// Whether a process's credential file lies at or below a directory stored here, in this cluster or in one below.
  func isProcess(_ credential: VerifiedCredential, atOrBelow file: FileID) async throws(SectorError) -> Bool {
    guard let directory = self.nearestDirectory(ofProcess: credential) else { return false }
    return try await self.isAtOrAbove(file, [directory], ValidationContext(term: 0))
  }

  /// The directory of a process. For a remote principal from a cluster below, the last directory on its path that is
  /// stored here. Nil for people, for remote principals from elsewhere, and for unconfirmed principals.
  private func nearestDirectory(ofProcess credential: VerifiedCredential) -> FileID? {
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

  /// Whether any credential file was in a directory or below it at some moment after the call began.
  package func holdsCredentials(atOrBelow directory: FileID) async throws(SectorError) -> Bool {
    guard directory.generation == self.generation else { throw .wrongGeneration(directory.generation) }
    try await self.waitUntilCurrent()
    for entry in self.credentials.all {
      // Skip copies: the parent cluster stores the credential files of a delegated home.
      guard let parent = entry.directory, parent.generation == self.generation else { continue }
      if try await self.isAtOrAbove(directory, [parent], ValidationContext(term: 0)) { return true }
    }
    return false
  }

  /// Whether a directory is the inode of this record, or one of its ancestors.
  package func isAtOrAbove(_ directory: FileID, _ record: InodeRecord) async throws(SectorError) -> Bool {
    try await self.isAtOrAbove(
      directory, [record.fileID] + CommitPolicy.parentDirectories(of: record), ValidationContext(term: 0))
  }

  /// Whether a directory is one of these inodes, or an ancestor of one.
  func isAtOrAbove(_ directory: FileID, _ files: [FileID], _ view: ValidationContext) async throws(SectorError) -> Bool
  {
    // Everything stored here is below the home.
    if directory == self.home.directory { return true }
    var queue = files
    var seen: Set<FileID> = []
    while let next = queue.popLast() {
      if next == directory { return true }
      guard next.generation == self.generation, seen.insert(next).inserted else { continue }
      guard seen.count <= SectorLimits.ancestorsMax else { return false }
      if let record = try await self.newestInode(next, view).record { queue += record.links.part.parents }
    }
    return false
  }
}
