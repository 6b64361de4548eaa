// SPDX-License-Identifier: Apache-2.0

internal import Inodes
package import Raft
internal import Replication
internal import SectorStore
internal import Synchronization
internal import Traces
package import Trust

/// Determines how fast the members of a cluster detect that one of them is gone. See `ReplicaConfiguration`.
package struct ClusterTiming: Hashable, Sendable {
  package var heartbeatInterval: Duration = .milliseconds(30)
  package var electionTimeout: ClosedRange<Duration> = .milliseconds(150)...(.milliseconds(300))
  /// The heartbeat interval while the cluster is idle.
  package var idleHeartbeatInterval: Duration { self.heartbeatInterval * 10 }
  /// The most by which a member's clock may run fast or slow. If set, a leader serves reads without asking other
  /// members, and the correctness of reads depends on the clocks.
  package var clockDriftBound: ClockDriftBound?
  /// The bound for the clock drift of machines that are never paused.
  package static let unpausedClockDriftBound = ClockDriftBound(perThousand: 10)

  package init() {}

  /// Nanoseconds after which a member that has not proved its presence counts as absent. In an idle cluster, a healthy
  /// member may briefly count as absent, so callers must check again.
  package var memberAbsenceThreshold: UInt64 { UInt64(max(self.electionTimeout.upperBound / .nanoseconds(1), 0)) }
}

extension SectorCluster {
  /// Returns when this member has applied every commit that was answered before the call.
  package func waitUntilCurrent() async throws(SectorError) {
    if self.replica.isReadConfirmed { return }
    if ReadConfirmation.isConfirmedOrDeferrable(self, leadingIn: self.replica.readyLeadingTerm) { return }
    let span = RecordedSpan.begin("confirm")
    defer { span?.end() }
    await self.replica.waitForLeader(Self.leaderWaitTimeout)
    do { try await self.replica.catchUpForRead() } catch { throw self.error(error) }
    ReadConfirmation.noteConfirmation(of: self)
  }

  /// How long to wait for a leader. Enough for a normal election. A caller that would wait longer can ask another
  /// member instead.
  private static let leaderWaitTimeout = Duration.milliseconds(400)

  /// Checks that this member leads the cluster, and has applied everything that it needs to validate commits.
  ///
  /// - Returns: the term in which it leads.
  @discardableResult
  package func requireLeadingTerm() async throws(SectorError) -> UInt64 {
    while true {
      if let term = self.replica.readyLeadingTerm {
        try self.loadStateForTerm(term)
        return term
      }
      await self.replica.waitForLeader(Self.leaderWaitTimeout)
      guard self.replica.leader == self.replica.member else { throw .notLeader(self.leader) }
      // This member was elected, and is still applying earlier entries. Wait until it has applied them.
      do { try await self.replica.catchUpForRead() } catch { throw self.error(error) }
    }
  }

  /// Prepares this member to lead in a new term: loads the state that leaders need from the store. Does nothing if this
  /// was done before in the same term.
  private func loadStateForTerm(_ term: UInt64) throws(SectorError) {
    let counts: (nextInode: UInt64, inodes: UInt64)
    let nextGeneration: UInt64
    let freeze: Freeze
    let locks: LeaderLockTable
    let openInodes: OpenInodes
    let leaseSummaries: [LeaseHolderID: LeaseSummary]
    if self.state.withLock({ $0.term == term }) { return }
    do throws(StoreError) {
      counts = try Self.inodeCounts(self.store)
      nextGeneration = try Self.nextGeneration(self.store)
      freeze = try Freeze(of: self.store)
      let storedLocks = try Self.locks(in: self.store)
      locks = LeaderLockTable(
        storedLocks, term: term, lastToken: try Self.storedNumber(self.store, FencingTokens.factKey),
        at: self.monotonicNow())
      openInodes = OpenInodes(isMarked: try Self.hasOpenInodesMark(in: self.store), at: self.monotonicNow())
      leaseSummaries = try LeaseSummary.all(in: self.store)
    } catch {
      throw self.error(error)
    }
    self.state.withLock { state in
      guard state.term < term else { return }
      state.term = term
      state.inFlight = InFlightInodes()
      state.operations = [:]
      state.credentialPaths = [:]
      state.nextInode = max(counts.nextInode, InodeNumber.domainRoot.rawValue + 1)
      state.generations = GenerationAllocator(next: nextGeneration)
      state.inodeCount = counts.inodes
      state.freeze = freeze
      state.retired = []
      state.locks = locks
      state.openInodes = openInodes
      self.leases.begin(term: term, inheriting: leaseSummaries)
    }
  }

  // MARK: Leader and members

  /// The leading process, if known. A member that was removed from the cluster names any other member instead: it no
  /// longer learns who leads, and its callers may know no other member.
  package var leader: KnownProcess? {
    let id: MemberID?
    if let leader = self.replica.leader {
      id = leader
    } else {
      let membership = self.replica.status.membership
      id = membership.contains(self.replica.member) ? nil : membership.voters.first
    }
    guard let id, let path = self.path(of: id) else { return nil }
    return KnownProcess(path: path, addresses: self.addresses(of: path))
  }

  /// The path of a member's process, or nil if unknown.
  package func path(of member: MemberID) -> TreePath? {
    // Cache the paths, because each receipt names members.
    let known = self.memberPaths.withLock { $0[member] }
    let key = known?.key ?? Self.memberFactKey(member)
    guard let bytes = try? self.store.fact(key) else { return nil }
    if let known, known.bytes == bytes { return known.path }
    guard let path = try? TreePath(parsing: String(decoding: bytes, as: UTF8.self)) else { return nil }
    self.memberPaths.withLock { paths in
      // Empty the cache when it is full, because it also contains former members.
      if paths.count >= Membership.countMax { paths = [:] }
      paths[member] = CachedMemberPath(key: key, bytes: bytes, path: path)
    }
    return path
  }

  struct CachedMemberPath {
    /// The key of the fact that stores the path.
    let key: String
    let bytes: [UInt8]
    let path: TreePath
  }

  /// Stores the path of a member's process. Durable on return.
  package func setPath(_ path: TreePath, of member: MemberID) async throws(SectorError) {
    try await self.requireLeadingTerm()
    var change = Change()
    change.facts = [Self.memberFact(member, path: path)]
    do throws(StoreError) {
      let pending = try self.replica.propose(change)
      self.replica.flush()
      _ = try await pending.waitUntilApplied()
    } catch {
      throw self.error(error)
    }
  }

  /// The present member at a path, or nil.
  package func member(at path: TreePath) -> MemberID? {
    self.replica.status.membership.members.first { self.path(of: $0) == path }
  }

  /// The processes that should be members according to their credentials, without those whose credentials are about to
  /// be removed; nil if some credentials cannot be read.
  package var wantedMembers: Set<TreePath>? {
    guard self.credentials.damaged.isEmpty else { return nil }
    let entries = self.credentials.all.filter { entry in
      entry.directory == self.home.directory && entry.credential.claims.services.contains(.sector)
    }
    let leaving = self.departures.withLock { Set($0.paths) }
    return Set(entries.map(\.credential.claims.domainPath.path)).subtracting(leaving)
  }

  /// The addresses that a process has published.
  package func addresses(of path: TreePath) -> [NetworkAddress] {
    self.credentials.entry(path)?.credential.addresses?.addresses.addresses ?? []
  }

  private static func memberFactKey(_ member: MemberID) -> String {
    SectorStore.clusterMemberFactPrefix + String(member.rawValue, radix: 16)
  }

  /// The fact that stores the path of a member's process.
  static func memberFact(_ member: MemberID, path: TreePath) -> Change.Fact {
    .init(key: self.memberFactKey(member), value: path.bytes)
  }

  var hasOtherVoters: Bool { self.replica.status.membership.voters.contains { $0 != self.replica.member } }

  /// Translates an error of the store or the replica. Damage of the index is `notServing` if another member votes: that
  /// member has its own index, so the caller must try there.
  func error(_ error: StoreError) -> SectorError {
    switch error {
    case .damaged(.index), .damaged(.session), .damaged(.certificate), .damaged(.record), .damaged(.blockMap):
      if self.hasOtherVoters { return .notServing }
    default: break
    }
    return self.errorNamingDamage(error)
  }

  /// Like ``error(_:)``, but all damage is `dataLoss`. Adds the present leader if known.
  func errorNamingDamage(_ error: StoreError) -> SectorError {
    if case .notLeader = error { return .notLeader(self.leader) }
    if case .noSpace = error { return .diskFull(freeBytes: self.store.diskSpaceStatus.freeBytes) }
    return SectorError(error, generation: self.generation)
  }
}
