// SPDX-License-Identifier: Apache-2.0

import CSimulatedSystem

/// The findings and counts of one world.
package struct WorldResult: Sendable {
  package let seed: UInt64
  package let operationCount: Int
  package let faultCount: Int
  /// The reads of programs that poll in mounts. They do not count as operations.
  package let pollCount: Int
  /// The polls that the kernel or the mount has answered from its cache.
  package let cachedPollCount: Int
  /// At least so many segments of the members' logs were recycled.
  package let recycledSegmentCount: Int
  /// The snapshots for members that were too far behind for the leader's log.
  package let snapshotCount: Int
  /// Whether a member with a store has caught up by differences.
  package let hasCaughtUpByDifferences: Bool
  package var hasLostPowerInCatchUp: Bool = false
  /// Whether the stores of all members could be compared at the end, and were equal.
  package var hasEqualStores: Bool = false
  /// The completed uploads of many pieces.
  package let longUploadCount: Int
  package let duration: Duration
  /// Two runs of a seed have the same hash.
  package let hash: UInt64
  /// Each violated expectation, with the history of the objects involved.
  package let failures: [String]
  /// All events.
  package let events: [String]

  /// The last events that a failure shows.
  private static let shownEventsMax = 60

  init(seed: UInt64, _ transcript: Transcript, duration: Duration, truncation: TruncationMeter.Counts = .init()) {
    self.seed = seed
    self.operationCount = transcript.operationCount
    self.faultCount = transcript.faultCount
    (self.pollCount, self.cachedPollCount) = transcript.pollCounts
    (self.recycledSegmentCount, self.snapshotCount) = (truncation.recycledSegments, truncation.snapshots)
    self.hasCaughtUpByDifferences = truncation.snapshots > 0
    self.longUploadCount = transcript.longUploadCount
    self.duration = duration
    self.hash = simulated_hash()
    self.failures = transcript.violations.map { violation in
      let lines = transcript.lines(about: violation.subject, until: violation.time)
      let name = violation.subject.map { " about \($0)" } ?? ""
      return "\(violation.description)\nThe last events\(name) until then:\n"
        + lines.suffix(Self.shownEventsMax).map { "  \($0)" }.joined(separator: "\n")
    }
    self.events = transcript.lines(about: nil)
  }
}
