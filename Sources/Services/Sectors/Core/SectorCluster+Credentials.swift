// SPDX-License-Identifier: Apache-2.0

internal import Foundation
internal import Inodes
package import Raft
internal import SectorStore
package import Trust

extension SectorCluster {
  /// Checks a credential file, and returns the path of its principal.
  func checkCredential(
    _ record: InodeRecord, over old: InodeRecord?, _ policy: CommitPolicy
  ) throws(SectorError) -> TreePath {
    let file = record.fileID
    guard let credential = try? CredentialFile(bytes: record.credential) else {
      throw .invalidRecord(file, .malformed("credential"))
    }
    let path = credential.claims.domainPath.path
    // A credential file without a name counts as removed. Giving it a name again adds it anew.
    let wasNamed = old.map { $0.links.part.count > 0 } ?? false
    if let old, old.credential == record.credential, wasNamed || record.links.part.count == 0 { return path }
    // An expired credential may be moved here with its directory. It gives no access, because each connection is
    // checked again.
    guard
      (try? credential.verify(with: self.verifier, at: self.date)) != nil
        || policy.isFilesystemService && (try? credential.verifyAsOfIssue(with: self.verifier)) != nil
    else { throw .badSignature(file) }
    if let present = self.credentials.entry(path), present.fileID != file {
      throw .invalidRecord(file, .contradiction("credential"))
    }
    try self.requireNotFormer(credential.claims)
    let previous: CredentialFile? = old.flatMap { try? CredentialFile(bytes: $0.credential) }
    try policy.checkCredential(file, from: previous, to: credential)
    if try self.isDemotion(credential.claims, replacing: previous?.claims) {
      throw .invalidRecord(file, .contradiction("services"))
    }
    return path
  }

  /// The reason why a validated credential may no longer enter the log, given what was applied since; nil if it still
  /// may.
  func credentialRefusal(of file: FileID, at path: TreePath, in commit: Commit) -> SectorError? {
    if let present = self.credentials.entry(path) {
      return present.fileID == file ? nil : .invalidRecord(file, .contradiction("credential"))
    }
    guard let record = commit.records.first(where: { $0.fileID == file }), record.links.part.count > 0,
      let marks = try? CredentialFile(bytes: record.credential).claims
    else { return nil }
    do throws(SectorError) { try self.requireNotFormer(marks) } catch { return error }
    return nil
  }

  /// Refuses a commit that would leave the domain, or the cluster of a directory stored here, without a process that
  /// stores its data. The remaining processes would keep running, but no other process would accept their credentials.
  ///
  /// - Parameter removed: credential files that the commit removes.
  /// - Throws: `lastProcess`, or `delegated` for the cluster of a directory below.
  /// - Returns: the versions of other inodes that this decision depends on.
  func requireRemainingSectorHost(
    after commit: Commit, removing removed: Set<FileID>, _ view: ValidationContext
  ) async throws(SectorError) -> [FileID: Version] {
    let changed = commit.records.filter { $0.attributes.part.type == .credential }
    guard !removed.isEmpty || !changed.isEmpty else { return [:] }
    let lost = removed.union(changed.map(\.fileID))
    let kept = Set(changed.compactMap(Self.sectorHostDirectory))
    let hosts = self.credentials.all.filter { $0.credential.claims.services.contains(.sector) }
    var grounds: [FileID: Version] = [:]
    // The cluster of a delegated directory never loses its own processes here: the parent cluster stores their
    // credentials.
    for host in hosts where lost.contains(host.fileID) {
      guard let directory = host.directory, !kept.contains(directory) else { continue }
      // Depend on the credential of a process that stays. Otherwise several commits at the same time could each remove
      // one process, until none is left.
      if let ground = try await self.remainingSectorHost(of: directory, among: hosts, without: lost, view) {
        grounds[ground.file] = ground.version
      } else if directory == self.home.directory {
        throw .lastProcess
      } else if directory.generation == self.generation {
        let record = try await self.newestInode(directory, view).record
        if record?.attributes.part.servedByGeneration != nil {
          throw .delegated(host.path.parent ?? .root)
        }
        // Depend on the directory's version, too: it must not be delegated meanwhile.
        if !removed.contains(directory), !commit.records.contains(where: { $0.fileID == directory }), let record {
          grounds[directory] = record.version
        }
      }
    }
    return grounds
  }

  /// Throws unless the process at `path` has the service `sector`, and its credential file is in this directory.
  /// Includes commits in flight.
  ///
  /// - Returns: the version of its credential file, which this decision depends on.
  func requireSectorHost(
    _ path: TreePath, in directory: FileID, _ view: ValidationContext
  ) async throws(SectorError) -> (file: FileID, version: Version) {
    guard let file = self.credentials.entry(path)?.fileID, file.generation == self.generation,
      let newest = try await self.newestInode(file, view).record, Self.sectorHostDirectory(newest) == directory
    else { throw .permissionDenied }
    return (file, newest.version)
  }

  /// The credential file of a process that stores a directory's generation and is not among the lost ones; nil if none
  /// remains. Includes commits in flight.
  private func remainingSectorHost(
    of directory: FileID, among hosts: [CredentialEntry], without lost: Set<FileID>, _ view: ValidationContext
  ) async throws(SectorError) -> (file: FileID, version: Version)? {
    for host in hosts where host.directory == directory && !lost.contains(host.fileID) {
      guard host.fileID.generation == self.generation else { continue }
      guard let newest = try await self.newestInode(host.fileID, view).record else { continue }
      if Self.sectorHostDirectory(newest) == directory { return (host.fileID, newest.version) }
    }
    return nil
  }

  /// The directory whose generation a process may store according to this credential file; nil if none.
  private static func sectorHostDirectory(_ record: InodeRecord) -> FileID? {
    guard record.links.part.count > 0, let directory = record.links.part.parents.first,
      let credential = try? CredentialFile(bytes: record.credential), credential.claims.services.contains(.sector)
    else { return nil }
    return directory
  }

  /// Checks that a credential was not removed from its path, nor issued before one that was.
  ///
  /// - Throws: `credentialOutdated`.
  func requireNotFormer(_ claims: CredentialClaims) throws(SectorError) {
    let path = claims.domainPath.path
    guard let former = self.credentials.former(path), claims.serial <= former.serial else { return }
    throw .credentialOutdated(path, refused: former.serial)
  }

  /// The facts that record a commit's former credentials: those that it removes, or replaces by ones with other keys.
  /// For each directory that the commit takes back, they include a minimum serial.
  func formerCredentialFacts(of accepted: AcceptedCommit) -> [Change.Fact] {
    let commit = accepted.commit
    var former: [FormerCredential] = []
    var facts: [Change.Fact] = []
    let time = self.now()
    func add(_ file: CredentialFile, isReplaced: Bool) {
      for fact in Self.filesystemKeyFacts(of: file.claims) where !facts.contains(fact) { facts.append(fact) }
      let new = FormerCredential(file, removed: time, isReplaced: isReplaced, verifier: self.verifier)
      former.append(self.credentials.former(new.path).map { $0.merged(with: new) } ?? new)
    }
    for file in commit.removals where accepted.removedCredentials.contains(file) {
      if let old = self.newestCredential(file) { add(old, isReplaced: false) }
    }
    for record in commit.records where record.attributes.part.type == .credential {
      guard let old = self.newestCredential(record.fileID) else { continue }
      if record.links.part.count == 0 {
        add(old, isReplaced: false)
      } else if let new = try? CredentialFile(bytes: record.credential), new.claims.keyID != old.claims.keyID {
        add(old, isReplaced: true)
      }
    }
    if !former.isEmpty {
      let room = self.credentials.makeRoom(for: former.count, at: time / 1_000_000_000)
      facts += room.forgotten.map(CredentialRemovals.factForgettingFormerCredential)
      if let floor = room.floor { facts.append(CredentialRemovals.fact(floor)) }
    }
    facts += former.map(CredentialRemovals.fact)
    if !accepted.retired.isEmpty { facts += self.minimumSerials(of: commit, at: time).map(CredentialRemovals.fact) }
    return facts
  }

  /// Minimum serials for directories that a commit takes back, because this cluster does not know which credentials
  /// their clusters have removed. All valid credentials are stored here by now, so no other credential issued before
  /// now can be added there.
  private func minimumSerials(of commit: Commit, at time: Int64) -> [FormerCredentials.DirectoryMinimumNewSerial] {
    let taken = Set(
      commit.records.filter {
        // The home was never delegated by this cluster, so it cannot be taken back.
        $0.attributes.part.type == .directory && $0.attributes.part.servedByGeneration == nil
          && $0.fileID != self.home.directory
      }.map(\.fileID))
    let directories = self.credentials.sectorHostDirectories.filter { directory in
      self.credentials.processes(in: directory).contains { $0.directory.map(taken.contains) ?? false }
    }
    return directories.sorted().map { .init(directory: $0, serial: UInt64(clamping: time / 1_000_000)) }
  }

  /// The credential in a file, including commits in flight.
  private func newestCredential(_ file: FileID) -> CredentialFile? {
    // Look at commits in flight first: a commit enters the index before it stops being in flight.
    if let newest = self.leaderState.withLock({ $0.inFlight[file.inode].last }) {
      guard let record = newest.record, record.links.part.count > 0 else { return nil }
      return try? CredentialFile(bytes: record.credential)
    }
    return self.credentials.credential(in: file)
  }

  func loadCredentials() async throws(SectorError) {
    let inodes: [UInt64]
    do throws(StoreError) {
      let store = self.store
      inodes = try await store.runOnReaderThread { () throws(StoreError) in try store.inodes(flag: .credential) }
      try MemberCredentialCopies.noteCredentialFacts(of: store, in: self.credentials)
    } catch {
      throw self.log.errorNamingDamage(error)
    }
    for inode in inodes {
      let file = FileID(generation: self.generation, inode: InodeNumber(inode))
      do throws(SectorError) {
        let record = try await self.log.possiblyStaleRecord(file, translating: self.log.errorNamingDamage)
        if let record { self.credentials.note(record, at: .zero) }
      } catch {
        // Skip a damaged credential: only its owner can no longer call.
        guard case .dataLoss = error else { throw error }
        self.credentials.noteDamage(of: file)
      }
    }
    if self.generation == .root, let root = try? await self.log.possiblyStaleRecord(.rootDirectory) {
      self.credentials.noteSoleAuthority(isInitial: true) { root.attributes.part.soleAuthority }
    }
    self.credentials.finishLoading()
  }

  /// Updates the index of credentials. Every member needs it to decide which principals may call.
  func updateCredentialIndex(_ entries: [AppliedEntry]) {
    for entry in entries {
      for fact in entry.facts { MemberCredentialCopies.note(fact, at: entry.index, in: self.credentials) }
      for change in entry.records {
        switch change {
        case .put(let stored):
          if FileID(generation: self.generation, inode: InodeNumber(stored.inode)) == .rootDirectory {
            self.credentials.noteSoleAuthority {
              try? InodeRecord(serialized: stored.bytes).attributes.part.soleAuthority
            }
          }
          guard stored.flags.contains(.credential), let record = try? InodeRecord(serialized: stored.bytes) else {
            continue
          }
          self.credentials.note(record, at: entry.index)
        case .remove(let inode):
          self.credentials.noteRemoval(
            of: FileID(generation: self.generation, inode: InodeNumber(inode)), at: entry.index)
        }
      }
    }
  }

  /// Stores the path of a member's process. Durable on return.
  package func setPath(_ path: TreePath, of member: MemberID) async throws(SectorError) {
    try await self.requireLeadingTerm()
    try await self.log.write([ClusterMembers.memberFact(member, path: path)], in: nil)
  }
}
