// SPDX-License-Identifier: Apache-2.0

internal import Sectors
internal import Support

/// Removes the locks and leases of holders that no longer report, and files without a name that no client has open,
/// while this process leads its cluster.
struct StaleLockCleanup: Sendable {
  let cluster: SectorCluster
  let jobs: JobMonitor

  func run() async {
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
}
