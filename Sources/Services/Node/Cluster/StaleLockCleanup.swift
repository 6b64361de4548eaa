// SPDX-License-Identifier: Apache-2.0

internal import Logging
internal import Sectors
internal import ServiceLifecycle
internal import Support

/// Removes the locks and leases of holders that no longer report, and files without a name that no client has open,
/// while this process leads its cluster.
struct StaleLockCleanup: ServiceLifecycle.Service {
  let cluster: SectorCluster
  let logger: Logger

  private static let interval = Duration.seconds(1)

  func run() async throws {
    await cancelWhenGracefulShutdown {
      await PeriodicJob.run(every: Self.interval) {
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
}
