// SPDX-License-Identifier: Apache-2.0

internal import Logging
internal import Sectors
internal import Support

/// Removes uploads that stay unchanged for an hour, while this process leads its cluster. `MarkedInodeCleanup` finds
/// them sooner, but needs a filesystem service.
struct AbandonedUploadCleanup: PeriodicService {
  let cluster: SectorCluster
  let jobs: JobMonitor
  let logger: Logger
  var scan: AbandonedUploadScan = AbandonedUploadScan()

  /// An upload is removed by scan number `AbandonedUploadScan.unchangedScansMin`.
  static let interval: Duration = .seconds(600)

  mutating func runRound(_ round: Int) async {
    await self.jobs.attempt("removing abandoned uploads") {
      guard self.cluster.isLeading else { return }
      let count = try await NamelessFileCleanup(self.cluster).removeAbandonedUploads(&self.scan)
      if count > 0 { self.logger.info("removed unfinished files", metadata: ["count": "\(count)"]) }
    } logFailure: {
      self.logger.info("unfinished files cannot be removed yet", metadata: ["error": "\($0)"])
    } applies: { [weak cluster = self.cluster] in
      cluster?.isLeading ?? false
    }
  }
}
