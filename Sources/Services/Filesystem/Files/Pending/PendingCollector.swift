// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
internal import SectorStore
internal import Transport
internal import Trust

/// Scans the inodes with a mark in batches, and continues where the last batch ended. During many concurrent writes
/// there are tens of thousands of marked inodes.
package struct MarkedInodeScan: Sendable {
  /// The most inodes that one batch may examine without changing them.
  let unchangedInodesPerBatchMax: Int
  /// The first inode of the next batch.
  private(set) var next: UInt64 = 0
  private let confirmationTime: Duration
  /// Inodes whose work seems to be abandoned, and since when this process has seen this version.
  private var possiblyAbandonedInodes: [UInt64: (version: Version, since: ContinuousClock.Instant)] = [:]

  /// - Parameter confirmationTime: how long this process must see an inode unchanged before it treats work on the inode
  ///   as abandoned. The times in the record come from the clocks of other processes, which may be behind.
  package init(countMax: Int, confirmationTime: Duration = .zero) {
    self.unchangedInodesPerBatchMax = countMax
    self.confirmationTime = confirmationTime
  }

  /// Whether inodes remain to be examined.
  package var isUnderWay: Bool { self.next != 0 }

  /// All inodes, in the order in which this batch must examine them.
  fileprivate func order(_ inodes: [UInt64]) -> [UInt64] {
    let first = inodes.firstIndex { $0 >= self.next } ?? 0
    return Array(inodes[first...] + inodes[..<first])
  }

  fileprivate mutating func stop(before inode: UInt64?) {
    self.next = inode ?? 0
    guard inode == nil, !self.possiblyAbandonedInodes.isEmpty else { return }
    // Forget inodes that were settled long ago.
    let oldest = ContinuousClock.now - self.confirmationTime * 10
    self.possiblyAbandonedInodes = self.possiblyAbandonedInodes.filter { $0.value.since > oldest }
  }

  /// Whether this process has seen the inode unchanged for long enough.
  fileprivate mutating func isConfirmed(_ inode: UInt64, at version: Version) -> Bool {
    if self.confirmationTime == .zero { return true }
    let now = ContinuousClock.now
    if let known = self.possiblyAbandonedInodes[inode], known.version == version {
      return known.since + self.confirmationTime <= now
    }
    self.possiblyAbandonedInodes[inode] = (version, now)
    return false
  }
}

/// Removes or settles the inodes that interrupted operations have left marked.
package struct PendingCollector: Sendable {
  let core: Filesystem

  /// Nanoseconds for which a resumable upload waits for its client.
  private static let resumableUploadLifetime: Int64 = 3_600_000_000_000
  private static let examinedInodesMax: Int = 4_096
  private static let removalTriesMax: Int = 3

  /// Deletes pending inodes of abandoned uploads, and files without a name that no process has open.
  ///
  /// Uploads in progress also have pending inodes, in this and other processes, but their inodes change regularly.
  /// Deletes nothing while the cluster is frozen: draining does not copy these inodes.
  ///
  /// - Parameter nanoseconds: the time since an upload's last piece. Use 0 only when no upload can be in progress.
  ///   Resumable uploads stay for at least an hour.
  /// - Returns: the number of deleted inodes.
  package func removeAbandonedUploads(olderThan nanoseconds: Int64) async throws(FilesystemError) -> Int {
    var round = MarkedInodeScan(countMax: .max)
    return try await self.cleanUpMarkedInodes(&round, stepsOlderThan: nil, uploadsOlderThan: nanoseconds).removed
  }

  /// For one batch of inodes with a mark, completes or undoes changes across clusters that were interrupted, and does
  /// the work of ``removeAbandonedUploads(olderThan:)``.
  ///
  /// - Parameters:
  ///   - steps: minimum age of marks of changes across clusters, in nanoseconds; nil to skip them.
  ///   - uploads: minimum age of abandoned uploads, in nanoseconds; nil to skip them.
  package func cleanUpMarkedInodes(
    _ round: inout MarkedInodeScan, stepsOlderThan steps: Int64?, uploadsOlderThan uploads: Int64?
  ) async throws(FilesystemError) -> (settled: Int, removed: Int) {
    guard let member = self.core.role.replica(of: self.core.sectors.generation) else { return (0, 0) }
    let inodes: [UInt64]
    do { inodes = try member.store.inodes(flag: .pendingMark) } catch {
      throw .sector(SectorError(error, generation: self.core.sectors.generation))
    }
    var (settled, removed, left) = (0, 0, 0)
    // Without a leader, each read takes long. Stop if this process is shutting down.
    for inode in round.order(inodes) {
      await LongWork.pauseIfNeeded()
      guard !Task.isCancelled, left < round.unchangedInodesPerBatchMax else {
        round.stop(before: inode)
        return (settled, removed)
      }
      left += 1
      let file = FileID(generation: self.core.sectors.generation, inode: InodeNumber(inode))
      // Check this member's own copy first. It can only be older, so if it is not due, neither is the newest version,
      // and no other process must be asked. Skip damaged inodes.
      guard let known = try? await member.possiblyStaleRecord(file),
        self.needsCleanup(known, steps: steps, uploads: uploads),
        let record = try? await self.core.newestRecord(file), self.needsCleanup(record, steps: steps, uploads: uploads),
        let mark = record.links.part.pending,
        mark.isRemovedWhileOpen || round.isConfirmed(inode, at: record.version)
      else { continue }
      if mark.directory.generation == self.core.sectors.generation {
        guard member.freeze == .open else { continue }
        // The leader may have no filesystem service, so do not leave this to the leader.
        let isRemoved = try await Call.worker { () async throws(FilesystemError) in
          try await self.removeNameless(record)
        }
        guard isRemoved else { continue }
        removed += 1
      } else {
        guard
          let directory = self.core.pendingCrossClusterInodes.directory(mark.directory, home: self.core.homeDirectory)
        else {
          continue
        }
        await self.core.reconcileMarkWithRetries(file, in: directory, mayDeleteNameless: true)
        if let record = try? await self.core.newestRecord(file), record.links.part.pending != nil { continue }
        settled += 1
      }
      left -= 1
    }
    round.stop(before: nil)
    return (settled, removed)
  }

  /// Whether the mark of an inode belongs to an interrupted change, or to a file that has lost its last name.
  private func needsCleanup(_ record: InodeRecord, steps: Int64?, uploads: Int64?) -> Bool {
    guard let mark = record.links.part.pending else { return false }
    let isUpload = mark.directory.generation == self.core.sectors.generation
    guard var age = isUpload ? uploads : steps, !isUpload || record.links.part.count == 0 else { return false }
    if record.resumableUploadMark != nil { age = max(age, Self.resumableUploadLifetime) }
    // Uploads in progress change their inode with each piece.
    return mark.isRemovedWhileOpen
      || max(mark.since, record.content.part.modified.nanoseconds) <= self.core.now() - age
  }

  /// Deletes the pieces that earlier attempts of an operation have left in this node's cluster. An attempt that is
  /// still running fails then. Cleanup deletes the pieces that this misses.
  func removeEarlierAttempts(of request: OperationContext) async {
    guard let member = self.core.role.replica(of: self.core.sectors.generation), let operation = request.operation,
      let inodes = try? member.store.inodes(flag: .pendingMark)
    else { return }
    func isAttempt(_ record: InodeRecord) -> Bool {
      guard let mark = record.links.part.pending, mark.isUploading, mark.operation == operation else { return false }
      return record.links.part.count == 0 && record.attributes.part.rules.owner == request.caller.path
    }
    for inode in inodes.suffix(Self.examinedInodesMax) {
      let file: FileID = FileID(generation: member.generation, inode: InodeNumber(inode))
      guard let known = try? await member.possiblyStaleRecord(file), isAttempt(known) else { continue }
      // A running attempt changes its inode with each piece.
      for _ in 0..<Self.removalTriesMax {
        guard let record = try? await self.core.newestRecord(file), isAttempt(record),
          let isRemoved = try? await self.removeNameless(record), !isRemoved
        else { break }
      }
    }
  }

  /// Deletes an inode without a name; false when a process has it open, or when it was changed meanwhile.
  func removeNameless(_ record: InodeRecord) async throws(FilesystemError) -> Bool {
    var edit = Edit(self.core, caller: .principal(self.core.identity.path))
    // No process can have an unfinished upload open.
    edit.failsIfRemovingOpenFile = record.links.part.pending?.isRemovedWhileOpen ?? true
    var draft = Edit.RecordDraft(record)
    draft.isRemoved = true
    edit.put(draft)
    return try await self.core.commit(&edit) != nil
  }

  /// Deletes a file that was just closed, if it has no name and no process has it open.
  func removeUnlinked(_ file: FileID) async throws(FilesystemError) {
    let record: InodeRecord?
    if let member = self.core.role.replica(of: file.generation) {
      // A slightly stale copy is enough: cleanup later deletes the files that this misses.
      do { record = try await member.possiblyStaleRecord(file) } catch { throw member.failure(error) }
    } else {
      record = try await self.core.newestRecord(file)
    }
    guard let record, record.links.part.pending?.isRemovedWhileOpen == true else { return }
    _ = try await self.removeNameless(record)
  }
}
