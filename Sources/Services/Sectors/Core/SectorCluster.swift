// SPDX-License-Identifier: Apache-2.0

internal import Foundation
package import Inodes
package import Raft
package import Replication
package import SectorStore
internal import Synchronization
internal import Traces
package import Trust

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
  let memberChainDigest: Digest32
  let chains: CertificateChainCache
  let state: LeaderState
  let log: ClusterLog
  let now: @Sendable () -> Int64
  /// A clock that never goes back, for leases.
  let monotonicNow: @Sendable () -> ContinuousClock.Instant
  package let timing: ClusterTiming
  package let members: ClusterMembers
  package let roles: CallerRoles
  package let credentialRemovals: CredentialRemovals
  package let credentialCopies: MemberCredentialCopies
  package let locks: ClusterLocks
  package let openFiles: OpenFileRegistry
  package let leaseStreams: LeaseStreams
  package let generations: GenerationRegistry
  package let formatLevels: FormatLevels
  package let quotas: ClusterQuotas
  package let tasks: StoredTasks
  package let healing: ReadHealing
  package let storeReleases: DamagedStoreReleases
  /// Returns the attributes of the directories from the root to the home, if known.
  let ancestorAttributes = Mutex<(@Sendable () async -> [AttributesPart]?)?>(nil)
  /// The inode numbers reserved for principals.
  let reservedNumbers = Mutex(ReservedInodeNumbers())
  /// Bytes of sealed sectors and tree nodes sent to callers.
  let sealedBytesSent = Atomic<UInt64>(0)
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
    self.memberChainDigest = member.credential.chainDigest
    self.verifier = verifier
    self.signatures = signatures
    self.now = now
    self.monotonicNow = uptime
    self.chains = CertificateChainCache(verifier: verifier)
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
    self.credentials = CredentialIndex(home: self.home.directory)
    self.changeFeed = ChangeFeed(
      incarnation: self.incarnation.number.rawValue, after: store.status().appliedIndex.rawValue)
    self.leases = LeaseKeeper(self.replica, generation: generation, now: uptime)
    self.state = LeaderState(
      .init(
        nextInode: counts.nextInode, generations: GenerationAllocator(next: nextGeneration), inodeCount: counts.inodes,
        files: LocksAndOpenInodes(locks: LeaderLockTable(at: uptime()), openInodes: OpenInodes())))
    self.members = ClusterMembers(store: store, replica: self.replica, home: self.home, credentials: self.credentials)
    let log = ClusterLog(
      store: store, replica: self.replica, home: self.home, members: self.members, leases: self.leases,
      state: self.state, now: now, monotonicNow: uptime)
    self.log = log
    self.roles = CallerRoles(
      log: log, credentials: self.credentials, remotePrincipals: remotePrincipals, ownCredential: member.credential)
    self.credentialRemovals = CredentialRemovals(log: log, credentials: self.credentials)
    self.credentialCopies = MemberCredentialCopies(log: log)
    self.locks = ClusterLocks(log: log, roles: self.roles, state: self.state.part(\.files))
    self.openFiles = OpenFileRegistry(log: log, state: self.state.part(\.files.openInodes))
    self.generations = GenerationRegistry(log: log, state: self.state.part(\.generations))
    self.formatLevels = FormatLevels(log: log)
    self.leaseStreams = LeaseStreams(log: log, leases: self.leases, formatLevels: self.formatLevels)
    self.quotas = ClusterQuotas(log: log, roles: self.roles, formatLevels: self.formatLevels)
    self.tasks = StoredTasks(log: log)
    self.healing = ReadHealing(store: store)
    self.storeReleases = DamagedStoreReleases(log: log)
    self.chains.add(member.credential, digest: self.memberChainDigest)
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
      self?.formatLevels.noteFormatLevel(in: entries)
      // Do this last: watches check the credentials of their callers, which must be current.
      self?.changeFeed.append(entries)
    }
    self.replica.setObserver(observer)
    guard self.replica.startIfThreadAvailable() else { throw .notServing }
    // The process may have crashed before it has updated the header, or the store comes from a snapshot.
    if self.formatLevel > .first { store.requestHeaderUpdate() }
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

  private func loadCredentials() async throws(SectorError) {
    let inodes: [UInt64]
    do throws(StoreError) {
      let store = self.store
      inodes = try await store.runOnReaderThread { () throws(StoreError) in try store.inodes(flag: .credential) }
      try MemberCredentialCopies.noteCredentialFacts(of: store, in: self.credentials)
    } catch {
      throw self.log.errorNamingDamage(error)
    }
    for inode in inodes {
      let file = FileID(generation: self.generation, inode: InodeNumber(inode))
      do throws(SectorError) {
        let record = try await self.log.possiblyStaleRecord(file, translating: self.log.errorNamingDamage)
        if let record { self.credentials.note(record, at: .zero) }
      } catch {
        // Skip a damaged credential: only its owner can no longer call.
        guard case .dataLoss = error else { throw error }
        self.credentials.noteDamage(of: file)
      }
    }
    self.credentials.finishLoading()
  }

  /// Updates the index of credentials. Every member needs it to decide which principals may call.
  private func updateCredentialIndex(_ entries: [AppliedEntry]) {
    for entry in entries {
      for fact in entry.facts { MemberCredentialCopies.note(fact, at: entry.index, in: self.credentials) }
      for change in entry.records {
        switch change {
        case .put(let stored):
          guard stored.flags.contains(.credential), let record = try? InodeRecord(serialized: stored.bytes) else {
            continue
          }
          self.credentials.note(record, at: entry.index)
        case .remove(let inode):
          self.credentials.noteRemoval(
            of: FileID(generation: self.generation, inode: InodeNumber(inode)), at: entry.index)
        }
      }
    }
  }

  /// The newest durable records of several inodes, all as of the same moment.
  package func records(_ files: [FileID]) async throws(SectorError) -> [InodeRecord?] {
    try await self.waitUntilCurrent()
    var records: [InodeRecord?] = []
    for file in files { records.append(try await self.log.possiblyStaleRecord(file)) }
    if files.count < 2 { return records }
    // Versions only increase. So records that are equal in two consecutive reads were all current between these reads.
    for _ in 0..<Self.consistentReadAttemptsMax {
      var again: [InodeRecord?] = []
      for file in files { again.append(try await self.log.possiblyStaleRecord(file)) }
      if zip(records, again).allSatisfy({ $0?.version == $1?.version }) { return again }
      records = again
    }
    throw .busy
  }

  private static let consistentReadAttemptsMax = 32

  // MARK: Signatures

  /// The certificate chain of a signer; nil if the digest is unknown.
  package func chain(_ digest: Digest32) async throws(SectorError) -> CertificateChain? {
    if let known = self.chains.chain(digest) { return known }
    guard let key = Digest(digest.bytes) else { return nil }
    let stored = try await self.log.readFromDisk { store throws(StoreError) in try store.certificate(key) }
    guard let stored else { return nil }
    guard Digest32(sha256: stored) == digest, let chain = try? CertificateChain(bytes: stored),
      self.chains.addStoredIfTrusted(chain, digest: digest)
    else { throw .dataLoss(nil, place: .store("certificate")) }
    return chain
  }

  /// Returns the key that verifies a signer's stored signatures, even if its certificate has expired; nil if the signer
  /// is unknown.
  ///
  /// - Parameter digest: the digest of the signer's certificate chain.
  private func keyOfSignerChain(_ digest: Digest32) async throws(SectorError) -> VerifyingKey? {
    if let key = self.chains.key(digest) { return key }
    guard let chain = try await self.chain(digest) else { return nil }
    // The cache may have been emptied since, because it was full. A missing key would count as damage of the record.
    return self.chains.key(digest) ?? (try? self.verifier.verifyAsOfIssue(chain))?.verifyingKey
  }

  /// Verifies the acceptance and the signatures of a stored record. Results are cached, so repeated calls cost almost
  /// nothing.
  ///
  /// - Throws: `dataLoss` if a signature does not match.
  package func verify(_ record: InodeRecord) async throws(SectorError) {
    guard let acceptance = record.acceptance, let key = try await self.keyOfSignerChain(acceptance.signerChainDigest),
      acceptance.signature.isValid(
        digest: record.acceptanceDigest, purpose: .acceptance, key: key, cache: self.signatures)
    else { throw .dataLoss(record.fileID, place: .record) }
    try await self.verifyPart(record.content, of: record)
    try await self.verifyPart(record.attributes, of: record)
    try await self.verifyPart(record.links, of: record)
  }

  private func verifyPart<Part>(_ part: Signed<Part>, of record: InodeRecord) async throws(SectorError) {
    guard let key = try await self.keyOfSignerChain(part.signerChainDigest),
      part.signature.isValid(digest: part.digest, purpose: Part.purpose, key: key, cache: self.signatures)
    else { throw .dataLoss(record.fileID, place: .record) }
  }

  /// Signs all digests with one signature, and caches it as verified.
  func sign(_ digests: [Digest32], purpose: SigningPurpose) throws(SectorError) -> [BatchSignature] {
    do { return try self.member.key.sign(digests, purpose: purpose, cache: self.signatures) } catch {
      throw .internalFault("signing")
    }
  }

  /// Signs all receipts with one signature.
  package func sign(_ receipts: [CommitReceipt]) throws(SectorError) -> [BatchSignature] {
    try self.sign(receipts.map(\.digest), purpose: .receipt)
  }

  /// The digest of this member's certificate chain. This member signs acceptances and receipts.
  package var signer: Digest32 { self.memberChainDigest }

  package var memberPath: TreePath { self.member.credential.path }

  var date: Date { Date(timeIntervalSince1970: Double(self.now()) / 1e9) }

  // MARK: Sectors

  /// Reads consecutive sectors or tree nodes of a version. Heals damaged ones from other members if possible.
  ///
  /// - Throws: `versionGone` if the version is no longer kept; `dataLoss` if the data on disk is damaged and no other
  ///   member has a good copy; `notServing` if a member cannot be asked, or the disk fails to store or return its copy.
  package func read(
    _ file: FileID, level: Int, indexes: Range<UInt64>, version: Version
  ) async throws(SectorError) -> BlockContents {
    try self.log.requireOwnGeneration(file)
    let span = RecordedSpan.begin("read sectors")
    defer { span?.end() }
    do {
      return try await self.healing.readHealing(
        inode: file.inode.rawValue, level: UInt8(clamping: level), indexes: indexes, version: version.rawValue)
    } catch {
      throw self.log.error(error)
    }
  }

  /// Keeps a version readable for as long as the returned pin exists. The version must still be kept; nil stands for
  /// the newest one.
  package func pin(_ file: FileID, version: Version?) throws(SectorError) -> Pin {
    try self.log.requireOwnGeneration(file)
    return try self.log.translating(self.store.pin(file.inode.rawValue, version: version?.rawValue))
  }

  // MARK: Inode numbers

  /// Allocates inode numbers that are never reused. Durable on return.
  package func allocateInodes(_ count: UInt32) async throws(SectorError) -> UInt64 {
    try await self.allocateInodes(count, for: nil)
  }

  /// Allocates inode numbers, and reserves them if a principal will create the inodes itself.
  ///
  /// - Parameter principal: that principal; nil for filesystem services.
  package func allocateInodes(_ count: UInt32, for principal: TreePath?) async throws(SectorError) -> UInt64 {
    guard count > 0, count <= SectorLimits.inodeAllocationMax else { throw .invalid(field: "count") }
    let term = try await self.requireLeadingTerm()
    // Use a single lock, so that the numbers follow the order of the log.
    // Check the term: in a later one, another leader may have allocated the same numbers.
    let (first, pending) = try self.state.withLock(in: term) { state throws(SectorError) in
      let numbers: Range<UInt64> = state.nextInode..<state.nextInode + UInt64(count)
      let next = Change.Fact(ClusterLog.nextInodeFactKey, number: numbers.upperBound)
      let pending: PendingChange
      if let principal {
        do throws(StoreError) {
          pending = try self.assignInodeNumbers(numbers, to: principal, in: term) { fact throws(StoreError) in
            try self.replica.propose(Change(facts: [next, fact]), term: term)
          }
        } catch {
          throw self.log.error(error)
        }
      } else {
        pending = try self.log.propose(Change(facts: [next]), in: term)
      }
      state.nextInode = numbers.upperBound
      return (numbers.lowerBound, pending)
    }
    try await self.log.waitUntilDurable(pending)
    return first
  }

  /// Stores the path of a member's process. Durable on return.
  package func setPath(_ path: TreePath, of member: MemberID) async throws(SectorError) {
    try await self.requireLeadingTerm()
    try await self.log.write([ClusterMembers.memberFact(member, path: path)], in: nil)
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
