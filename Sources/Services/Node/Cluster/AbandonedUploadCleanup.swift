// SPDX-License-Identifier: Apache-2.0

internal import Logging
internal import Sectors
internal import ServiceLifecycle
internal import Transport

/// Removes uploads that stay unchanged for an hour, while this process leads its cluster. `MarkedInodeCleanup` finds
/// them sooner, but needs a filesystem service.
struct AbandonedUploadCleanup: ServiceLifecycle.Service {
  let cluster: SectorCluster
  let logger: Logger

  /// An upload is removed by scan number `AbandonedUploadScan.unchangedScansMin`.
  private static let interval = Duration.seconds(600)

  func run() async throws {
    await cancelWhenGracefulShutdown {
      var scan = AbandonedUploadScan()
      while (try? await ProcessWideTimer.next(every: Self.interval)) != nil {
        // After a failure, the next round or the next leader continues.
        guard self.cluster.isLeading,
          let count = try? await NamelessFileCleanup(self.cluster).removeAbandonedUploads(&scan), count > 0
        else { continue }
        self.logger.info("removed unfinished files", metadata: ["count": "\(count)"])
      }
    }
  }
}
