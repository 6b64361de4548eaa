// SPDX-License-Identifier: Apache-2.0

package import Inodes
package import Pacing
package import Raft
package import Replication
package import SectorStore
internal import Support
package import Trust

internal import struct Synchronization.Atomic

/// The sector cluster of one generation, as seen by one of its members. Accepts commits and serves reads.
///
/// The leader validates a commit against the newest records, including commits in flight. It accepts the commit by
/// signing each new record, and writes it to the log with its conditions, which are checked again when the entry is
/// applied. So commits need not wait for the disk, and a commit fails as a whole if its conditions no longer hold.
///
/// An answered commit is durable on a majority. A read on any member sees every commit that was answered before the
/// read began. Only the leader accepts commits; other members return the leader's address.
///
/// Everything runs on the caller's thread, except disk reads, which run on threads of the store.
package final class SectorCluster: Sendable {
  /// The credential and the signing key of a member.
  package struct SigningMember: Sendable {
    package let credential: VerifiedCredential
    package let key: SigningKey

    package init(credential: VerifiedCredential, key: SigningKey) {
      self.credential = credential
      self.key = key
    }
  }

  package let generation: Generation
  /// The directory that the cluster serves.
  package let home: ClusterHome
  package let sectorSize: Int
  package let store: SectorStore
  /// This member's part in the consensus.
  package let replica: ReplicaDriver
  /// The round trips on which a commit depends.
  package var roundTrips: RoundTrips { self.replica.roundTripsToMajority }
  /// The store's incarnation of the cluster.
  package let incarnation: ClusterIncarnation
  package let credentials: CredentialIndex
  /// The latest changes of inodes, for watches.
  package let changeFeed: ChangeFeed
  /// The leases of clients that cache names and descriptions, while this member leads.
  package let leases: LeaseKeeper
  /// Confirmed principals of other clusters. Discovery adds them.
  package let remotePrincipals: RemotePrincipals
  /// Signatures that this process has already verified.
  package let signatures: SignatureCache
  package let verifier: ChainVerifier
  let member: SigningMember
  /// The digest of this member's certificate chain. This member signs acceptances and receipts.
  package let signer: Digest32
  let chains: SignerCache
  let storedChains: StoredChains = StoredChains()
  let leaderState: LeaderState
  let hooks: any SectorHooks
  let log: ClusterLog
  let now: @Sendable () -> Int64
  /// A clock that never goes back, for leases.
  let monotonicNow: @Sendable () -> ContinuousClock.Instant
  package let timing: ClusterTiming
  package let members: ClusterMembers
  package let roles: CallerRoles
  package let credentialRemovals: CredentialRemovals
  package let statements: ClusterStatements
  package let credentialCopies: MemberCredentialCopies
  package let locks: ClusterLocks
  package let openFiles: OpenFileRegistry
  package let leaseStreams: LeaseStreams
  package let generations: GenerationRegistry
  package let quotas: ClusterQuotas
  package let tasks: StoredTasks
  package let healing: ReadHealing
  package let storeReleases: DamagedStoreReleases
  package let smallWrites: SmallWrites = SmallWrites()
  /// Returns the attributes of the directories from the root to the home, if known.
  let ancestorAttributes = Mutex<(@Sendable () async -> [AttributesPart]?)?>(nil)
  /// The inode numbers reserved for principals.
  let reservedNumbers = Mutex(ReservedInodeNumbers())
  /// Bytes of sealed sectors and tree nodes sent to callers.
  private let sealedBytesSent = Atomic<UInt64>(0)
  package var sealedByteCountSent: UInt64 { self.sealedBytesSent.load(ordering: .relaxed) }
  func noteSent(sealed byteCount: Int) { self.sealedBytesSent.add(UInt64(byteCount), ordering: .relaxed) }
  /// Yields an element when the leader or the membership has changed, or another member needs a snapshot. For a single
  /// reader.
  package let clusterChanges: AsyncStream<Void>
  /// Violations of the consensus protocol, to be reported in the process's log messages. Keeps only the latest ones.
  /// For a single reader.
  package let protocolViolations: AsyncStream<Violation>

  private static let latestProtocolViolationsMax = 64

  /// Opens the cluster on an open store. An empty store becomes the first member of a new cluster, and leads it on
  /// return.
  ///
  /// - Parameters:
  ///   - now: the present time, nanoseconds since 1970 UTC.
  ///   - timing: must be the same on all members.
  ///   - transport: sends messages to other members.
  ///   - bootstrap: initial data of a new cluster; for an empty store of any generation but 1.
  ///   - remotePrincipals: the confirmed principals of other clusters.
  ///   - uptime: the present time, by a clock that never goes back.
  package init(
    store: SectorStore, generation: Generation, sectorSize: Int, member: SigningMember, verifier: ChainVerifier,
    signatures: SignatureCache, now: @escaping @Sendable () -> Int64, timing: ClusterTiming = ClusterTiming(),
    transport: any ReplicaTransport = NoTransport(), bootstrap: InitialHomeData? = nil,
    remotePrincipals: RemotePrincipals = RemotePrincipals(),
    uptime: @escaping @Sendable () -> ContinuousClock.Instant = { .now }
  ) async throws(SectorError) {
    guard store.configuration.generation == generation.rawValue else {
      throw .wrongGeneration(Generation(store.configuration.generation))
    }
    self.store = store
    self.generation = generation
    self.sectorSize = sectorSize
    self.member = member
    self.signer = member.credential.chainDigest
    self.verifier = verifier
    self.signatures = signatures
    self.now = now
    self.monotonicNow = uptime
    self.chains = SignerCache(verifier: verifier)
    self.timing = timing
    self.remotePrincipals = remotePrincipals
    let counts: (nextInode: UInt64, inodes: UInt64)
    let nextGeneration: UInt64
    let first = try bootstrap.map { bootstrap throws(SectorError) in try MemberCredentialCopies.facts(bootstrap) } ?? []
    do throws(StoreError) {
      counts = try ClusterLog.inodeCounts(store)
      nextGeneration = try GenerationRegistry.nextGeneration(store)
      self.incarnation = try ClusterIncarnation(of: store, root: verifier.root)
      self.replica = try await Self.makeReplica(store, member, self.incarnation, timing, transport, facts: first)
      guard let home = try ClusterHome(of: store) else { throw .damaged(.fact(ClusterHome.factKey)) }
      self.home = home
    } catch {
      throw SectorError(error, generation: generation)
    }
    self.credentials = CredentialIndex(home: self.home.directory, now: now)
    self.changeFeed = ChangeFeed(
      incarnation: self.incarnation.number.rawValue, after: store.status().appliedIndex.rawValue)
    self.leases = LeaseKeeper(self.replica, generation: generation, now: uptime)
    self.healing = ReadHealing(store: store)
    let state = LeaderState(.init(nextInode: counts.nextInode, inodeCount: counts.inodes))
    let features = SectorFeatureState(
      locks: .init(LeaderLockTable(at: uptime()), of: state), openInodes: .init(OpenInodes(), of: state),
      generations: .init(GenerationAllocator(next: nextGeneration), of: state), leases: self.leases,
      healing: self.healing)
    (self.leaderState, self.hooks) = (state, features)
    self.members = ClusterMembers(store: store, replica: self.replica, home: self.home, credentials: self.credentials)
    let log = ClusterLog(
      store: store, replica: self.replica, home: self.home, members: self.members, hooks: features, state: state,
      now: now, monotonicNow: uptime)
    self.log = log
    self.roles = CallerRoles(
      log: log, credentials: self.credentials, remotePrincipals: remotePrincipals, ownCredential: member.credential)
    self.credentialRemovals = CredentialRemovals(log: log, credentials: self.credentials)
    self.statements = ClusterStatements(
      log: log, credentials: self.credentials, root: verifier.root, warrant: self.incarnation.warrant)
    self.credentialCopies = MemberCredentialCopies(log: log)
    self.locks = ClusterLocks(log: log, roles: self.roles, state: features.locks, openInodes: features.openInodes)
    self.openFiles = OpenFileRegistry(log: log, state: features.openInodes)
    self.generations = GenerationRegistry(log: log, state: features.generations)
    self.leaseStreams = LeaseStreams(log: log, leases: self.leases)
    self.quotas = ClusterQuotas(log: log, roles: self.roles)
    self.tasks = StoredTasks(log: log)
    self.storeReleases = DamagedStoreReleases(log: log)
    self.chains.add(member.credential, chain: member.credential.chain, digest: self.signer)
    let (changes, change) = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
    self.clusterChanges = changes
    let (violations, violation) = AsyncStream.makeStream(
      of: Violation.self, bufferingPolicy: .bufferingNewest(Self.latestProtocolViolationsMax))
    self.protocolViolations = violations
    var observer = ReplicaDriver.Observer()
    observer.changed = { [weak self] in
      self?.leases.interruptUnlessLeading()
      change.yield()
    }
    observer.violated = { violation.yield($0) }
    observer.applied = { [weak self] entries in
      self?.updateCredentialIndex(entries)
      // Do this last: watches check the credentials of their callers, which must be current.
      self?.changeFeed.append(entries)
    }
    self.replica.setObserver(observer)
    guard self.replica.startIfThreadAvailable() else { throw .notServing }
    // Load the credentials only now: entries applied after the start update the index themselves.
    try await self.loadCredentials()
    if self.replica.status.membership.voters == [self.replica.member] {
      // This member is the only voter, so it leads as soon as its vote is on its disk.
      await self.replica.waitForLeader(.seconds(10))
      _ = try await self.requireLeadingTerm()
    }
  }

  private static func makeReplica(
    _ store: SectorStore, _ member: SigningMember, _ incarnation: ClusterIncarnation, _ timing: ClusterTiming,
    _ transport: any ReplicaTransport, facts: [Change.Fact]
  ) async throws(StoreError) -> ReplicaDriver {
    guard let id = store.configuration.presetMemberID else { throw .damaged(.header) }
    let log: RecoveredLog
    if try store.membership() == nil {
      // A store without a membership is new. It may contain entries of an interrupted bootstrap, all in term 1, but no
      // others.
      guard store.recoveredLog.applied == .zero, store.recoveredLog.unappliedEntries.allSatisfy({ $0.term <= 1 }) else {
        throw .damaged(.fact("membership"))
      }
      // A new cluster must know its home, unless that is the root directory.
      if facts.isEmpty, store.configuration.generation != Generation.root.rawValue {
        throw .damaged(.fact(ClusterHome.factKey))
      }
      log = try await ReplicaDriver.bootstrap(
        store,
        facts: [
          ClusterMembers.memberFact(MemberID(id), path: member.credential.path),
          CredentialRemovals.removalsAreRecordedFact,
        ] + facts)
    } else {
      log = store.recoveredLog
    }
    var configuration = ReplicaConfiguration(
      member: MemberID(id), incarnation: incarnation.number, seed: .random(in: .min ... .max))
    configuration.measuresLinks = true
    configuration.heartbeatInterval = timing.heartbeatInterval
    configuration.idleHeartbeatInterval = timing.idleHeartbeatInterval
    configuration.electionTimeout = timing.electionTimeout
    configuration.clockDriftBound = timing.clockDriftBound
    do {
      return try ReplicaDriver(store: store, log: log, configuration: configuration, transport: transport)
    } catch {
      throw error as? StoreError ?? .failed("\(error)")
    }
  }
}

/// The features' state in memory. It does not refer to the core, so the core can keep it as its hooks without a cycle.
private struct SectorFeatureState: SectorHooks {
  let locks: LeaderState.Part<LeaderLockTable>
  let openInodes: LeaderState.Part<OpenInodes>
  let generations: LeaderState.Part<GenerationAllocator>
  let leases: LeaseKeeper
  let healing: ReadHealing
  let turns: CommitTurns = CommitTurns()

  func loadTerm(_ term: UInt64, from log: ClusterLog) throws(StoreError) -> () -> Void {
    let nextGeneration = try GenerationRegistry.nextGeneration(log.store)
    let storedLocks = try ClusterLocks.locks(in: log.store)
    let locks = LeaderLockTable(
      storedLocks, term: term, lastToken: try log.store.storedNumber(FencingTokens.factKey), at: log.monotonicNow())
    let openInodes = OpenInodes(isMarked: try OpenFileRegistry.hasOpenInodesMark(in: log.store), at: log.monotonicNow())
    let leaseSummaries = try LeaseSummary.all(in: log.store)
    return {
      self.generations.whileLocked { $0 = GenerationAllocator(next: nextGeneration) }
      self.locks.whileLocked { $0 = locks }
      self.openInodes.whileLocked { $0 = openInodes }
      self.leases.begin(term: term, inheriting: leaseSummaries)
    }
  }

  func validate(_ generation: Generation, for process: TreePath, in core: SectorCluster) throws(SectorError) {
    try core.generations.requireAllocated(generation, for: process)
  }

  func admit(_ commits: [Commit], by committer: TreePath) async {
    await self.turns.wait(toPerform: commits, by: committer)
  }

  func note(
    _ outcomes: [Result<CommitSuccess, SectorError>], of commits: [Commit], by committer: VerifiedCredential,
    in core: SectorCluster
  ) async {
    await self.turns.note(outcomes, of: commits, by: committer, in: core)
  }

  func makeRoom(for commits: [Commit], _ outcomes: [Result<CommitSuccess, SectorError>], in core: SectorCluster) async
    -> [Int]
  {
    await IdleUploadEviction(cluster: core).makeRoom(for: commits, outcomes)
  }

  func validate(_ commit: Commit, in core: SectorCluster) async throws(SectorError) {
    try await core.quotas.checkQuotas(for: commit)
    try await ShareIndex(core).requireRoom(for: commit)
  }

  func facts(from old: InodeRecord?, to new: InodeRecord?) -> [Change.Fact] {
    ShareIndex.facts(from: old, to: new) + KeyUse.facts(from: old, to: new)
      + KeyHolderIndex.facts(from: old, to: new)
  }

  func announce(in term: UInt64, _ changes: () -> [CachedDataChange]) async -> (ChangeAnnouncement?, isSettled: Bool) {
    await self.leases.announce(changes(), in: term)
  }

  func end(_ announcement: ChangeAnnouncement) { self.leases.end(announcement) }

  func refusal(of commit: Commit, removing files: [FileID], in log: ClusterLog) -> SectorError? {
    for lock in commit.requiredLocks {
      let newest = self.locks.whileLocked { $0.newestTokenIfLost(lock, at: log.monotonicNow()) }
      if let newest { return .fenced(current: newest, file: lock.fileID) }
    }
    guard commit.failsOnOpenRemovals, !files.isEmpty else { return nil }
    let now = log.monotonicNow()
    let open = self.openInodes.whileLocked { inodes in files.filter { inodes.isOpen($0.inode, at: now) } }
    return open.isEmpty ? nil : .inUse(Array(open.prefix(LockLimits.reportedOpenRemovalsMax)))
  }

  func prepare(for freeze: FreezeState, in log: ClusterLog) throws(SectorError) {
    self.locks.whileLocked { $0.acceptsLeaseRenewals = freeze != .retired }
    guard freeze == .retired else { return }
    if self.locks.whileLocked({ $0.hasLeases(at: log.monotonicNow()) }) || self.leases.hasLeases { throw .busy }
  }

  func readBlocks(inode: UInt64, level: UInt8, indexes: Range<UInt64>, version: UInt64?) async throws(StoreError)
    -> BlockContents
  {
    try await self.healing.readHealing(inode: inode, level: level, indexes: indexes, version: version)
  }
}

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
