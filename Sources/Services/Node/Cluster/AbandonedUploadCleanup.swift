// SPDX-License-Identifier: Apache-2.0

internal import Logging
internal import Sectors
internal import Support

/// Removes uploads that stay unchanged for an hour, while this process leads its cluster. `MarkedInodeCleanup` finds
/// them sooner, but needs a filesystem service.
struct AbandonedUploadCleanup: Sendable {
  let cluster: SectorCluster
  let jobs: JobMonitor
  let logger: Logger

  /// An upload is removed by scan number `AbandonedUploadScan.unchangedScansMin`.
  private static let interval: Duration = .seconds(600)

  func run() async {
    var scan: AbandonedUploadScan = AbandonedUploadScan()
    await Worker("removing abandoned uploads", every: Self.interval).run(reportingTo: self.jobs) { _ in
      guard self.cluster.isLeading else { return }
      let count = try await NamelessFileCleanup(self.cluster).removeAbandonedUploads(&scan)
      if count > 0 { self.logger.info("removed unfinished files", metadata: ["count": "\(count)"]) }
    } applies: { [weak cluster = self.cluster] in
      cluster?.isLeading ?? false
    }
  }
}
