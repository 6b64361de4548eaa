// SPDX-License-Identifier: Apache-2.0

internal import Filesystem
internal import Logging
internal import Support
internal import Trust

/// The periodic jobs of every node with a filesystem service, also of a gateway.
struct FilesystemUpkeep: Sendable {
  let filesystem: FilesystemParts
  let jobs: JobMonitor
  let logger: Logger

  func run() async {
    async let _ = self.repairSiteEntries()
    await self.keepTrash()
  }

  /// Brings back the names and keys at the top level of a site, after the site or its parent was restored.
  private func repairSiteEntries() async {
    var scan: SiteEntryScan = SiteEntryScan(self.filesystem.core)
    let worker: Worker = Worker("checking the top level of sites", every: .seconds(5), startsAtOnce: true)
    await worker.run(reportingTo: self.jobs) { _ in
      let report: SiteEntryScan.Report = try await scan.run()
      if report.repairedCount > 0 {
        self.logger.notice("repaired names and keys after a restore", metadata: ["count": "\(report.repairedCount)"])
      }
      if let problem = report.problems.first { throw NodeError.restoreFailed(problem) }
    }
  }

  /// Counts the files in the cluster's trash, and removes those whose time is over, while this node leads. Every node
  /// logs its early deletions here.
  private func keepTrash() async {
    await self.filesystem.trashKeeper.run(self.jobs) { count in
      self.logger.info("deleted expired files from the trash", metadata: ["count": "\(count)"])
    } reportEarly: { deletion in
      var metadata: Logger.Metadata = ["count": "\(deletion.itemCount)"]
      metadata["reason"] = .string(deletion.limit.map { "the limit for \($0) is reached" } ?? "the disk is full")
      if let refusal = deletion.refusal { metadata["reason"] = "the previous content was not kept: \(refusal)" }
      metadata["writer"] = deletion.writer.map { .string($0.description) }
      self.logger.notice("deleted files from the trash early to make room", metadata: metadata)
    }
  }
}
