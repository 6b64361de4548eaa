// SPDX-License-Identifier: Apache-2.0

internal import Filesystem
internal import Logging
internal import Sectors
internal import Support

/// Completes or undoes interrupted changes across two clusters. Removes abandoned uploads, and files without a name
/// that no process has open. Each member with a filesystem service does this, because the leader may have none.
/// Followers wait longer, so that the work is mostly done once; doing it twice is harmless.
struct MarkedInodeCleanup: Sendable {
  let cluster: SectorCluster
  let filesystem: FilesystemParts
  let jobs: JobMonitor
  let logger: Logger

  private static let interval: Duration = .seconds(5)
  /// The age in nanoseconds after which the leader treats a change across clusters as interrupted. A change takes
  /// longer only if its process was suspended. It then fails when the process resumes.
  private static let age: Int64 = 60_000_000_000
  /// The age after which a follower treats a change across clusters as interrupted, in nanoseconds.
  private static let cleanupAgeOnFollowers: Int64 = 90_000_000_000
  /// How many times longer than a change across clusters an upload may stay unchanged before it counts as abandoned.
  private static let uploadAgeFactor: Int64 = 60
  /// How long this process must see an inode unchanged. An upload in progress changes its inode every 15 seconds.
  private static let confirmationTime = Duration.seconds(45)
  /// The maximum number of inodes that each round checks without changing them.
  private static let unchangedInodesMax = 1_000
  /// The pause after an incomplete round, as a multiple of its duration. With tens of thousands of running uploads, a
  /// round takes some time, and rarely finds anything.
  private static let incompleteRoundPauseFactor = 500
  private static let pauseMax = Duration.seconds(300)

  func run() async {
    var scan: MarkedInodeScan = MarkedInodeScan(
      countMax: Self.unchangedInodesMax, confirmationTime: Self.confirmationTime)
    await Worker("cleaning up interrupted changes", every: Self.interval).run(reportingTo: self.jobs) { round in
      let begin = ContinuousClock.now
      defer {
        let pause: Duration = min((.now - begin) * Self.incompleteRoundPauseFactor, Self.pauseMax)
        if scan.isUnderWay { round.interval = max(pause, Self.interval) }
      }
      let age = self.cluster.isLeading ? Self.age : Self.cleanupAgeOnFollowers
      let done = try await self.filesystem.collector.cleanUpMarkedInodes(
        &scan, stepsOlderThan: age, uploadsOlderThan: Self.uploadAgeFactor * age)
      if done.settled > 0 { self.logger.info("settled unfinished names", metadata: ["count": "\(done.settled)"]) }
      if done.removed > 0 { self.logger.info("removed unfinished files", metadata: ["count": "\(done.removed)"]) }
    }
  }
}
