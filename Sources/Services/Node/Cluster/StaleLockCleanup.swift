// SPDX-License-Identifier: Apache-2.0

internal import Sectors
internal import ServiceLifecycle
internal import Transport

/// Removes the locks and leases of holders that no longer report, and files without a name that no client has open,
/// while this process leads its cluster.
struct StaleLockCleanup: ServiceLifecycle.Service {
  let cluster: SectorCluster

  private static let interval = Duration.seconds(1)

  func run() async throws {
    await cancelWhenGracefulShutdown {
      while (try? await ProcessWideTimer.next(every: Self.interval)) != nil {
        // After a failure, the next round or the next leader continues.
        while self.cluster.isLeading, !Task.isCancelled, (try? await self.cluster.locks.removeExpiredLocks()) ?? false {
        }
        self.cluster.leases.removeExpired()
        while self.cluster.isLeading, !Task.isCancelled,
          (try? await NamelessFileCleanup(self.cluster).removeUnlinkedFiles()) ?? false
        {}
      }
    }
  }
}
