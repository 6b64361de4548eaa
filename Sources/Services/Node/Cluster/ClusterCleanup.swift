// SPDX-License-Identifier: Apache-2.0

internal import Logging
internal import Replication
internal import SectorStore
internal import Sectors
internal import Support

/// Removes data that clients and other members have left behind. It needs no keys, so every member runs it.
struct ClusterCleanup: Sendable {
  let cluster: SectorCluster
  let location: StoreLocation
  let jobs: JobMonitor
  let logger: Logger

  /// An upload is removed by scan number `AbandonedUploadScan.unchangedScansMin`.
  private static let uploadScanInterval: Duration = .seconds(600)

  func run() async {
    await withDiscardingTaskGroup { group in
      group.addTask { await self.removeStaleLocks() }
      group.addTask { await self.removeAbandonedUploads() }
      group.addTask { await self.removeIncompleteSnapshot() }
    }
  }

  /// Removes the locks and leases of holders that no longer report, and files without a name that no client has open,
  /// while this member leads.
  private func removeStaleLocks() async {
    let worker: Worker = Worker("removing stale locks and files without a name", every: .seconds(1))
    await worker.run(reportingTo: self.jobs) { _ in
      // A failure of the first step must not hold up the others.
      var failure: (any Error)?
      do {
        while self.cluster.isLeading, !Task.isCancelled, try await self.cluster.locks.removeExpiredLocks() {}
      } catch { failure = error }
      self.cluster.leases.removeExpired()
      while self.cluster.isLeading, !Task.isCancelled,
        try await NamelessFileCleanup(self.cluster).removeUnlinkedFiles()
      {}
      if let failure { throw failure }
    }
  }

  /// Removes uploads that stay unchanged for an hour, while this member leads. `MarkedInodeCleanup` finds them sooner,
  /// but needs a filesystem service.
  private func removeAbandonedUploads() async {
    var scan: AbandonedUploadScan = AbandonedUploadScan()
    await Worker("removing abandoned uploads", every: Self.uploadScanInterval).run(reportingTo: self.jobs) { _ in
      guard self.cluster.isLeading else { return }
      let count = try await NamelessFileCleanup(self.cluster).removeAbandonedUploads(&scan)
      if count > 0 { self.logger.info("removed unfinished files", metadata: ["count": "\(count)"]) }
    } applies: { [weak cluster = self.cluster] in
      cluster?.isLeading ?? false
    }
  }

  /// Frees the space of an incomplete snapshot once the member has caught up without it, from another leader's log.
  private func removeIncompleteSnapshot() async {
    await Worker("removing an incomplete snapshot", every: .seconds(60)).run(reportingTo: self.jobs) { _ in
      guard self.location.hasIncomingData else { return }
      do throws(StoreError) { try await self.cluster.replica.catchUpForRead() } catch {
        throw SectorError(error, generation: self.cluster.generation)
      }
      try await WorkerThread.run { [location] in
        Result { try StoreFromDifferencesBuilder.discard(at: location.incomingStorePath, files: location.files) }
      }.get()
    }
  }
}
