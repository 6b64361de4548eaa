// SPDX-License-Identifier: Apache-2.0

import Linearizability
import Raft

/// One simulated process: a replica, its driver's state, its clock and its disk. Only the disk survives a crash.
struct Node {
  struct Clock {
    var perThousand: UInt64 = 1000  // Local milliseconds in a real second.
    var offset: UInt64 = 0
    func local(_ time: UInt64) -> Instant { Instant(nanoseconds: self.offset + time / 1000 * self.perThousand) }
    /// Global time at which this clock shows `instant`, rounded up.
    func global(_ instant: Instant) -> UInt64 {
      guard instant.nanoseconds > self.offset else { return 0 }
      return (instant.nanoseconds - self.offset) / self.perThousand * 1000 + 2000
    }
  }

  let id: MemberID
  var disk: Disk
  var clock = Clock()
  /// Incremented at each start. Actions scheduled for an earlier life are dropped.
  var life = 0
  var replica: Replica?
  var machine = StateMachine()
  var commands: [LogPosition: Command] = [:]
  var isPaused = false
  /// Actions that arrived while the process was paused.
  var backlog: [(inout World) -> Void] = []
  var effects: [Effect] = []
  var flushIsDue = false
  var scheduledWake: UInt64 = .max

  var diskIsBusy = false
  var diskIsStalled = false
  var diskIsSlow = false
  /// Whether the disk has no space at all, not even for the log.
  var diskIsFull = false
  /// Whether the disk has space only for the log and for commands that need none.
  var diskIsAlmostFull = false
  /// Until this time, the member accepts no entries, because one did not fit on its disk.
  var refusesEntriesUntil: UInt64 = 0
  /// Until this time, the member does not hand over again because its disk is almost full.
  var keepsLeadingUntil: UInt64 = 0
  /// The index up to which entries may be applied, when applying takes time.
  var applyTarget: LogIndex = .zero

  // Pending client operations. The values identify them in the history.
  var proposals: [ProposalID: OperationID] = [:]
  var waiting: [LogPosition: OperationID] = [:]
  var reads: [ReadID: OperationID] = [:]
  var readyReads: [(index: LogIndex, operation: OperationID)] = []

  // State for the checks.
  var checkedCommit: LogIndex = .zero
  var lastTerm: Term = .zero
  var spokenTerm: Term = .zero
  /// The pre-vote request that is being answered.
  var preVoteRequest: (term: Term, last: LogPosition)?

  init(_ id: MemberID, _ initial: PersistentState) {
    self.id = id
    self.disk = Disk(initial)
  }
}
