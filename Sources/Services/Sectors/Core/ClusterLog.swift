// SPDX-License-Identifier: Apache-2.0

internal import Foundation
internal import Inodes
internal import Raft
internal import Replication
internal import SectorStore
internal import Traces
internal import Trust

private import struct Synchronization.Atomic

/// The part of the core that features use: it proposes changes, confirms reads, and reads records and facts.
final class ClusterLog: Sendable {
  let store: SectorStore
  let replica: ReplicaDriver
  let home: ClusterHome
  let members: ClusterMembers
  private let hooks: any SectorHooks
  private let state: LeaderState
  let now: @Sendable () -> Int64
  let monotonicNow: @Sendable () -> ContinuousClock.Instant
  let generation: Generation
  private let forwardedCommits: Atomic<UInt64> = Atomic(0)

  init(
    store: SectorStore, replica: ReplicaDriver, home: ClusterHome, members: ClusterMembers, hooks: any SectorHooks,
    state: LeaderState, now: @escaping @Sendable () -> Int64,
    monotonicNow: @escaping @Sendable () -> ContinuousClock.Instant
  ) {
    self.store = store
    self.replica = replica
    self.home = home
    self.members = members
    self.hooks = hooks
    self.state = state
    self.now = now
    self.monotonicNow = monotonicNow
    self.generation = Generation(store.configuration.generation)
  }

  /// Appends a change to the log. Does not block, so it can run under the lock of ``LeaderState``.
  ///
  /// - Parameter term: the term on whose state the change is based; nil if it is valid in any.
  func propose(_ change: Change, in term: UInt64?) throws(SectorError) -> PendingChange {
    try self.translating(self.replica.propose(change, term: term))
  }

  /// Proposes facts, and waits until they are durable on a majority.
  @discardableResult
  func write(_ facts: [Change.Fact], in term: UInt64?) async throws(SectorError) -> StoreLogIndex {
    try await self.waitUntilDurable(self.propose(Change(facts: facts), in: term))
  }

  /// Runs `body` under the lock that orders proposals.
  func inOrder<Value: Sendable, Failure>(_ body: (LeaderState.View) throws(Failure) -> Value) throws(Failure) -> Value {
    try self.state.withLock { state throws(Failure) in try body(LeaderState.View(state)) }
  }

  /// Evaluates a call of the store or the replica, and translates its error.
  func translating<Value>(_ call: @autoclosure () throws(StoreError) -> Value) throws(SectorError) -> Value {
    do { return try call() } catch { throw self.error(error) }
  }

  func fact(_ key: String) throws(SectorError) -> [UInt8]? { try self.translating(self.store.fact(key)) }

  func facts(prefix: String) throws(SectorError) -> [String: [UInt8]] {
    try self.translating(self.store.facts(prefix: prefix))
  }

  /// Runs a blocking read on a thread of the store.
  func readFromDisk<Value: Sendable>(
    _ read: @escaping @Sendable (SectorStore) throws(StoreError) -> Value
  ) async throws(SectorError) -> Value {
    do { return try await self.store.runOnReaderThread { () throws(StoreError) in try read(self.store) } } catch {
      throw self.error(error)
    }
  }

  static let nextInodeFactKey = "superblock.next-inode"
  static let inodeCountFactKey = "inodes"

  /// The next inode number to allocate, and the number of inodes.
  static func inodeCounts(_ store: SectorStore) throws(StoreError) -> (nextInode: UInt64, inodes: UInt64) {
    // Lower numbers belong to the superblock and the root directory.
    (
      try store.storedNumber(self.nextInodeFactKey) ?? InodeNumber.domainRoot.rawValue + 1,
      try store.storedNumber(self.inodeCountFactKey) ?? 0
    )
  }

  /// The newest durable record; nil if the inode does not exist.
  func record(_ file: FileID) async throws(SectorError) -> InodeRecord? {
    try await self.waitUntilCurrent()
    return try await self.possiblyStaleRecord(file)
  }

  /// The newest record that this member has applied. Other members may have a newer one.
  func possiblyStaleRecord(_ file: FileID) async throws(SectorError) -> InodeRecord? {
    try await self.possiblyStaleRecord(file) { self.error($0) }
  }

  func possiblyStaleRecord(
    _ file: FileID, translating translate: (StoreError) -> SectorError
  ) async throws(SectorError) -> InodeRecord? {
    try self.requireOwnGeneration(file)
    let stored: StoredRecord?
    do throws(StoreError) {
      switch try self.store.recordIfInMemory(file.inode.rawValue) {
      case .known(let record): stored = record
      case .onDisk:
        let store = self.store
        stored = try await store.runOnReaderThread { () throws(StoreError) in try store.record(file.inode.rawValue) }
      }
    } catch {
      throw translate(error)
    }
    guard let stored else { return nil }
    if let known = self.cachedRecord(file, bytes: stored.bytes) { return known }
    guard let record = InodeRecord(stored, of: file) else { throw .dataLoss(file, place: .record) }
    self.cache([(record, stored.bytes)])
    return record
  }

  /// The record that was parsed from these bytes, if it is still cached.
  func cachedRecord(_ file: FileID, bytes: [UInt8]) -> InodeRecord? {
    self.state.withLock { $0.records.cachedRecord(file.inode, bytes: bytes) }
  }

  func cache(_ parsed: [(record: InodeRecord, bytes: [UInt8])]) {
    self.state.withLock { state in
      for (record, bytes) in parsed { state.records.insert(record, bytes: bytes) }
    }
  }

  func requireOwnGeneration(_ file: FileID) throws(SectorError) {
    guard file.generation == self.generation else { throw .wrongGeneration(file.generation) }
  }

  /// Waits until a change is durable and applied.
  @discardableResult
  func waitUntilDurable(_ pending: PendingChange) async throws(SectorError) -> StoreLogIndex {
    self.replica.flush()
    do { return try await pending.waitUntilApplied() } catch { throw self.error(error) }
  }

  /// The number of commits that this process has sent to another member, and no longer waits for.
  var forwardedCommitCount: UInt64 { self.forwardedCommits.load(ordering: .acquiring) }

  func noteForwardedCommit() { self.forwardedCommits.add(1, ordering: .releasing) }

  /// Whether this member still leads in the same term, so that no other member has led since.
  func hasLed(since term: UInt64) async -> Bool {
    guard self.replica.readyLeadingTerm == term else { return false }
    if !self.replica.isReadConfirmed {
      let span = RecordedSpan.begin("confirm")
      defer { span?.end() }
      if (try? await self.replica.catchUpForRead()) == nil { return false }
    }
    // Terms only increase, so the same term means that this member has led all the time.
    return self.replica.readyLeadingTerm == term
  }

  /// Returns when this member has applied every commit that was answered before the call.
  func waitUntilCurrent() async throws(SectorError) {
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
  func requireLeadingTerm() async throws(SectorError) -> UInt64 {
    while true {
      if let term = self.replica.readyLeadingTerm {
        try self.translating(self.loadStateForTerm(term))
        return term
      }
      await self.replica.waitForLeader(Self.leaderWaitTimeout)
      guard self.replica.leader == self.replica.member else { throw .notLeader(self.members.leader) }
      // This member was elected, and is still applying earlier entries. Wait until it has applied them.
      do { try await self.replica.catchUpForRead() } catch { throw self.error(error) }
    }
  }

  /// Prepares this member to lead in a new term: loads the state that leaders need from the store. Does nothing if this
  /// was done before in the same term.
  private func loadStateForTerm(_ term: UInt64) throws(StoreError) {
    if self.state.withLock({ $0.term == term }) { return }
    let counts = try Self.inodeCounts(self.store)
    let freeze = try Freeze(of: self.store)
    let beginFeatures = try self.hooks.loadTerm(term, from: self)
    self.state.withLock { state in
      guard state.term < term else { return }
      state.term = term
      state.inFlight = InFlightInodes()
      state.operations = [:]
      state.credentialPaths = [:]
      state.nextInode = max(counts.nextInode, InodeNumber.domainRoot.rawValue + 1)
      state.inodeCount = counts.inodes
      state.freeze = freeze
      state.retired = []
      beginFeatures()
    }
  }

  /// Translates an error of the store or the replica. Damage of the index is `notServing` if another member votes: that
  /// member has its own index, so the caller must try there.
  func error(_ error: StoreError) -> SectorError {
    switch error {
    case .damaged(.index), .damaged(.session), .damaged(.certificate), .damaged(.record), .damaged(.blockMap):
      if self.members.hasOtherVoters { return .notServing }
    default: break
    }
    return self.errorNamingDamage(error)
  }

  /// Like ``error(_:)``, but all damage is `dataLoss`. Adds the present leader if known.
  func errorNamingDamage(_ error: StoreError) -> SectorError {
    if case .notLeader = error { return .notLeader(self.members.leader) }
    if case .noSpace = error { return .diskFull(freeBytes: self.store.diskSpaceStatus.freeBytes) }
    return SectorError(error, generation: self.generation)
  }

  /// Whether the cluster's data may be changed, by what this member has applied. Needs no I/O. Right after
  /// `waitUntilCurrent`, this includes every change that was answered before.
  var freeze: FreezeState {
    // The root directory's cluster has no parent cluster.
    if self.generation == .root { return .open }
    // If this fact cannot be read, the store cannot read its other data either. So `open` does no harm.
    return (try? Freeze(of: self.store))?.state ?? .open
  }

  /// Throws if no commits are allowed now.
  func requireNotFrozen() throws(SectorError) {
    guard self.state.withLock({ $0.freeze.state == .open }) else { throw .frozen(self.generation) }
  }

  /// Whether this member leads, as far as it knows.
  var isLeading: Bool { self.replica.leader == self.replica.member }
}

extension InodeRecord {
  /// Parses a row of the store; nil if it is malformed, or has the record of another inode or version.
  init?(_ stored: StoredRecord, of file: FileID) {
    guard let record = try? InodeRecord(serialized: stored.bytes), record.fileID == file,
      record.version.rawValue == stored.version
    else { return nil }
    self = record
  }
}

extension Change {
  init(facts: [Fact]) {
    self.init()
    self.facts = facts
  }
}

extension Change.Fact {
  init(_ key: String, number: UInt64) { self.init(key: key, value: withUnsafeBytes(of: number.bigEndian, Array.init)) }
}

extension SectorStore {
  /// A number stored as a fact.
  func storedNumber(_ key: String) throws(StoreError) -> UInt64? {
    guard let bytes = try self.fact(key) else { return nil }
    guard bytes.count == 8 else { throw .damaged(.fact(key)) }
    return bytes.reduce(0) { $0 << 8 | UInt64($1) }
  }
}

/// The points at which features take part in a term, a commit or a read.
protocol SectorHooks: Sendable {
  /// Reads the stored state for a new term. The result installs it, under the leader's lock.
  func loadTerm(_ term: UInt64, from log: ClusterLog) throws(StoreError) -> () -> Void
  /// Refuses a generation to which a process may not delegate a directory.
  func validate(_ generation: Generation, for process: TreePath, in core: SectorCluster) throws(SectorError)
  /// Waits until commits may be validated.
  func admit(_ commits: [Commit], by committer: TreePath) async
  /// Receives the results of commits before their committer does.
  func note(
    _ outcomes: [Result<CommitSuccess, SectorError>], of commits: [Commit], by committer: VerifiedCredential,
    in core: SectorCluster) async
  /// Frees space for refused commits. Returns the indexes of those that may fit now.
  func makeRoom(for commits: [Commit], _ outcomes: [Result<CommitSuccess, SectorError>], in core: SectorCluster) async
    -> [Int]
  /// Refuses a commit that the core has accepted, if further rules forbid it.
  func validate(_ commit: Commit, in core: SectorCluster) async throws(SectorError)
  /// The facts that must change together with a record.
  func facts(from old: InodeRecord?, to new: InodeRecord?) -> [Change.Fact]
  /// Waits until changes may enter the log; false if the term has ended. The caller must end the announcement.
  func announce(in term: UInt64, _ changes: () -> [CachedDataChange]) async -> (ChangeAnnouncement?, isSettled: Bool)
  func end(_ announcement: ChangeAnnouncement)
  /// The last check before a commit enters the log, under the leader's lock.
  func refusal(of commit: Commit, removing files: [FileID], in log: ClusterLog) -> SectorError?
  /// Prepares or refuses a new freeze state, under the leader's lock.
  func prepare(for freeze: FreezeState, in log: ClusterLog) throws(SectorError)
  /// Reads blocks from the store, and heals damaged ones if possible.
  func readBlocks(inode: UInt64, level: UInt8, indexes: Range<UInt64>, version: UInt64?) async throws(StoreError)
    -> BlockContents
}
