// SPDX-License-Identifier: Apache-2.0

internal import GRPCCore
package import Inodes
package import SectorStore
package import Support
package import Trust

/// Sets, counts and checks the limits on space. Every member counts the space in use while it applies the log. The
/// leader adds entries to the log that set limits, and others that make all members count the existing inodes in steps.
package struct ClusterQuotas: Sendable {
  let log: ClusterLog
  let roles: CallerRoles

  /// The limits on space: first those of directories, then those of owners, each sorted by path. Includes all changes
  /// that were acknowledged before the call.
  package func all() async throws(SectorError) -> [Quota] {
    try await self.log.waitUntilCurrent()
    return try self.log.translating(self.log.store.quotas()).sorted {
      ($0.isForOwner ? 1 : 0, String(decoding: $0.path, as: UTF8.self))
        < ($1.isForOwner ? 1 : 0, String(decoding: $1.path, as: UTF8.self))
    }
  }

  /// The limits that cover a file and an owner, innermost directory first, as far as this member has applied the log.
  package func possiblyStaleQuotas(covering file: FileID, owner: TreePath?) async throws(SectorError) -> [Quota] {
    guard self.log.store.hasQuotas else { return [] }
    let inode = file.generation == self.log.generation ? file.inode.rawValue : nil
    return try await self.log.readFromDisk { store throws(StoreError) in
      try store.quotas(covering: inode, owner: owner?.bytes)
    }
  }

  /// The bytes that a commit would add to each limit; negative where it frees space.
  func quotaGrowth(
    storing records: [InodeRecord], removing removals: Set<FileID>
  ) async throws(SectorError) -> [QuotaScope: Int64] {
    var changes: [(inode: UInt64, new: CountedInode?)] = records.map { ($0.fileID.inode.rawValue, CountedInode($0)) }
    for file in removals { changes.append((file.inode.rawValue, nil)) }
    try await self.log.waitUntilCurrent()
    return try await self.quotaGrowth(changes)
  }

  /// The change for each limit if an inode is deleted.
  func quotaGrowth(removing file: FileID) async throws(SectorError) -> [QuotaScope: Int64] {
    try await self.quotaGrowth([(file.inode.rawValue, nil)])
  }

  private func quotaGrowth(
    _ changes: [(inode: UInt64, new: CountedInode?)]
  ) async throws(SectorError) -> [QuotaScope: Int64] {
    let store = self.log.store
    guard store.hasQuotas else { return [:] }
    if store.canCheckQuotasWithoutDisk(changes) { return try self.log.translating(store.quotaGrowth(changes)) }
    return try await self.log.readFromDisk { store throws(StoreError) in try store.quotaGrowth(changes) }
  }

  /// Limits the space for everything below a directory, or removes that limit. Durable on return.
  ///
  /// - Parameters:
  ///   - directory: stored by this cluster, or its home. For the home, the limit covers everything in this cluster.
  ///   - path: the path of the directory, for messages.
  ///   - limit: in bytes; nil to remove the limit.
  /// - Throws: `SectorError`, usually `notLeader`; `limitReached` if the cluster has too many limits.
  package func setQuota(below directory: FileID, path: TreePath, limit: UInt64?) async throws {
    let term = try await self.log.requireLeadingTerm()
    if directory == self.log.home.directory {
      return try await self.setQuota(.store, path: path, limit: limit, in: term)
    }
    let scope = QuotaScope.directory(directory.inode.rawValue)
    if limit != nil {
      guard let record = try await self.log.record(directory) else { throw SectorError.notFound(directory) }
      guard record.attributes.part.type == .directory else { throw SectorError.invalid(field: "directory") }
    } else {
      try self.log.requireOwnGeneration(directory)
    }
    try await self.setQuota(scope, path: path, limit: limit, in: term)
  }

  /// Removes all limits of directories that were set with this path. The path may not lead to the directories any more,
  /// because they were renamed or are in the trash. Durable on return.
  ///
  /// - Throws: `SectorError`, usually `notLeader`.
  package func removeDirectoryQuotas(listedAs path: TreePath) async throws {
    let term = try await self.log.requireLeadingTerm()
    for quota in try await self.all() where quota.path == path.bytes {
      guard case .directory = quota.scope else { continue }
      try await self.setQuota(quota.scope, path: path, limit: nil, in: term)
    }
  }

  /// Limits the space for all files of an owner in this cluster, or removes that limit. Durable on return.
  ///
  /// - Parameter limit: in bytes; nil to remove the limit.
  /// - Throws: `SectorError`, usually `notLeader`; `limitReached` if the cluster has too many limits.
  package func setQuota(ofOwner owner: TreePath, limit: UInt64?) async throws {
    let term = try await self.log.requireLeadingTerm()
    try await self.setQuota(.owner(owner.bytes), path: owner, limit: limit, in: term)
  }

  private func setQuota(_ scope: QuotaScope, path: TreePath, limit: UInt64?, in term: UInt64) async throws {
    let present = try await self.all()
    let isPresent = present.contains { $0.scope == scope }
    if limit == nil, !isPresent { return }
    try self.log.requireNotFrozen()
    guard isPresent || present.count < Quota.countMax else {
      throw SectorError.limitReached("limits on space", limit: Quota.countMax)
    }
    let command: QuotaCommand = limit.map { .set(Quota(scope, path: path.bytes, limit: $0)) } ?? .remove(scope)
    try await self.log.write([command.fact], in: term)
  }

  /// Throws if a commit would exceed a limit on space, so that it need not be written to the log first.
  ///
  /// The limits are checked again when the commit is applied. Meanwhile, other commits can use the remaining space.
  func checkQuotas(for commit: Commit) async throws(SectorError) {
    guard self.log.store.hasQuotas else { return }
    var all: [(inode: UInt64, new: CountedInode?)] = []
    all.reserveCapacity(commit.records.count + commit.removals.count)
    for record in commit.records { all.append((record.fileID.inode.rawValue, CountedInode(record))) }
    for file in commit.removals { all.append((file.inode.rawValue, nil)) }
    let (store, changes) = (self.log.store, all)
    if store.canCheckQuotasWithoutDisk(changes) { return try self.log.translating(store.checkQuotas(changes)) }
    try await self.log.readFromDisk { store throws(StoreError) in try store.checkQuotas(changes) }
  }

  // MARK: Counting

  /// Counts the inodes that existed before a limit was set, while this member leads, until the task is cancelled.
  package func runQuotaCounting(_ jobs: JobMonitor) async {
    let worker: Worker = Worker("counting files for quotas", every: .seconds(8), startsAtOnce: true) {
      self.mustCountForQuotas
    }
    await worker.run(reportingTo: jobs) { round in
      guard self.mustCountForQuotas else { return }
      try await self.countNextInodesForQuotas()
      // Let other changes pass between two steps.
      try await Task.sleep(for: Self.countingPause)
      round.interval = .zero
    }
  }

  private static let countingPause = Duration.milliseconds(2)
  private static let countCommandsInFlightMax: Int = 128

  private var mustCountForQuotas: Bool { self.log.isLeading && self.log.store.hasUncountedQuotas }

  /// Counts the next existing inodes for limits that have not counted all of them yet.
  package func countNextInodesForQuotas() async throws(SectorError) {
    let term = try await self.log.requireLeadingTerm()
    let quotas = try self.log.translating(self.log.store.quotas())
    guard let first = quotas.filter({ !$0.isCounted }).map(\.countedThrough).min() else { return }
    let step: UInt64 = QuotaCommand.inodesPerCountCommandMax
    // A restore skips many numbers. Commands for unused numbers cost little, so they need not wait for each other.
    let end: UInt64 = try await self.log.readFromDisk { store throws(StoreError) -> UInt64 in
      var end: UInt64 = first + step
      for _ in 1..<Self.countCommandsInFlightMax {
        guard try store.inodes(.numbered(end - step + 1...end)).isEmpty else { break }
        end += step
      }
      return end
    }
    var pending: PendingChange?
    for after in stride(from: first, to: end, by: Int(step)) {
      // Hold the lock, so that no inode with a higher number can enter the log before this entry.
      let (proposed, isLast) = try self.log.inOrder { leader throws(SectorError) -> (PendingChange, Bool) in
        guard leader.term == term else { throw .leadershipLost }
        let isLast: Bool = after + step >= leader.nextInode
        let command = QuotaCommand.count(after: after, through: after + step, isLast: isLast)
        return (try self.log.propose(Change(facts: [command.fact]), in: term), isLast)
      }
      pending = proposed
      if isLast { break }
    }
    if let pending { try await self.log.waitUntilDurable(pending) }
  }

  /// The limits that a process of another cluster takes over: all of them in a drain; that of its directory and those
  /// of owners in a delegation.
  ///
  /// - Throws: `permissionDenied` for a process that can do neither.
  package func quotaSettings(for process: VerifiedCredential) async throws(SectorError) -> [QuotaSetting] {
    let isAbove: Bool = self.roles.isAncestorFilesystemService(process)
    let directory: FileID? = self.roles.sectorHostDirectory(of: process)
    guard isAbove || directory?.generation == self.log.generation else { throw .permissionDenied }
    let own: QuotaScope? = directory.map { .directory($0.inode.rawValue) }
    return try await self.all().filter { isAbove || $0.isForOwner || $0.scope == own }.compactMap { quota in
      (try? TreePath(parsing: quota.path)).map { QuotaSetting(quota.scope, path: $0, limit: quota.limit) }
    }
  }

  /// Gives a new cluster the limits of its parent. They apply on return. This member must be the only one.
  package func inheritQuotas(_ settings: [QuotaSetting]) async throws {
    for setting in settings {
      if case .owner = setting.scope {
        try await self.setQuota(ofOwner: setting.path, limit: setting.limit)
      } else {
        try await self.setQuota(below: self.log.home.directory, path: self.log.home.path, limit: setting.limit)
      }
    }
    while self.log.store.hasUncountedQuotas { try await self.countNextInodesForQuotas() }
  }
}

extension InodeRecord {
  /// The bytes with which the inode counts towards limits on space.
  package var countedByteCount: UInt64 { CountedInode(self).usage.byteCount }
  /// The directories whose limits count the inode. An unfinished upload counts in the directory that it is meant for.
  package var countingDirectories: [FileID] { CommitPolicy.parentDirectories(of: self) }
}

extension CountedInode {
  /// The inode of a record that is not stored yet.
  init(_ record: InodeRecord) {
    let (content, attributes) = (record.content.part, record.attributes.part)
    let type: RecordUsage.InodeType =
      switch attributes.type {
      case .file: .file
      case .directory: .directory
      case .symbolicLink, .credential, .superblock: .other
      }
    let parents = CommitPolicy.parentDirectories(of: record).filter { $0.generation == record.fileID.generation }
    self.init(
      inode: record.fileID.inode.rawValue, parents: parents.map(\.inode.rawValue),
      usage: RecordUsage(
        type: type, storedSectorCount: content.sectorCount - min(content.knownHoleSectorCount, content.sectorCount),
        sectorSize: UInt64(content.sectorSize), owner: attributes.rules.owner.bytes))
  }
}

/// A limit on space without the space in use, as one cluster hands it to another.
package struct QuotaSetting: Hashable, Sendable {
  package var scope: QuotaScope
  /// The path of the owner, or the path that the directory had when the limit was set.
  package let path: TreePath
  /// In bytes.
  package let limit: UInt64

  package init(_ scope: QuotaScope, path: TreePath, limit: UInt64) {
    self.scope = scope
    self.path = path
    self.limit = limit
  }
}
