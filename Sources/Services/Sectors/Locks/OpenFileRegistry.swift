// SPDX-License-Identifier: Apache-2.0

package import Inodes
internal import SectorStore
package import Trust

/// Records which files clients have open, so that they are not removed.
package struct OpenFileRegistry: Sendable {
  let log: ClusterLog
  let state: LeaderState.Part<OpenInodes>

  /// Whether a client may have a file open. Only the leader of the file's cluster knows for certain.
  package func mayBeOpen(_ file: FileID) -> Bool {
    guard file.generation == self.log.generation else { return true }
    guard self.log.isLeading else { return (try? Self.hasOpenInodesMark(in: self.log.store)) ?? true }
    let now = self.log.monotonicNow()
    return self.state.withLock { inodes, _ in inodes.isOpen(file.inode, at: now) }
  }

  /// Whether a file may have been open recently, as the leader knows it.
  var wasAnyOpen: Bool { self.state.withLock { inodes, _ in inodes.anyOpenMark != nil } }

  /// The files that no client has open; nil while a new leader waits for the reports of open files.
  ///
  /// - Throws: `notLeader`.
  package func filesNotOpen(among files: [FileID]) async throws(SectorError) -> [FileID]? {
    try await self.log.requireLeadingTerm()
    let now: ContinuousClock.Instant = self.log.monotonicNow()
    if self.state.withLock({ inodes, _ in inodes.assumesAllOpen(at: now) }) { return nil }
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
    for open in opened { try self.log.requireOwnGeneration(open.fileID) }
    let term = try await self.log.requireLeadingTerm()
    let awaited = try self.state.withLock(in: term) { inodes, leader throws(SectorError) in
      for opening in closed { inodes.close(opening) }
      var awaited = ChangesAwaitedByOpen()
      if opened.isEmpty { return awaited }
      switch inodes.anyOpenMark {
      case .stored: break
      case .underWay(let change): awaited.mark = change
      case nil:
        let proposed = try self.log.propose(Change(facts: [Self.openInodesFact(true)]), in: term)
        inodes.anyOpenMark = .underWay(proposed)
        awaited.mark = proposed
      }
      let now = self.log.monotonicNow()
      for open in opened {
        guard inodes.tryAddOrRenew(open, at: now) else {
          throw .limitReached("open files", limit: LockLimits.openHandlesPerClusterMax)
        }
        if let removal = leader.removalInFlight(of: open.fileID.inode) { awaited.removals.append(removal) }
      }
      return awaited
    }
    if opened.isEmpty { return }
    try await self.finish(awaited, in: term)
    // Confirms that this member still led when it recorded the inodes. A later leader knows that they must be reported
    // again.
    ReadConfirmation.requireNewConfirmation()
    try await self.log.waitUntilCurrent()
  }

  /// Reports open inodes for a filesystem service that may not speak for all inodes here.
  /// Ignores inodes outside its reach: they may have been removed, or have got a name elsewhere.
  ///
  /// - Throws: `permissionDenied` if the service may report none of them; `limitReached`.
  package func keepOpen(
    _ opened: [OpenInode], closed: [LockHolder], for service: VerifiedCredential, in core: SectorCluster
  ) async throws(SectorError) {
    var permitted: [OpenInode] = []
    for open in opened where try await core.mayLock(open.fileID, for: service) { permitted.append(open) }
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
      do throws(SectorError) { try await self.log.waitUntilDurable(change) } catch {
        self.setAnyOpenMark(nil, insteadOf: change, in: term)
        throw error
      }
      self.setAnyOpenMark(.stored, insteadOf: change, in: term)
    }
    // Only wait for removals that are under way. It does not matter whether they succeed.
    for removal in awaited.removals { _ = try? await removal.waitUntilApplied() }
  }

  private func setAnyOpenMark(_ mark: OpenInodes.AnyOpenMarkState?, insteadOf change: PendingChange, in term: UInt64) {
    self.state.withLock { inodes, leader in
      guard leader.term == term, case .underWay(let known) = inodes.anyOpenMark, known === change else {
        return
      }
      inodes.anyOpenMark = mark
    }
  }

  /// Inodes that are not open, and whose records have a mark for unfinished work.
  func markedInodesNotOpen() async throws(SectorError) -> [FileID] {
    let marked = try await self.log.readFromDisk { store throws(StoreError) in try store.inodes(flag: .pendingMark) }
    let now = self.log.monotonicNow()
    return self.state.withLock { inodes, _ in
      marked.map { InodeNumber($0) }.filter { !inodes.isOpen($0, at: now) }
    }.map { FileID(generation: self.log.generation, inode: $0) }
  }

  static func openInodesFact(_ areOpen: Bool) -> Change.Fact {
    .init(key: OpenInodes.anyOpenFactKey, value: areOpen ? [1] : [])
  }

  /// Whether a store has the mark that something was open.
  static func hasOpenInodesMark(in store: SectorStore) throws(StoreError) -> Bool {
    !(try store.fact(OpenInodes.anyOpenFactKey) ?? []).isEmpty
  }
}
