// SPDX-License-Identifier: Apache-2.0

// Commitment: dissertation, 3.5 and 3.6.2.
extension Replica {
  /// Commits the entries that a majority has, if the last of them is from the present term.
  mutating func advanceCommit(into effects: inout [Effect]) {
    guard self.role == .leader else { return }
    guard let index = self.quorumIndex, index > self.commit else { return }
    // 3.6.2, figure 3.7: an entry of an earlier term commits only together with one of the present term.
    guard self.log.term(at: index) == self.term else { return }
    self.advanceCommit(to: index)
    self.continueMembershipChange(into: &effects)
  }

  mutating func advanceCommit(to index: LogIndex) {
    guard index > self.commit else { return }
    if self.role == .leader {
      var committed = self.commit.next
      while committed <= index {
        self.uncommittedBytes -= self.log.byteCount(at: committed)
        committed = committed.next
      }
    }
    self.commit = index
  }

  /// The last entry that is durable on a majority. This member counts like any other (10.2.1). So entries may be
  /// committed that it has only in memory.
  private var quorumIndex: LogIndex? {
    let own = self.writeTracker.persisted
    let match = { (member: MemberID) -> LogIndex in
      member == self.id ? own : self.peer(member)?.match ?? .zero
    }
    return self.membership.valueReachedByQuorum(match)
  }

  /// Lets the driver apply entries that are committed and durable on this member. Later ones must wait, even if a
  /// majority has them: so after a crash, the state machine is never ahead of the log.
  mutating func requestApplyOfDurableCommits(into effects: inout [Effect]) {
    let index = min(self.commit, self.writeTracker.persisted)
    guard index > self.applyRequestedThrough else { return }
    self.applyRequestedThrough = index
    effects.append(.apply(through: index))
  }
}
