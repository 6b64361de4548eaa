// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import SectorStore

/// Deletes idle resumable uploads when a commit does not fit. The leader does this before it answers, so these uploads
/// go before any trash, whichever process writes.
struct IdleUploadEviction {
  let cluster: SectorCluster

  /// Nanoseconds without a piece after which an upload is idle even if its call has not ended. While data arrives, a
  /// piece is stored every 15 seconds.
  private static let idleAgeMin: Int64 = 30_000_000_000
  private static let examinedInodesMax: Int = 4_096

  /// Returns the indexes of the commits that were refused for lack of space, and may fit now.
  func makeRoom(for commits: [Commit], _ outcomes: [Result<CommitSuccess, SectorError>]) async -> [Int] {
    var retried: [Int] = []
    var hasFreedDisk: Bool?
    for case (let index, .failure(let error)) in outcomes.enumerated() {
      switch error {
      case .quotaExceeded(let quota):
        if (try? await self.makeRoom(for: commits[index], exceeding: quota)) == true { retried.append(index) }
      case .diskFull:
        if hasFreedDisk == nil { hasFreedDisk = try? await self.freeDisk(for: commits) }
        if hasFreedDisk == true { retried.append(index) }
      default: break
      }
    }
    return retried
  }

  private func makeRoom(for commit: Commit, exceeding exceeded: ExceededQuota) async throws(SectorError) -> Bool {
    let idle: [InodeRecord] = try await self.idleUploads(apartFrom: [commit])
    let quotas: ClusterQuotas = self.cluster.quotas
    var growth: [QuotaScope: Int64] = [:]
    if !idle.isEmpty { growth = try await quotas.quotaGrowth(storing: commit.records, removing: Set(commit.removals)) }
    growth[exceeded.scope] = Int64(clamping: exceeded.growth)
    var missing: [QuotaScope: Int128] = [:]
    for quota in try await quotas.all() where quota.isCounted {
      guard let added = growth[quota.scope], added > 0 else { continue }
      missing[quota.scope] = Int128(quota.used) + Int128(added) - Int128(quota.limit)
    }
    // Another commit has just made room.
    if missing.values.allSatisfy({ $0 <= 0 }) { return true }
    var chosen: [InodeRecord] = []
    for upload in idle where missing.values.contains(where: { $0 > 0 }) {
      let changes: [QuotaScope: Int64] = try await quotas.quotaGrowth(removing: upload.fileID)
      guard changes.contains(where: { $0.value < 0 && missing[$0.key, default: 0] > 0 }) else { continue }
      for (scope, change) in changes { missing[scope]? += Int128(change) }
      chosen.append(upload)
    }
    return try await self.remove(chosen)
  }

  /// Deletes all idle uploads, because each refusal by the disk can cause a change of leaders.
  private func freeDisk(for commits: [Commit]) async throws(SectorError) -> Bool {
    let used: UInt64 = self.cluster.status().usedBytes
    guard try await self.remove(self.idleUploads(apartFrom: commits)) else { return false }
    // The store frees a large file in the background.
    for _ in 0..<100 where self.cluster.status().usedBytes >= used { try? await Task.sleep(for: .milliseconds(20)) }
    return true
  }

  /// The idle uploads that the commits do not continue, oldest first.
  private func idleUploads(apartFrom commits: [Commit]) async throws(SectorError) -> [InodeRecord] {
    let continued: Set<FileID> = Set(commits.flatMap { $0.records.map(\.fileID) })
    var idle: [(record: InodeRecord, since: Int64)] = []
    for file in try await self.cluster.openFiles.markedInodesNotOpen().prefix(Self.examinedInodesMax) {
      guard !continued.contains(file), let record = try? await self.cluster.possiblyStaleRecord(file),
        let mark = record.resumableUploadMark
      else { continue }
      let since: Int64 = max(mark.since, record.content.part.modified.nanoseconds)
      if mark.isWaiting || since <= self.cluster.now() - Self.idleAgeMin { idle.append((record, since)) }
    }
    return idle.sorted { $0.since < $1.since }.map(\.record)
  }

  /// Returns false if there are no uploads. Another commit may be removing the same ones, which helps just as well.
  private func remove(_ uploads: [InodeRecord]) async throws(SectorError) -> Bool {
    for start in stride(from: 0, to: uploads.count, by: SectorCluster.namelessFilesPerBatchMax) {
      let batch: ArraySlice<InodeRecord> = uploads[start...].prefix(SectorCluster.namelessFilesPerBatchMax)
      let term: UInt64 = try await self.cluster.requireLeadingTerm()
      _ = await self.cluster.removeNamelessFiles(batch.map { ($0.fileID, $0.version) }, in: term)
    }
    return !uploads.isEmpty
  }
}
