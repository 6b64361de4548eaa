// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
internal import Trust

/// Removes the held files that have no exclusive lock. The leader does this, or else the followers of a storage-only
/// leader.
///
/// The stored locks only select the files. Each removal requires a shared lock of this node, so it never hits a file
/// that has a holder, however stale this node's state is.
package struct HeldFileCleanup: Sendable {
  private let core: Filesystem
  /// From when each known file may be removed if it has no lock.
  private var dueTimes: [FileID: ContinuousClock.Instant] = [:]
  /// The state in which all held files were last seen locked.
  private var idleRevision: SectorCluster.StateRevision?

  /// The time for locking a new file.
  static let gracePeriod: Duration = .seconds(10)
  /// The removals in one directory that run at once, and share commits.
  private static let concurrentRemovalsMax: Int = 64

  package init(_ core: Filesystem) { self.core = core }

  /// Runs one round. Call this each second.
  package mutating func removeUnlockedFiles(at now: ContinuousClock.Instant = .now) async throws(FilesystemError) {
    // A drain copies held files, but not their locks. The parent cluster removes the copies afterwards.
    guard let member = self.core.role.replica(of: self.core.sectors.generation), member.freeze == .open,
      member.isLeading || self.core.role.followsKeylessLeader
    else { return (self.dueTimes, self.idleRevision) = ([:], nil) }
    let revision: SectorCluster.StateRevision = member.stateRevision
    if revision == self.idleRevision { return }
    let files: [(file: FileID, isLocked: Bool)]
    do { files = try await member.locks.heldFiles() } catch { throw member.failure(error) }
    var dueTimes: [FileID: ContinuousClock.Instant] = [:]
    var due: [FileID: Set<FileID>] = [:]
    for (file, isLocked) in files {
      let time: ContinuousClock.Instant = isLocked ? now : self.dueTimes[file] ?? now + Self.gracePeriod
      dueTimes[file] = time
      // A damaged record must not hold up the other files.
      guard !isLocked, time <= now,
        let directory = try? await member.possiblyStaleRecord(file)?.links.part.parents.first
      else { continue }
      due[directory, default: []].insert(file)
    }
    (self.dueTimes, self.idleRevision) = (dueTimes, files.allSatisfy(\.isLocked) ? revision : nil)
    var failure: FilesystemError?
    for (directory, files) in due where !Task.isCancelled {
      do throws(FilesystemError) {
        try await Call.worker { [self] () async throws(FilesystemError) in try await self.remove(files, in: directory) }
      } catch { failure = error }
    }
    if let failure { throw failure }
  }

  private func remove(_ files: Set<FileID>, in directoryID: FileID) async throws(FilesystemError) {
    let found: (InodeState, [DirectoryEntry])? = try await self.core.retryingOutdatedKeys {
      () async throws(FilesystemError) -> (InodeState, [DirectoryEntry])? in
      guard let directory = try await self.directory(directoryID) else { return nil }
      return (directory, try await self.entries(of: files, in: directory))
    }
    guard let (directory, entries) = found else { return }
    let failure: FilesystemError? = await withTaskGroup(of: FilesystemError?.self) { group in
      var failure: FilesystemError?
      for (index, entry) in entries.enumerated() {
        if index >= Self.concurrentRemovalsMax, let error = await group.next() ?? nil { failure = error }
        group.addTask { await self.removeUnlessLocked(entry, in: directory) }
      }
      for await case let error? in group { failure = error }
      return failure
    }
    if let failure { throw failure }
  }

  /// Returns the error, unless another call has merely come first.
  private func removeUnlessLocked(_ entry: DirectoryEntry, in directory: InodeState) async -> FilesystemError? {
    let holder: LockHolder = .random()
    do throws(FilesystemError) {
      let token: UInt64 = try await self.setLock(.shared, on: entry.fileID, holder: holder)
      let removal: DirectoryChangeRequest = DirectoryChangeRequest(
        operation: nil, estimatedByteCount: 2 * self.core.sectors.sectorSize
      ) { edit throws(FilesystemError) in
        edit.caller = .principal(self.core.identity.path)
        guard let present = try await edit.entry(entry.name, in: directory), present.fileID == entry.fileID else {
          throw .notFound
        }
        edit.requiredLocks.append(RequiredLock(entry.fileID, holder: holder, token: token))
        try await EntryRemoval.deleteEntries([present], from: directory, &edit)
        return nil
      }
      var failure: FilesystemError?
      do throws(FilesystemError) { _ = try await self.core.commitDirectoryChange(directory, removal) } catch {
        failure = error
      }
      // If this fails, the lock ends with its lease.
      _ = try? await self.setLock(nil, on: entry.fileID, holder: holder)
      if let failure { throw failure }
      return nil
    } catch {
      switch error {
      case .sector(.locked), .sector(.fenced), .sector(.frozen), .notFound, .keyOutdated: return nil
      default: return error.isConflict ? nil : error
      }
    }
  }

  private func setLock(_ kind: LockKind?, on file: FileID, holder: LockHolder) async throws(FilesystemError) -> UInt64 {
    let request: LockRequest = LockRequest(
      holder: holder, kind: kind, range: ClusterLocks.heldFileRange, owner: self.core.identity.path)
    let volume: any Volume = try await self.core.volumes.volume(of: file)
    do { return try await volume.changeLock(request, on: file).token } catch { throw volume.failure(error) }
  }

  /// Finds a directory, also while a site cannot reach its parent cluster. Nil if the directory was removed, or is a
  /// copy that a drain has not put in place yet.
  private func directory(_ file: FileID) async throws(FilesystemError) -> InodeState? {
    var way: [FileID] = [file]
    while let last = way.last, last != self.core.home.fileID {
      guard way.count <= TreePath.byteCountMax / 2,
        let parent = try await self.core.newestRecord(last)?.links.part.parents.first
      else { return nil }
      way.append(parent)
    }
    var directory: InodeState = self.core.homeDirectory
    for next in way.dropLast().reversed() {
      guard let entry = try await self.entries(of: [next], in: directory).first else { return nil }
      directory = try await self.core.state(of: entry)
    }
    return directory
  }

  private func entries(
    of files: Set<FileID>, in directory: InodeState
  ) async throws(FilesystemError) -> [DirectoryEntry] {
    try await Retry.onConflict { () async throws(FilesystemError) -> [DirectoryEntry]? in
      guard let known = try await self.core.newestDirectoryOrStaleHome(directory)?.known else { return [] }
      return try await self.core.entries(in: directory, known) { files.contains($0.fileID) }
    }
  }
}
