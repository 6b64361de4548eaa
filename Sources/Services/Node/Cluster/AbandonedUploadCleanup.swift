// SPDX-License-Identifier: Apache-2.0

internal import Logging
internal import Sectors
internal import ServiceLifecycle
internal import Support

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
      await PeriodicJob.run(every: Self.interval) {
        guard self.cluster.isLeading else { return }
        let count = try await NamelessFileCleanup(self.cluster).removeAbandonedUploads(&scan)
        if count > 0 { self.logger.info("removed unfinished files", metadata: ["count": "\(count)"]) }
      } logFailure: {
        self.logger.info("unfinished files cannot be removed yet", metadata: ["error": "\($0)"])
      }
    }
  }
}
