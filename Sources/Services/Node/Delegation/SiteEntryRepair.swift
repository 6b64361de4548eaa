// SPDX-License-Identifier: Apache-2.0

internal import Filesystem
internal import Logging
internal import Support

/// Brings back the names and keys at the top level of a site, after the site or its parent was restored.
struct SiteEntryRepair: PeriodicService {
  var scan: SiteEntryScan
  let jobs: JobMonitor
  let logger: Logger

  static let interval: Duration = .seconds(5)
  static let startsAtOnce: Bool = true

  mutating func runRound(_ round: Int) async {
    await self.jobs.attempt("checking the top level of sites") {
      let report: SiteEntryScan.Report = try await self.scan.run()
      if report.repairedCount > 0 {
        self.logger.notice("repaired names and keys after a restore", metadata: ["count": "\(report.repairedCount)"])
      }
      if let problem = report.problems.first { throw NodeError.restoreFailed(problem) }
    } logFailure: {
      self.logger.debug("the top level of a site was not checked or repaired", metadata: ["error": "\($0)"])
    }
  }
}
