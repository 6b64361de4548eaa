// SPDX-License-Identifier: Apache-2.0

internal import Raft

/// Decides which voter takes over when a leader should not lead any more. ``LeadershipHandover`` acts on it.
///
/// A transfer blocks writes, so the policy backs off from a voter after a *setback*: a transfer to the voter has
/// failed, or the voter has given leadership back, as one with a damaged or full disk does.
struct LeadershipPolicy {
  /// Why a leader hands over. The value completes the line in the log.
  enum Reason: String {
    /// Tasks, leases and the expiry of the trash run only on a leader with keys.
    case noKeys = "this node has no keys"
    /// A member that was away while the leader joined can learn of that leader only from the log of another one.
    case refused = "a member refuses this leader"
    case unreadableData = "this node cannot read its data for a snapshot"
    case needsNewStore = "this node needs a new store"
    case removed = "this node was removed"
    case stopping = "this node stops"

    /// Whether the leader is about to leave, so that any successor is better than none.
    var isUrgent: Bool { [.needsNewStore, .removed, .stopping].contains(self) }
  }

  struct Voter {
    let id: MemberID
    var hasKeys: Bool
    var isCaughtUp: Bool
    /// Whether its credential was removed, or is about to be.
    var isLeaving: Bool
  }

  private struct Setback {
    let pause: Duration
    let end: ContinuousClock.Instant
  }

  private static let firstPause: Duration = .seconds(2)
  private static let pauseMax: Duration = .seconds(3_600)
  /// A member that has just started may refuse the leader because it is still applying its log.
  private static let refusalsMin: Int = 5

  private var setbacks: [MemberID: Setback] = [:]
  private var runs: [MemberID: UInt64] = [:]
  private var refusalCounts: [MemberID: Int] = [:]
  private var leadingTerm: Term?
  /// The voter that has taken over from this member, until this member leads again.
  private var successor: MemberID?

  /// The voters that may take over, the best one first. Voters that are equally good keep their order.
  func successors(because reason: Reason, among voters: [Voter]) -> [MemberID] {
    func rank(_ voter: Voter) -> (Int, Int, Int, Duration) {
      (
        voter.isLeaving ? 1 : 0, voter.isCaughtUp ? 0 : 1, voter.hasKeys ? 0 : 1,
        self.setbacks[voter.id]?.pause ?? .zero
      )
    }
    return voters.filter { reason.isUrgent || !$0.isLeaving }
      .filter { reason != .noKeys || ($0.hasKeys && $0.isCaughtUp) }
      .sorted { rank($0) < rank($1) }.map(\.id)
  }

  /// The voters that a follower proposes to a removed leader, in order. The follower cannot tell which other voters are
  /// running, so it proposes itself last.
  func proposals(by own: Voter, among others: [Voter]) -> [MemberID] {
    own.hasKeys ? [own.id] : self.successors(because: .noKeys, among: others).prefix(1) + [own.id]
  }

  /// Whether the pause after a voter's last setback is over. An urgent handover does not ask.
  ///
  /// - Parameter run: the present run of the voter's process. A restart may have repaired it, and so ends the pause.
  mutating func mayTransfer(to voter: MemberID, run: UInt64, at now: ContinuousClock.Instant) -> Bool {
    if let former = self.runs.updateValue(run, forKey: voter), former != run { self.setbacks[voter] = nil }
    return self.setbacks[voter].map { now >= $0.end } ?? true
  }

  /// Notes a member's answer to the leader, and returns whether the member has refused it often enough in a row.
  mutating func isRefusalLasting(by member: MemberID, isRefused: Bool) -> Bool {
    let count: Int = isRefused ? self.refusalCounts[member, default: 0] + 1 : 0
    self.refusalCounts[member] = count % Self.refusalsMin
    return count == Self.refusalsMin
  }

  mutating func noteTransfer(to voter: MemberID, hasSucceeded: Bool, at now: ContinuousClock.Instant) {
    if hasSucceeded { self.successor = voter } else { self.backOff(from: voter, at: now) }
  }

  /// Notes that this member leads. Only the first call in each term counts.
  ///
  /// - Parameter resigned: the member that has handed over by itself; nil after an election or an operator's transfer.
  mutating func noteLeading(in term: Term, after resigned: MemberID?, at now: ContinuousClock.Instant) {
    guard term != self.leadingTerm else { return }
    if let resigned {
      // Leadership may return through other voters, if they all have the same problem.
      for voter in Set([resigned, self.successor ?? resigned]) { self.backOff(from: voter, at: now) }
    } else if let successor = self.successor {
      self.setbacks[successor] = nil
    }
    (self.leadingTerm, self.successor, self.refusalCounts) = (term, nil, [:])
  }

  private mutating func backOff(from voter: MemberID, at now: ContinuousClock.Instant) {
    self.setbacks = self.setbacks.filter { now < $0.value.end + Self.pauseMax }
    let pause: Duration = self.setbacks[voter].map { min($0.pause * 4, Self.pauseMax) } ?? Self.firstPause
    self.setbacks[voter] = Setback(pause: pause, end: now + pause)
  }
}
