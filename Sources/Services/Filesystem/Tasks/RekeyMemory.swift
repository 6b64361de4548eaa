// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
internal import Trust

/// The state that a rekey task keeps between its runs on one leader.
struct RekeyMemory: Sendable {
  /// After a restore: the holders that are not checked yet; nil until the store was searched.
  var unreviewed: [KeyHolder: FileID]?
  /// Whether this leader has stored the task, and has not walked yet. Otherwise the store may lack the facts
  /// about readcaps that were removed for the task.
  var maySkipWalk: Bool = false
  /// The last known heir of the withdrawn key. It counts while the cluster of its credential does not answer.
  var heir: AgreementPublicKey?
  /// Until when the task waits for sites to repair keys, in nanoseconds since 1970; nil until it has met such a key.
  var endOfKeyRepairs: Int64?
  /// The clusters that need not be asked again.
  var settled: Set<Generation> = []
  /// The first directory whose cluster has not answered the last survey.
  var silentSite: TreePath?
  /// The clusters that the last walk could not reach, if that was its only failure.
  var missed: Set<Generation> = []
  /// The problems that the work in the home has left; nil until that work is complete.
  var result: String?
  /// The problem about files that have kept their old keys in the last walk; empty if there were none.
  var oldKeysProblem: String = ""
  /// The clusters above that were told of the removal.
  var reportedTo: Set<Generation> = []
  /// Whether a cluster below has made the removal, and tells the clusters above itself.
  var wasReportedFromBelow: Bool = false

  /// Makes the next run examine everything again.
  mutating func forgetProgress() { (self.settled, self.missed, self.result) = ([], [], nil) }
}
