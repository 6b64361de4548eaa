// SPDX-License-Identifier: Apache-2.0

// Writes in parallel with replication: dissertation, 10.2.1. Also handles disks that do not accept writes.
extension Replica {
  mutating func flushWrite(into effects: inout [Effect]) {
    if let write = self.writeTracker.nextWrite(self.log, self.hardState, at: self.now) {
      effects.append(.persist(write))
    }
  }

  mutating func persisted(_ id: WriteID, into effects: inout [Effect]) {
    guard self.writeTracker.completed(id) else { return }
    if !self.sendsAwaitingWrite.isEmpty {
      for waiting in self.sendsAwaitingWrite where waiting.awaitedWrite <= id && waiting.message.term == self.term {
        effects.append(.send(waiting.message, to: waiting.recipient))
      }
      self.sendsAwaitingWrite.removeAll { $0.awaitedWrite <= id }
    }
    self.countVotes(into: &effects)
    self.advanceCommit(into: &effects)
  }

  /// Whether the disk does not answer, because the driver says so or a write takes too long.
  var isStorageStalled: Bool { self.driverReportsStorageStall || self.storageStallDeadline <= self.now }

  /// When the oldest unfinished write will have taken too long. Writes to a full disk may wait: its data can still be
  /// read.
  var storageStallDeadline: Instant {
    guard self.isWritable, let waitingSince = self.writeTracker.oldestPendingWriteTime else { return .never }
    let isOnlyVoter: Bool = self.membership.voters.count == 1 && self.role == .leader && !self.membership.isJoint
    return max(waitingSince, self.writableSince).advanced(by: self.timing.storageStallLimit)
      .advanced(by: self.writeTracker.transferAllowance).advanced(by: isOnlyVoter ? Self.onlyVoterAllowance : 0)
  }

  /// Further nanoseconds for a leader without a successor. Stepping down would fail its calls, and add writes.
  private static var onlyVoterAllowance: UInt64 { 10_000_000_000 }

  mutating func setStorageStalled(_ isStalled: Bool, into effects: inout [Effect]) {
    self.driverReportsStorageStall = isStalled
    // A leader that cannot store anything must not remain leader just by sending heartbeats.
    if self.role == .leader, self.isStorageStalled { self.stepDown(into: &effects) }
  }

  mutating func setWritable(_ isWritable: Bool, into effects: inout [Effect]) {
    if isWritable, !self.isWritable { self.writableSince = self.now }
    self.isWritable = isWritable
    if !isWritable, self.role == .candidate || self.role == .preCandidate {
      self.becomeFollower(in: self.term, leader: nil, into: &effects)
    }
    if isWritable {
      self.continueMembershipChange(into: &effects)
    } else {
      self.beginTransferIfSuccessorExists(into: &effects)
    }
  }
}
