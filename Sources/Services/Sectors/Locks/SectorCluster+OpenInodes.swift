// SPDX-License-Identifier: Apache-2.0

package import Inodes
internal import Replication
internal import SectorStore
internal import Synchronization
package import Trust

extension SectorCluster {
  /// Whether this member has just begun to lead, and treats all files as open. Deleting a file frees no space then.
  package var assumesAllFilesOpen: Bool {
    let now = self.monotonicNow()
    return self.state.withLock { $0.openInodes.assumesAllOpen(at: now) }
  }

  /// Whether a client may have a file open. Only the leader of the file's cluster knows for certain.
  package func mayBeOpen(_ file: FileID) -> Bool {
    guard file.generation == self.generation else { return true }
    guard self.isLeading else { return (try? Self.hasOpenInodesMark(in: self.store)) ?? true }
    let now = self.monotonicNow()
    return self.state.withLock { $0.openInodes.isOpen(file.inode, at: now) }
  }

  /// The files that no client has open.
  ///
  /// - Throws: `notLeader`.
  package func filesNotOpen(among files: [FileID]) async throws(SectorError) -> [FileID] {
    try await self.requireLeadingTerm()
    return files.filter { !self.mayBeOpen($0) }
  }

  /// Records on the leader that inodes are open. Commits with `failsOnOpenRemovals` then cannot remove these inodes
  /// until they are closed, or are not reported again within a lease. A removal that was already in progress has
  /// finished when this returns.
  ///
  /// The caller must be a filesystem service that may report any inode of this cluster.
  ///
  /// - Parameter closed: handles that were closed.
  /// - Throws: `limitReached`.
  package func keepOpen(_ opened: [OpenInode], closed: [LockHolder]) async throws(SectorError) {
    for open in opened { try self.requireOwnGeneration(open.fileID) }
    let term = try await self.requireLeadingTerm()
    let result = self.state.withLock { state -> Result<ChangesAwaitedByOpen, SectorError> in
      guard state.term == term else { return .failure(.leadershipLost) }
      for opening in closed { state.openInodes.close(opening) }
      var awaited = ChangesAwaitedByOpen()
      if opened.isEmpty { return .success(awaited) }
      switch state.openInodes.anyOpenMark {
      case .stored: break
      case .underWay(let change): awaited.mark = change
      case nil:
        var change = Change()
        change.facts = [Self.openInodesFact(true)]
        do throws(StoreError) {
          let proposed = try self.replica.propose(change, term: term)
          state.openInodes.anyOpenMark = .underWay(proposed)
          awaited.mark = proposed
        } catch {
          return .failure(self.error(error))
        }
      }
      let now = self.monotonicNow()
      for open in opened {
        guard state.openInodes.tryAddOrRenew(open, at: now) else {
          return .failure(.limitReached("open files", limit: LockLimits.openHandlesPerClusterMax))
        }
        if let last = state.inFlight[open.fileID.inode].last, last.record == nil, let removal = last.pending {
          awaited.removals.append(removal)
        }
      }
      return .success(awaited)
    }
    let awaited = try result.get()
    if opened.isEmpty { return }
    try await self.finish(awaited, in: term)
    // Confirms that this member still led when it recorded the inodes. A later leader knows that they must be reported
    // again.
    ReadConfirmation.requireNewConfirmation()
    try await self.waitUntilCurrent()
  }

  /// Reports open inodes for a filesystem service that may not speak for all inodes here, see ``mayLock(_:for:)``.
  /// Ignores inodes outside its reach: they may have been removed, or have got a name elsewhere.
  ///
  /// - Throws: `permissionDenied` if the service may report none of them; `limitReached`.
  package func keepOpen(
    _ opened: [OpenInode], closed: [LockHolder], for service: VerifiedCredential
  ) async throws(SectorError) {
    var permitted: [OpenInode] = []
    for open in opened where try await self.mayLock(open.fileID, for: service) { permitted.append(open) }
    guard opened.isEmpty || !permitted.isEmpty else { throw .permissionDenied }
    try await self.keepOpen(permitted, closed: closed)
  }

  /// Changes that must finish before the inodes count as open.
  private struct ChangesAwaitedByOpen {
    /// Stores the mark that something is open.
    var mark: PendingChange?
    var removals: [PendingChange] = []
  }

  private func finish(_ awaited: ChangesAwaitedByOpen, in term: UInt64) async throws(SectorError) {
    if let change = awaited.mark {
      do throws(SectorError) { try await self.waitUntilDurable(.success(change)) } catch {
        self.setAnyOpenMark(nil, insteadOf: change, in: term)
        throw error
      }
      self.setAnyOpenMark(.stored, insteadOf: change, in: term)
    }
    // Only wait for removals that are under way. It does not matter whether they succeed.
    for removal in awaited.removals { _ = try? await removal.waitUntilApplied() }
  }

  private func setAnyOpenMark(_ mark: OpenInodes.AnyOpenMarkState?, insteadOf change: PendingChange, in term: UInt64) {
    self.state.withLock { state in
      guard state.term == term, case .underWay(let known) = state.openInodes.anyOpenMark, known === change else {
        return
      }
      state.openInodes.anyOpenMark = mark
    }
  }

  /// Removes files without a name that were kept because they were open, and are closed now. Handles a few at a time.
  /// Call this on the leader at regular intervals.
  ///
  /// Usually the filesystem service that closes such a file removes it. But that service may have stopped, and the
  /// cluster may have no other process that cleans up.
  ///
  /// - Returns: whether any were removed, so that there may be more.
  package func removeUnlinkedFiles() async throws(SectorError) -> Bool {
    let term = try await self.requireLeadingTerm()
    // If nothing was open, no such file exists.
    guard self.state.withLock({ $0.openInodes.anyOpenMark != nil }) else { return false }
    var unlinked: [(FileID, Version)] = []
    for file in try await self.markedInodesNotOpen() where unlinked.count < Self.namelessFilesPerBatchMax {
      // Skip damaged records, and continue with the other files.
      guard let record = try? await self.possiblyStaleRecord(file), record.attributes.part.type == .file,
        record.links.part.count == 0, record.links.part.pending?.isRemovedWhileOpen == true
      else { continue }
      unlinked.append((file, record.version))
    }
    return await self.removeNamelessFiles(unlinked, in: term) > 0
  }

  /// Removes files without a name. Files that have another version by now, or that a client has open, stay.
  ///
  /// - Parameter files: at most ``namelessFilesPerBatchMax``.
  /// - Returns: the number of removed files.
  func removeNamelessFiles(_ files: [(FileID, Version)], in term: UInt64) async -> Int {
    if files.isEmpty { return 0 }
    var (staged, commits): ([Result<AcceptedOrRepeated, SectorError>], [Commit]) = ([], [])
    for (file, version) in files {
      var commit = Commit()
      commit.removals = [file]
      // A client may be opening the file right now.
      commit.failsOnOpenRemovals = true
      var accepted = AcceptedCommit(commit: commit, term: term, pendingDependencies: PendingDependencies())
      accepted.removed[file] = version
      accepted.removedFiles = [file]
      accepted.inodeCountChange = -1
      staged.append(.success(.accepted(accepted)))
      commits.append(commit)
    }
    let own = Committer(
      credential: self.member.credential, chainDigest: self.memberChainDigest, directory: nil, hostDirectory: nil)
    let proposals = self.signAndPropose(staged, of: commits, by: own)
    self.replica.flush()
    return await self.finish(proposals).count { if case .success = $0 { true } else { false } }
  }

  static let namelessFilesPerBatchMax = 64

  /// Inodes that are not open, and whose records have a mark for unfinished work.
  func markedInodesNotOpen() async throws(SectorError) -> [FileID] {
    let store = self.store
    let marked: [UInt64]
    do throws(StoreError) {
      marked = try await store.runOnReaderThread { () throws(StoreError) in try store.inodes(flag: .pendingMark) }
    } catch {
      throw self.error(error)
    }
    let now = self.monotonicNow()
    return self.state.withLock { state in
      marked.map { InodeNumber($0) }.filter { !state.openInodes.isOpen($0, at: now) }
    }.map { FileID(generation: self.generation, inode: $0) }
  }

  static func openInodesFact(_ areOpen: Bool) -> Change.Fact {
    .init(key: OpenInodes.anyOpenFactKey, value: areOpen ? [1] : [])
  }

  /// Whether a store has the mark that something was open.
  static func hasOpenInodesMark(in store: SectorStore) throws(StoreError) -> Bool {
    !(try store.fact(OpenInodes.anyOpenFactKey) ?? []).isEmpty
  }
}
