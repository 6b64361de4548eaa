// SPDX-License-Identifier: Apache-2.0

internal import Filesystem
internal import Logging
internal import Support

/// Brings back the names and keys at the top level of a site, after the site or its parent was restored.
struct SiteEntryRepair: Sendable {
  let scan: SiteEntryScan
  let jobs: JobMonitor
  let logger: Logger

  func run() async {
    var scan: SiteEntryScan = self.scan
    let worker: Worker = Worker("checking the top level of sites", every: .seconds(5), startsAtOnce: true)
    await worker.run(reportingTo: self.jobs) { _ in
      let report: SiteEntryScan.Report = try await scan.run()
      if report.repairedCount > 0 {
        self.logger.notice("repaired names and keys after a restore", metadata: ["count": "\(report.repairedCount)"])
      }
      if let problem = report.problems.first { throw NodeError.restoreFailed(problem) }
    }
  }
}
