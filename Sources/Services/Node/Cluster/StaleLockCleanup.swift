// SPDX-License-Identifier: Apache-2.0

internal import Logging
internal import Sectors
internal import Support

/// Removes the locks and leases of holders that no longer report, and files without a name that no client has open,
/// while this process leads its cluster.
struct StaleLockCleanup: PeriodicService {
  let cluster: SectorCluster
  let jobs: JobMonitor
  let logger: Logger

  static let interval: Duration = .seconds(1)

  func runRound(_ round: Int) async {
    await self.jobs.attempt("removing stale locks and files without a name") {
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
    } logFailure: {
      self.logger.info("stale locks or files without a name cannot be removed yet", metadata: ["error": "\($0)"])
    }
  }
}
