// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import SectorStore
internal import Sectors
internal import Trust

/// Checks that the contents of a delegated directory fit within the limits of the cluster that takes them back.
struct DrainSpaceCheck: Sendable {
  let filesystem: Filesystem
  let member: SectorCluster
  /// The directory that is being taken back.
  let directory: InodeState
  /// The generation that serves the directory.
  let generation: Generation

  /// The most records to read at the same time.
  private static let concurrentReadsMax: Int = 64

  /// Adds up the originals before anything is copied. Copies that cannot be completed would take space from users.
  ///
  /// - Parameter shouldContinue: called between reads. If it returns false, the remaining files are not checked.
  /// - Returns: whether the copies will count towards the limit of a directory.
  /// - Throws: `quotaExceeded`.
  @discardableResult
  func requireOriginalsFit(
    while shouldContinue: () async throws(FilesystemError) -> Bool
  ) async throws(FilesystemError) -> Bool {
    let quotas: [Quota] = try await self.affectedQuotas()
    if quotas.isEmpty { return false }
    // The staging directory takes one sector.
    var total = UInt64(self.member.sectorSize)
    var byOwner: [[UInt8]: UInt64] = [:]
    // Directories, and files with several names.
    var counted: Set<FileID> = []
    var directories: [InodeState] = [self.directory]
    while let next = directories.popLast(), try await shouldContinue() {
      try await WalkStep.begin()
      var entries = (try await self.filesystem.newestEntries(in: next) ?? []).filter {
        $0.fileID.generation == self.generation
      }[...]
      while !entries.isEmpty, try await shouldContinue() {
        try await WalkStep.begin()
        for (entry, record) in try await self.records(of: entries.prefix(Self.concurrentReadsMax)) {
          if entry.type == .directory || record.links.part.count > 1, !counted.insert(entry.fileID).inserted {
            continue
          }
          let byteCount: UInt64 = min(record.countedByteCount, .max - total)
          total += byteCount
          byOwner[record.attributes.part.rules.owner.bytes, default: 0] += byteCount
          if entry.type == .directory, entry.key != nil {
            directories.append(try await self.filesystem.state(of: entry))
          }
        }
        entries = entries.dropFirst(Self.concurrentReadsMax)
        for quota in quotas {
          let growth: UInt64 = quota.isForOwner ? byOwner[quota.path, default: 0] : total
          if growth > quota.limit - min(quota.used, quota.limit) { throw Self.refusal(by: quota, growth: growth) }
        }
      }
    }
    return !byOwner.isEmpty && quotas.contains { !$0.isForOwner && $0.scope != .store }
  }

  /// Requires that the complete copies exceed no limit. A limit may have been set or lowered since they were made.
  ///
  /// - Parameter owners: the owners of the copies.
  /// - Throws: `quotaExceeded`; `contended` while a limit is being counted.
  func requireCopiesFit(of owners: Set<TreePath>) async throws(FilesystemError) {
    let paths: Set<[UInt8]> = Set(owners.map(\.bytes))
    for quota in try await self.affectedQuotas() where !quota.isForOwner || paths.contains(quota.path) {
      if quota.used > quota.limit { throw Self.refusal(by: quota, growth: quota.used - quota.limit) }
      guard quota.isCounted else { throw .contended }
    }
  }

  /// Counts existing files until all limits of the cluster apply.
  func finishCounting(_ progress: TaskProgress) async throws(FilesystemError) {
    while self.member.store.hasUncountedQuotas {
      progress.set(step: "counting files for limits")
      try await progress.throttle(bytes: 0)
      do { try await self.member.quotas.countNextInodesForQuotas() } catch { throw self.member.failure(error) }
    }
  }

  /// The limits of owners, and the limits that cover the directory.
  private func affectedQuotas() async throws(FilesystemError) -> [Quota] {
    do throws(SectorError) {
      let ofOwners: [Quota] = try await self.member.quotas.all().filter(\.isForOwner)
      return try await self.member.quotas.possiblyStaleQuotas(covering: self.directory.fileID, owner: nil) + ofOwners
    } catch {
      throw self.member.failure(error)
    }
  }

  /// Reads records concurrently. Leaves out files that were removed.
  private func records(of entries: ArraySlice<DirectoryEntry>) async throws(FilesystemError) -> [(
    DirectoryEntry, InodeRecord
  )] {
    typealias Read = Result<(DirectoryEntry, InodeRecord)?, FilesystemError>
    let reads: [Read] = await withTaskGroup(of: Read.self) { group in
      for entry in entries {
        group.addTask {
          do throws(FilesystemError) {
            return .success(try await self.filesystem.newestRecord(entry.fileID).map { (entry, $0) })
          } catch {
            return .failure(error)
          }
        }
      }
      return await group.reduce(into: []) { $0.append($1) }
    }
    return try reads.map { read throws(FilesystemError) in try read.get() }.compactMap { $0 }
  }

  private static func refusal(by quota: Quota, growth: UInt64) -> FilesystemError {
    let exceeded = ExceededQuota(
      path: String(decoding: quota.path, as: UTF8.self), directory: nil, isForOwner: quota.isForOwner,
      limit: quota.limit, growth: growth)
    return .sector(.quotaExceeded(exceeded))
  }
}
