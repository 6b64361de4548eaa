// SPDX-License-Identifier: Apache-2.0

internal import Logging
internal import Raft
internal import Replication
internal import Sectors
internal import Support
internal import Trust

/// Hands this member's leadership to the voter that the ``LeadershipPolicy`` chooses.
final class LeadershipHandover: Sendable {
  private let cluster: SectorCluster
  private let connections: MemberConnections
  private let inbox: MemberInbox
  private let ownRun: ProcessRun
  private let logger: Logger
  private let policy: Mutex<LeadershipPolicy> = Mutex(LeadershipPolicy())

  /// How often a storage-only leader that could not hand over looks for a successor again.
  private static let retryInterval: Duration = .milliseconds(500)
  private static let newLeaderTimeout: Duration = .seconds(1)

  init(cluster: SectorCluster, connections: MemberConnections, inbox: MemberInbox, run: ProcessRun, logger: Logger) {
    self.cluster = cluster
    self.connections = connections
    self.inbox = inbox
    self.ownRun = run
    self.logger = logger
  }

  /// Keeps leadership at nodes with keys, until the task is cancelled. A storage-only node must still campaign, since
  /// it may have the longest log. So it hands over after the election.
  func run() async {
    await Worker("keeping leadership at a node with keys", every: .seconds(8), startsAtOnce: true).run { round in
      let (seen, keyless): (Revision, Set<MemberID>) = (self.revision, self.cluster.members.lastResortLeaders)
      self.cluster.replica.setLastResortLeaders(keyless)
      round.wakesEarly = { self.revision != seen }
      guard self.noteLeading(), keyless.contains(self.cluster.replica.member) else { return }
      await self.handOver(because: .noKeys)
      round.interval = Self.retryInterval
    }
  }

  private struct Revision: Equatable {
    let leader: MemberID?
    let term: Term
    let voterCount: Int
  }

  /// Changes with the events that need a quick reaction. A changed credential can wait for the next regular check.
  private var revision: Revision {
    let state: ReplicaDriver.StateRevision = self.cluster.replica.stateRevision
    return Revision(leader: state.leader, term: state.term, voterCount: self.cluster.members.voterCount)
  }

  /// Makes one attempt to let another member lead, if this one does. Returns when the attempt has ended.
  func handOver(because reason: LeadershipPolicy.Reason) async {
    let replica: ReplicaDriver = self.cluster.replica
    // A storage-only successor would hand leadership back at once.
    if reason == .stopping { replica.declineTransfers() }
    guard self.noteLeading(), let voter = await self.chooseSuccessor(because: reason), self.cluster.isLeading else {
      return
    }
    let name: String = self.cluster.members.path(of: voter)?.description ?? "\(voter.rawValue)"
    self.logger.info("handing leadership over, because \(reason.rawValue)", metadata: ["to": "\(name)"])
    let result: TransferResult = await replica.transferLeadership(to: voter)
    // A busy voter may still take over after the transfer has timed out.
    for _ in 0..<40 where result != .handedOver && self.cluster.isLeading {
      try? await Task.sleep(for: .milliseconds(10))
    }
    guard reason != .stopping, result != .impossible else { return }
    await replica.waitForLeader(Self.newLeaderTimeout)
    let hasSucceeded: Bool = replica.leader == voter
    self.policy.withLock { $0.noteTransfer(to: voter, hasSucceeded: hasSucceeded, at: .now) }
  }

  /// Notes the answer of a member that sends no messages, and hands over if the member keeps refusing this leader.
  func noteAnswer(of member: MemberID, isRefused: Bool) async {
    guard self.policy.withLock({ $0.isRefusalLasting(by: member, isRefused: isRefused) }) else { return }
    await self.handOver(because: .refused)
  }

  /// The members that this follower proposes to a leader that was removed, in order.
  var proposedSuccessors: [TreePath] {
    let own: LeadershipPolicy.Voter = self.voter(self.cluster.replica.member, isCaughtUp: true)
    let others: [LeadershipPolicy.Voter] = self.cluster.replica.status.membership.voters.filter { $0 != own.id }
      .map { self.voter($0, isCaughtUp: true) }
    return self.policy.withLock { $0.proposals(by: own, among: others) }
      .compactMap { $0 == own.id ? self.cluster.memberPath : self.cluster.members.path(of: $0) }
  }

  /// Returns whether this member leads, and tells the policy how it became the leader.
  private func noteLeading() -> Bool {
    guard let (term, resigned) = self.cluster.replica.leadershipOrigin else { return false }
    self.policy.withLock { $0.noteLeading(in: term, after: resigned, at: .now) }
    return true
  }

  private func chooseSuccessor(because reason: LeadershipPolicy.Reason) async -> MemberID? {
    let last: LogIndex = self.cluster.replica.lastPosition.index
    let voters: [LeadershipPolicy.Voter] = self.cluster.replica.possibleSuccessors.map {
      self.voter($0.member, isCaughtUp: $0.isCaughtUp(with: last))
    }
    let successors: [MemberID] = self.policy.withLock { $0.successors(because: reason, among: voters) }
    if reason.isUrgent { return successors.first }
    for voter in successors {
      guard let path = self.cluster.members.path(of: voter),
        let identity = try? await self.connections.introduceReturningIdentity(
          MemberIdentity(of: self.cluster, self.ownRun), to: path, at: self.cluster.members.addresses(of: path))
      else { continue }
      if self.policy.withLock({ $0.mayTransfer(to: voter, run: identity.run, at: .now) }) { return voter }
    }
    return nil
  }

  private func voter(_ id: MemberID, isCaughtUp: Bool) -> LeadershipPolicy.Voter {
    let path: TreePath? = self.cluster.members.path(of: id)
    let services: [Service]? = path.flatMap(self.cluster.credentials.entry)?.credential.claims.services
    let isWanted: Bool? = path.flatMap { self.cluster.members.wantedMembers?.contains($0) }
    return LeadershipPolicy.Voter(
      id: id, hasKeys: services?.contains(.filesystem) == true, isCaughtUp: isCaughtUp,
      isLeaving: isWanted == false || self.inbox.revoked.contains(id))
  }
}
