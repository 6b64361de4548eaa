// SPDX-License-Identifier: Apache-2.0

package import Inodes
internal import SectorStore
package import Trust

extension SectorCluster {
  /// Determines the permissions of a principal for the inodes of its own commit.
  ///
  /// - Parameter olds: the present state of the inodes that the commit changes or removes.
  func principalRights(
    of committer: Committer, to commit: Commit, _ olds: [FileID: NewestInode], _ view: ValidationContext
  ) async throws(SectorError) -> CommitPolicy.PrincipalRights {
    var rights = CommitPolicy.PrincipalRights()
    if self.credentials.confirms(committer.credential) {
      rights.credential = self.credentials.entry(committer.credential.path)?.fileID
    }
    var accessCache = PathAccessCache(committer.credential.identity, in: view)
    var before = view
    before.created = [:]
    var known = olds.values.compactMap(\.record)
    for condition in commit.conditions where olds[condition.fileID] == nil {
      try self.log.requireOwnGeneration(condition.fileID)
      if let record = try await self.newestInode(condition.fileID, before).record { known.append(record) }
    }
    for record in known { rights.accesses[record.fileID] = try await self.liveAccesses(to: record, &accessCache) }
    var directories: Set<FileID> = []
    for record in commit.records where olds[record.fileID]?.record == nil {
      directories.formUnion(CommitPolicy.parentDirectories(of: record))
    }
    for directory in directories where directory.generation == self.generation {
      if try await self.mayCreateInDirectory(directory, committer.credential.identity, &accessCache, view) {
        rights.writable.insert(directory)
      }
    }
    for file in commit.removals {
      if let record = olds[file]?.record, try await self.isNameless(record, of: committer, commit, view) {
        rights.nameless.insert(file)
      }
    }
    return rights
  }

  /// Whether a principal may create inodes for a directory. If the same commit creates the directory, its new rules
  /// apply.
  private func mayCreateInDirectory(
    _ directory: FileID, _ caller: CallerIdentity, _ accessCache: inout PathAccessCache, _ view: ValidationContext
  ) async throws(SectorError) -> Bool {
    guard let record = try await self.newestInode(directory, view).record, record.attributes.part.type == .directory
    else {
      return false
    }
    let accesses: [PathAccess] = try await self.liveAccesses(to: record, &accessCache)
    // Directories that only contain each other are not in the tree.
    guard
      directory == .rootDirectory || !accessCache.detached.isSuperset(of: CommitPolicy.parentDirectories(of: record))
    else { return false }
    return accesses.contains { $0.permits([.write, .execute], by: record.attributes.part, for: caller) }
  }

  /// Whether an inode of a principal certainly has no name and, if it is a directory, contains nothing. This cluster
  /// cannot read names. But adding a name changes the links part, which must be signed again, and principals cannot do
  /// that.
  private func isNameless(
    _ record: InodeRecord, of committer: Committer, _ commit: Commit, _ view: ValidationContext
  ) async throws(SectorError) -> Bool {
    let attributes = record.attributes.part
    guard attributes.type != .credential, attributes.rules.owner == committer.path,
      attributes.servedByGeneration == nil
    else { return false }
    let links = record.links.part
    // The inode is still being written, or was abandoned. If its directory is in another cluster, it may already have a
    // name there.
    let isUnfinished = links.parents.isEmpty && links.pending?.directory.generation == self.generation
    if !isUnfinished {
      guard links.version == Version(1),
        try await self.isSignerAPerson(record.links.signerChainDigest, at: committer.path)
      else {
        return false
      }
    }
    guard attributes.type == .directory else { return true }
    return try await self.isDirectoryEmpty(record.fileID, without: commit.removals, view)
  }

  /// Whether the signer was a person. A process may have been a filesystem service at that time, and have given the
  /// inode a name.
  private func isSignerAPerson(_ signer: Digest32, at path: TreePath) async throws(SectorError) -> Bool {
    guard let chain = try await self.chain(signer), let credential = try? self.verifier.verifyAsOfIssue(chain) else {
      return false
    }
    return credential.kind == .user && credential.actingPath == path
  }

  /// Whether a directory contains no names of inodes other than these.
  private func isDirectoryEmpty(
    _ directory: FileID, without removed: [FileID], _ view: ValidationContext
  ) async throws(SectorError) -> Bool {
    let stored = try await self.log.readFromDisk { store throws(StoreError) in
      try store.inodes(parent: directory.inode.rawValue)
    }
    let removed = Set(removed.map(\.inode))
    if stored.contains(where: { !removed.contains(InodeNumber($0)) }) { return false }
    return !self.leaderState.withLock({ $0.inFlight.hasInodes(in: directory, without: removed) })
      && !view.batch.hasInodes(in: directory, without: removed)
  }

  /// Whether a process's credential file lies at or below a directory stored here, in this cluster or in one below.
  func isProcess(_ credential: VerifiedCredential, atOrBelow file: FileID) async throws(SectorError) -> Bool {
    guard let directory = self.roles.nearestDirectory(ofProcess: credential) else { return false }
    return try await self.isAtOrAbove(file, [directory], ValidationContext(term: 0))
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

  /// Whether a process is a filesystem service that may request locks on a file for its callers. The service must be at
  /// or above all names of the file.
  ///
  /// - Throws: `notLeader` if that depends on the file's names, which another member may not know yet.
  package func mayLock(_ file: FileID, for service: VerifiedCredential) async throws(SectorError) -> Bool {
    guard let directory = self.roles.filesystemServiceDirectory(of: service) else { return false }
    if directory == self.home.directory { return true }
    try await self.requireLeadingTerm()
    return try await self.isServed(file, by: service)
  }

  /// Whether a process is a filesystem service at or above all names of a file, as far as this member has applied the
  /// log.
  func isServed(_ file: FileID, by service: VerifiedCredential) async throws(SectorError) -> Bool {
    guard let directory = self.roles.filesystemServiceDirectory(of: service) else { return false }
    if directory == self.home.directory { return true }
    guard let record = try await self.log.possiblyStaleRecord(file) else { return false }
    return try await self.hasAllNamesBelow(directory, record, ValidationContext(term: 0))
  }
}
