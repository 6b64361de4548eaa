// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import GRPCCore
internal import Inodes
internal import Logging
internal import Raft
internal import Replication
internal import Sectors
internal import SectorStore
internal import Support
internal import Transport
internal import Trust

/// Makes the cluster's membership match the credentials, while this member leads. It asks new processes for their
/// identity, adds them as learners, sends snapshots to those that lack too much, gives votes to those that have caught
/// up, and removes members whose credentials are gone. On every member, it passes the addresses of the other members to
/// the connections.
final class MembershipKeeper: Sendable {
  let cluster: SectorCluster
  let connections: MemberConnections
  let incarnations: IncarnationGuard
  private let ownRun: ProcessRun
  let dialer: Dialer
  private let transfers: SnapshotTransfers
  private let handover: LeadershipHandover
  let memberListFile: MemberListFile
  let logger: Logger
  private let state = Mutex(State())

  init(
    cluster: SectorCluster, connections: MemberConnections, incarnations: IncarnationGuard, run: ProcessRun,
    dialer: Dialer, transfers: SnapshotTransfers, handover: LeadershipHandover,
    members: MemberListFile, logger: Logger
  ) {
    self.cluster = cluster
    self.connections = connections
    self.incarnations = incarnations
    self.ownRun = run
    self.dialer = dialer
    self.transfers = transfers
    self.handover = handover
    self.memberListFile = members
    self.logger = logger
  }

  private struct State {
    /// The identity that the process at each path has sent last.
    var identities: [TreePath: MemberIdentity] = [:]
    /// When the process at each path has last answered.
    var lastAnswerTimes: [TreePath: UInt64] = [:]
    /// When the process at each path was last asked for its identity.
    var lastQueryTimes: [TreePath: UInt64] = [:]
    var runningIdentityQueries: Set<TreePath> = []
    var snapshotRecipients: Set<MemberID> = []
    /// The state at the last check, if there was nothing to do.
    var lastIdleRevision: SectorCluster.StateRevision?
    /// The last term in which this member has logged that it leads.
    var loggedTerm: UInt64?
  }

  /// How often everything is checked when nothing seems to have changed.
  private static let interval = Duration.seconds(2)
  /// After this time without a message, a member is asked for its identity, because its disk may have been replaced.
  private static let silenceBeforeIdentityQuery: UInt64 = 2_000_000_000
  private static let identityQueryInterval: UInt64 = 1_000_000_000

  func run() async {
    await withDiscardingTaskGroup { tasks in
      let (rounds, round) = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
      tasks.addTask { for await _ in self.cluster.clusterChanges { round.yield() } }
      tasks.addTask {
        await Worker("checking the membership", every: Self.interval, startsAtOnce: true) { self.mayHaveWork }
          .run { _ in round.yield() }
        round.finish()
      }
      for await _ in rounds { await self.updateMembership(&tasks) }
    }
  }

  /// Whether the state has changed since the last check, or that check left work to do.
  private var mayHaveWork: Bool {
    guard self.cluster.stateRevision == self.state.withLock({ $0.lastIdleRevision }),
      !self.cluster.members.hasDepartures
    else {
      return true
    }
    return self.cluster.isLeading && self.hasSilentMember(self.cluster.replica.status)
  }

  private func hasSilentMember(_ status: ReplicaStatus) -> Bool {
    let now = MonotonicClock.now.nanoseconds
    return status.members.contains {
      $0.member != status.member && $0.lastHeard.nanoseconds + Self.silenceBeforeIdentityQuery <= now
    }
  }

  /// Whether exactly the wanted members are voters, and no process is being asked for its identity or sent a snapshot.
  private func isMembershipAsWanted(_ status: ReplicaStatus, _ wanted: Set<MemberID>) -> Bool {
    !status.membershipIsPending && status.membership.learners.isEmpty && Set(status.membership.voters) == wanted
      && self.state.withLock { $0.runningIdentityQueries.isEmpty && $0.snapshotRecipients.isEmpty }
  }

  private func updateMembership(_ tasks: inout DiscardingTaskGroup) async {
    let moment = self.cluster.stateRevision
    let status = self.cluster.replica.status
    await self.connectPeers(status)
    self.state.withLock { $0.lastIdleRevision = self.cluster.isLeading ? nil : moment }
    guard status.leadership.role == .leader else { return }
    self.logNewTerm(status)
    // A departure can end without changing the revision, and the leader must then add its member again.
    let hasDepartures: Bool = self.cluster.members.hasDepartures
    guard self.cluster.replica.readyLeadingTerm != nil, let paths = self.cluster.members.wantedMembers else {
      // The leader's first entry may need a member that can continue only from a snapshot.
      return self.sendSnapshots(&tasks)
    }
    var wanted: Set<MemberID> = []
    if paths.contains(self.cluster.memberPath) { wanted.insert(self.cluster.replica.member) }
    for path in paths where path != self.cluster.memberPath {
      if let member = self.memberAskingIfUnknown(at: path, status, &tasks) { wanted.insert(member) }
    }
    await self.changeMembership(status, to: wanted)
    self.sendSnapshots(&tasks)
    // Wanted processes that are still unknown must be asked again.
    if !hasDepartures, wanted.count == paths.count, self.isMembershipAsWanted(status, wanted) {
      self.state.withLock { $0.lastIdleRevision = moment }
    }
  }

  /// Logs once in each term that this member leads, so that elections can be found in the logs.
  private func logNewTerm(_ status: ReplicaStatus) {
    guard let term = self.cluster.replica.readyLeadingTerm else { return }
    let isNew = self.state.withLock { state in
      defer { state.loggedTerm = term }
      return state.loggedTerm != term
    }
    guard isNew, status.membership.voters.count > 1 else { return }
    self.logger.info("elected as the leader", metadata: ["process": "\(self.cluster.memberPath)", "term": "\(term)"])
  }

  private func connectPeers(_ status: ReplicaStatus) async {
    let peers = status.membership.members.compactMap { member -> MemberPeer? in
      guard member != self.cluster.replica.member, let path = self.cluster.members.path(of: member) else { return nil }
      return MemberPeer(id: member, path: path, addresses: self.cluster.members.addresses(of: path))
    }
    self.connections.updatePeers(to: peers)
    // A store that has failed does not know the paths of members.
    if peers.count == status.membership.members.count(where: { $0 != self.cluster.replica.member }) {
      await self.memberListFile.writeIfChanged(peers)
    }
  }

  /// The member at a path: the one that sends messages from there, or else the one that has answered.
  private func memberAskingIfUnknown(at path: TreePath, _ status: ReplicaStatus, _ tasks: inout DiscardingTaskGroup)
    -> MemberID?
  {
    let known = status.membership.members.first { self.cluster.members.path(of: $0) == path }
    let now = MonotonicClock.now.nanoseconds
    let lastHeard = status.members.first { $0.member == known }?.lastHeard.nanoseconds ?? 0
    if let known, lastHeard + Self.silenceBeforeIdentityQuery > now, self.mayHaveStore(path) { return known }
    let (answer, mayAsk) = self.state.withLock { state in
      let mayAsk =
        state.lastQueryTimes[path, default: 0] + Self.identityQueryInterval <= now
        && state.runningIdentityQueries.insert(path).inserted
      if mayAsk { state.lastQueryTimes[path] = now }
      // `identities` names the member that runs at this path. Ignore it if the known member has sent a message since.
      let isNewer = known == nil || state.lastAnswerTimes[path, default: 0] > lastHeard
      return (isNewer ? state.identities[path] : nil, mayAsk)
    }
    if mayAsk { tasks.addTask { await self.queryIdentity(path) } }
    return answer?.presentOrFutureMember ?? known
  }

  /// Whether the process at a path had a store when it last answered. True until it has answered.
  private func mayHaveStore(_ path: TreePath) -> Bool {
    self.state.withLock { $0.identities[path].map { $0.lastLogIndex > .zero } ?? true }
  }

  private func requestIdentity(_ path: TreePath) async throws -> MemberIdentity {
    try await self.connections.introduceReturningIdentity(
      MemberIdentity(of: self.cluster, self.ownRun), to: path, at: self.cluster.members.addresses(of: path))
  }

  private func queryIdentity(_ path: TreePath) async {
    do {
      let answer = try await self.requestIdentity(path)
      // A process without a store is not a member yet. A process with the store of another incarnation is not the
      // wanted member.
      if answer.lastLogIndex > .zero {
        try self.incarnations.check(incarnation: answer.incarnation.rawValue, warrant: answer.warrant)
      }
      self.state.withLock { state in
        state.identities[path] = answer
        state.lastAnswerTimes[path] = MonotonicClock.now.nanoseconds
        state.runningIdentityQueries.remove(path)
      }
      // The member knows this process, but perhaps only with a former store.
      let isRefused: Bool = self.connections.status.contains { link in
        link.member == answer.presentOrFutureMember && link.failure?.reason == "WRONG_MEMBER"
      }
      await self.handOver(ifRefused: isRefused, by: path)
    } catch {
      self.incarnations.checkRefusal(error)
      self.logger.debug("a node does not answer", metadata: ["process": "\(path)", "error": "\(error)"])
      let isRefused: Bool = (error as? ConnectionError)?.isOwnCertificateRejected == true
      if isRefused {
        await RestoreNotice(
          cluster: self.cluster, incarnations: self.incarnations, run: self.ownRun, dialer: self.dialer
        )
        .send(to: path)
      }
      self.state.withLock { _ = $0.runningIdentityQueries.remove(path) }
      await self.handOver(ifRefused: isRefused, by: path)
    }
  }

  private func handOver(ifRefused isRefused: Bool, by path: TreePath) async {
    let now: UInt64 = MonotonicClock.now.nanoseconds
    guard let member = self.cluster.members.member(at: path),
      let progress = self.cluster.replica.status.members.first(where: { $0.member == member }),
      progress.lastHeard.nanoseconds + Self.silenceBeforeIdentityQuery <= now
    else { return }
    await self.handover.noteAnswer(of: member, isRefused: isRefused)
  }

  private func changeMembership(_ status: ReplicaStatus, to wanted: Set<MemberID>) async {
    let next = MembershipPlan.nextMembership(
      status, wanted: wanted, at: MonotonicClock.now,
      memberAbsenceThreshold: self.cluster.timing.memberAbsenceThreshold + self.cluster.replica.replyAllowance,
      released: self.cluster.storeReleases.memberPermittedToDropStore)
    guard let target = next else { return }
    do {
      // Store the members' paths first, so that every member can connect to them.
      for member in target.members where self.cluster.members.path(of: member) == nil {
        let path = self.state.withLock { state in
          state.identities.first { $0.value.presentOrFutureMember == member }?.key
        }
        guard let path else { return }
        try await self.cluster.setPath(path, of: member)
      }
      try self.cluster.replica.changeMembership(to: target, expecting: status.membershipIndex)
      self.logger.info(
        "the membership changes",
        metadata: ["voters": "\(self.names(target.voters))", "learners": "\(self.names(target.learners))"])
    } catch {
      self.logger.debug("the membership was not changed", metadata: ["error": "\(error)"])
    }
  }

  private func names(_ members: [MemberID]) -> String {
    members.map { member in self.cluster.members.path(of: member).map { "\($0)" } ?? "\(member.rawValue)" }
      .joined(separator: " ")
  }

  // MARK: Snapshots

  private func sendSnapshots(_ tasks: inout DiscardingTaskGroup) {
    let status = self.cluster.replica.status
    var members = Set(self.cluster.replica.takeSnapshotRequests().keys)
    let withoutStore = self.state.withLock { state in
      Set(state.identities.values.filter { $0.lastLogIndex == .zero }.compactMap(\.presentOrFutureMember))
    }
    members.formUnion(withoutStore.intersection(status.membership.members))
    for member in members where self.state.withLock({ $0.snapshotRecipients.insert(member).inserted }) {
      tasks.addTask { await self.sendSnapshot(to: member) }
    }
  }

  /// Sends a snapshot, and retries with the same one: the member keeps the part that it has.
  private func send(_ snapshot: StoreSnapshot, to peer: MemberPeer) async throws {
    var attemptsLeft = Self.snapshotAttemptsMax
    while true {
      do {
        return try await SnapshotSender.send(
          snapshot, of: self.cluster.store, from: self.cluster.replica.member, incarnation: self.cluster.incarnation,
          generation: self.cluster.generation.rawValue, to: peer, dialer: self.dialer,
          heal: { [cluster] in await cluster.healing.healForSnapshot($0) },
          progress: { [transfers] in transfers.note($0, of: peer.id) })
      } catch {
        // The member has the snapshot, but the answer to an earlier attempt was lost.
        if (error as? StatusDetails)?.reason == "NOT_NEEDED" { return }
        attemptsLeft -= 1
        guard attemptsLeft > 0, self.cluster.replica.leader == self.cluster.replica.member,
          self.isRetryableSnapshotError(error)
        else {
          throw error
        }
        try await Task.sleep(for: .seconds(1))
      }
    }
  }

  private static let snapshotAttemptsMax = 10

  /// Whether another attempt to send a snapshot may succeed: after a broken connection, or the restart of a process.
  private func isRetryableSnapshotError(_ error: any Error) -> Bool {
    switch error {
    case let details as StatusDetails: details.code == .unavailable && details.reason != "NOT_SERVING"
    case is ConnectionError: true
    default: false
    }
  }

  /// Whether a snapshot has failed because the receiver has no space for it, or this store none for its checkpoint.
  static func isCausedByFullDisk(_ error: any Error) -> Bool {
    (error as? StatusDetails)?.reason == "NO_SPACE" || error as? StoreError == .noSpace
  }

  /// Forgets the identity of the process at a path, so that it is asked again. A snapshot gives the process a store,
  /// and another process may have replaced it.
  private func expireCachedIdentity(_ path: TreePath) {
    self.state.withLock { state in
      state.identities[path] = nil
      state.lastQueryTimes[path] = nil
    }
  }

  /// Waits until a member has the log entries that were written during its snapshot, or makes no progress.
  private func waitUntilFollowing(_ member: MemberID, _ index: StoreLogIndex) async {
    // The member first opens its new store, which reads the whole index.
    let opening: Duration = .seconds(self.cluster.store.indexByteCount / Self.indexBytesPerSecondMin)
    var end = ContinuousClock.now + Self.logRetentionAfterSnapshot + opening
    var (matched, backlogEnd): (UInt64, UInt64) = (index.rawValue, index.rawValue)
    while ContinuousClock.now < end, !Task.isCancelled {
      let status = self.cluster.replica.status
      guard status.leadership.role == .leader, let progress = status.members.first(where: { $0.member == member })
      else { return }
      if matched == index.rawValue { backlogEnd = status.commit.rawValue }
      if progress.replication == .replicating, progress.match.rawValue >= backlogEnd { return }
      if progress.match.rawValue > matched {
        (matched, end) = (progress.match.rawValue, .now + Self.logRetentionAfterSnapshot)
      }
      try? await Task.sleep(for: .milliseconds(100))
    }
  }

  private static let logRetentionAfterSnapshot = Duration.seconds(30)
  private static let indexBytesPerSecondMin: Int = 10 << 20

  /// Whether the process at a path answers now. A snapshot costs a checkpoint and disk space, so an absent process gets
  /// none. Pauses after a failure, because the consensus repeats its request.
  private func answersBeforeSnapshot(_ path: TreePath) async -> Bool {
    do {
      _ = try await self.requestIdentity(path)
      return true
    } catch {
      self.incarnations.checkRefusal(error)
      self.logger.debug(
        "a node that needs a snapshot does not answer", metadata: ["process": "\(path)", "error": "\(error)"])
      self.expireCachedIdentity(path)
      try? await Task.sleep(for: .seconds(1))
      return false
    }
  }

  /// Pauses for 1 to 600 seconds, because each attempt compares both stores again. Ends early if this member stops
  /// leading, or has uncommitted entries for a second: it may then need the other member for a majority.
  private func pauseAfterFailure(_ length: Duration) async {
    let end = ContinuousClock.now + min(length, .seconds(600))
    repeat {
      let last = self.cluster.replica.status.last.index
      try? await Task.sleep(for: .seconds(1))
      guard self.cluster.isLeading, self.cluster.replica.status.commit >= last else { return }
    } while ContinuousClock.now < end && !Task.isCancelled
  }

  private func sendSnapshot(to member: MemberID) async {
    var index: StoreLogIndex?
    var isRefused = false
    if let path = self.cluster.members.path(of: member), await self.answersBeforeSnapshot(path) {
      let began = ContinuousClock.now
      do {
        let snapshot = try await self.cluster.store.snapshot(keepsLog: true)
        defer { snapshot.close() }
        let peer = MemberPeer(id: member, path: path, addresses: self.cluster.members.addresses(of: path))
        self.logger.info(
          "sending a snapshot", metadata: ["to": "\(path)", "index": "\(snapshot.index.rawValue)"])
        self.transfers.begin(
          to: member, in: self.cluster.replica.hardState.term, totalByteCount: self.cluster.status().usedBytes)
        try await self.send(snapshot, to: peer)
        let sent = self.transfers.end(to: member, .installed)
        index = snapshot.index
        self.logger.info(
          "sent a snapshot",
          metadata: ["to": "\(path)", "index": "\(snapshot.index.rawValue)", "bytes": "\(sent)"])
        self.expireCachedIdentity(path)
        self.cluster.replica.snapshotTransferEnded(for: member, through: index)
        // While the snapshot is open, the log entries after it are kept.
        await self.waitUntilFollowing(member, snapshot.index)
      } catch {
        self.incarnations.checkRefusal(error)
        isRefused = Self.isCausedByFullDisk(error)
        let lacksSpace = (error as? StatusDetails)?.reason == "NO_SPACE"
        _ = self.transfers.end(to: member, lacksSpace ? .noSpace : .failed)
        self.logger.warning("a snapshot was not sent", metadata: ["to": "\(path)", "error": "\(error)"])
        if case .damaged? = error as? StoreError { await self.handover.handOver(because: .unreadableData) }
        await self.pauseAfterFailure(lacksSpace ? began.duration(to: .now) * 4 : .zero)
      }
      self.expireCachedIdentity(path)
    }
    if isRefused {
      self.cluster.replica.snapshotRefused(for: member)
    } else if index == nil {
      self.cluster.replica.snapshotTransferEnded(for: member, through: nil)
    }
    self.state.withLock { _ = $0.snapshotRecipients.remove(member) }
    // The member may need another snapshot by now, because the entries after this one are gone. `sendSnapshots` has
    // ignored that request, and the consensus does not repeat it before the transfer has ended.
    if self.cluster.replica.status.members.contains(where: { $0.member == member && $0.replication == .snapshot }) {
      self.cluster.replica.snapshotTransferEnded(for: member, through: nil)
    }
  }
}
