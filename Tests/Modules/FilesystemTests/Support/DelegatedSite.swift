// SPDX-License-Identifier: Apache-2.0

import Inodes
import Pacing
import SectorStore
import Sectors
import Synchronization
import TestClusters
import TestDomains
import Transport
import Trust

@testable import Filesystem

/// A domain whose directory `/site` has its own cluster, of generation 2. Both clusters have real stores and a
/// filesystem service each. The services reach the other cluster by function calls.
struct DelegatedSite {
  let domain: InProcessDomain
  let root: SectorCluster
  let site: SectorCluster
  let rootFilesystem: Filesystem
  let siteFilesystem: Filesystem
  /// Gates between the filesystem services and the two clusters.
  let rootGate: Gate
  let siteGate: Gate
  /// The clock of the site's filesystem services.
  let clock: TestClock

  static let generation = Generation(2)
  static let path = TestDomains.path("/site")

  /// Creates another, independent filesystem service of the root directory.
  let anotherRootFilesystem: @Sendable () async throws -> Filesystem
  /// Creates another, independent filesystem service of the site.
  let anotherSiteFilesystem: @Sendable () async throws -> Filesystem

  /// Runs `body` with a new site, and removes the site afterwards.
  ///
  /// - Parameters:
  ///   - services: Marks of the site's process.
  ///   - format1NameCountMax: Larger directories get format 2, if both clusters allow it.
  ///   - before: Prepares the directory before it is delegated.
  static func with(
    services: [Service] = [.sector, .filesystem],
    format1NameCountMax: Int = Filesystem.defaultFormat1NameCountMax,
    before: (Filesystem) async throws -> Void = { _ in },
    _ body: (DelegatedSite) async throws -> Void
  ) async throws {
    try await InProcessDomain.with { domain in
      try await domain.withGroup { root in
        try await Self.with(domain, root, services, format1NameCountMax, before, body)
      }
    }
  }

  private static func with(
    _ domain: InProcessDomain, _ root: SectorCluster, _ services: [Service], _ format1NameCountMax: Int,
    _ before: (Filesystem) async throws -> Void,
    _ body: (DelegatedSite) async throws -> Void
  ) async throws {
    let gates = (root: Gate(), site: Gate())
    let clock = TestClock()
    let volumes = (root: InProcessVolumes(), site: InProcessVolumes())
    let anotherRoot: @Sendable () async throws -> Filesystem = {
      try await FilesystemParts(
        sectors: root, identity: domain.process.credential, keys: domain.process.keys, pool: domain.pool,
        volumes: volumes.root, format1NameCountMax: format1NameCountMax, now: presentTime
      ).core
    }
    let rootFilesystem = try await anotherRoot()
    try await rootFilesystem.makeDirectory("/site")
    try await before(rootFilesystem)
    let nas = try domain.principal(.process, "/site/nas1", services: services)
    let admission = try await rootFilesystem.add(nas)
    // The directory's key, which the process would open with its readcap.
    let place = try await rootFilesystem.resolvedPath(of: Self.path, for: InProcessDomain.owner, follow: false)
    guard let key = place.found?.state.key else { throw FilesystemError.noKey(admission.credentialDirectory) }
    try await domain.withCluster(serving: Self.path, by: nas, admission, below: root) { site in
      volumes.root.set(
        site.generation, GatedVolume(base: site, gate: gates.site, caller: domain.process.credential))
      volumes.site.set(.root, GatedVolume(base: root, gate: gates.root, caller: nas.credential))
      let ancestors = [FilesystemHome.Cluster(generation: .root, path: .root, fileID: .rootDirectory)]
      let another: @Sendable () async throws -> Filesystem = {
        try await FilesystemParts(
          sectors: site, identity: nas.credential, keys: nas.keys, pool: domain.pool,
          home: FilesystemHome(path: Self.path, fileID: admission.credentialDirectory, key: key, ancestors: ancestors),
          volumes: volumes.site,
          neighbours: RemoteLookups(
            parent: {
              Redirection(directory: .root, processes: [.init(path: TestDomains.path("/node1"), addresses: [])])
            }, history: { try await KeyInheritance(core: rootFilesystem).history(of: $0) }),
          format1NameCountMax: format1NameCountMax, now: { clock.now }
        ).core
      }
      try await body(
        DelegatedSite(
          domain: domain, root: root, site: site, rootFilesystem: rootFilesystem, siteFilesystem: try await another(),
          rootGate: gates.root, siteGate: gates.site, clock: clock, anotherRootFilesystem: anotherRoot,
          anotherSiteFilesystem: another))
    }
  }

  /// Number of the site's inodes that are marked as pending.
  var markedCount: Int {
    get throws { try self.site.store.inodes(flag: .pendingMark).count }
  }
}

/// A clock that tests can advance.
final class TestClock: Sendable {
  private let offset = Mutex<Int64>(0)

  /// Nanoseconds since 1970 UTC.
  var now: Int64 { presentTime() + self.offset.withLock { $0 } }

  func advance(seconds: Int64) { self.offset.withLock { $0 += seconds * 1_000_000_000 } }
}

/// Sits between a service and a cluster, and simulates failures: of the service, the network or the cluster.
final class Gate: Sendable {
  struct Closed: Error {}

  private struct Interruption {
    var left: Int
    let body: @Sendable () async -> Void
  }

  private let interruption = Mutex<Interruption?>(nil)

  let roundTrips = Mutex(RoundTrips.withoutNetwork)

  /// Added to the cluster's term, as by a restore.
  let termOffset = Mutex<UInt64>(0)

  /// Whether callers learn that a commit has entered the log, as at the leader.
  let signalsProposals = Mutex(false)
  /// Runs after each successful commit.
  let beforeAnswer = Mutex<(@Sendable () async -> Void)?>(nil)

  /// Whether versions are not kept for readers, as over a network.
  let dropsPins = Mutex(false)

  /// Whether reads of inodes that do not exist are refused, as the sector service does for a process from below.
  let hidesMissingInodes = Mutex(false)

  /// Whether questions about quotas and open files are refused.
  let hidesFacts = Mutex(false)

  /// Runs `body` once, just before the request that follows `count` others.
  func interrupt(after count: Int, _ body: @escaping @Sendable () async -> Void) {
    self.interruption.withLock { $0 = Interruption(left: count, body: body) }
  }

  /// Returns whether the interruption has happened, and cancels it otherwise.
  func endInterruption() -> Bool {
    self.interruption.withLock { interruption in
      defer { interruption = nil }
      return interruption == nil
    }
  }

  fileprivate func arrive() async {
    let body = self.interruption.withLock { interruption -> (@Sendable () async -> Void)? in
      guard let present = interruption else { return nil }
      if present.left == 0 {
        interruption = nil
        return present.body
      }
      interruption?.left -= 1
      return nil
    }
    // A detached task, so that the interruption does not share the caller's confirmed reads.
    if let body { await Task.detached { await body() }.value }
  }

  private let left = Mutex<Int?>(nil)
  private let count = Mutex(0)

  /// Number of commits that have passed.
  var passed: Int { self.count.withLock { $0 } }

  private let isLosingAnswers = Mutex(false)

  /// From now on, commits succeed but their answers are lost.
  func loseAnswers() { self.isLosingAnswers.withLock { $0 = true } }

  func open() {
    self.left.withLock { $0 = nil }
    self.isLosingAnswers.withLock { $0 = false }
    self.isCutOff.withLock { $0 = false }
    self.commitRefusal.withLock { $0 = nil }
    self.refusal.withLock { $0 = nil }
  }

  private let commitRefusal = Mutex<SectorError?>(nil)
  private let refusedCount = Mutex(0)

  /// Number of commits that failed because of ``refuseCommits(_:)``.
  var refusedCommitCount: Int { self.refusedCount.withLock { $0 } }

  /// From now on, commits fail with this error. They are not applied.
  func refuseCommits(_ error: SectorError) { self.commitRefusal.withLock { $0 = error } }

  /// From now on, commits fail with `leadershipLost`, which leaves their result open. They are not applied.
  func loseLead() { self.refuseCommits(.leadershipLost) }

  private let isCutOff = Mutex(false)

  /// From now on, the cluster is unreachable, also for reads.
  func cutOff() { self.isCutOff.withLock { $0 = true } }

  private let refusal = Mutex<SectorError?>(nil)

  /// From now on, all requests fail with this error.
  func refuse(_ error: SectorError) { self.refusal.withLock { $0 = error } }

  fileprivate func reach() throws(SectorError) {
    if let refusal = self.refusal.withLock({ $0 }) { throw refusal }
    if self.isCutOff.withLock({ $0 }) { throw .unreachable(0) }
  }

  fileprivate func answer() throws(SectorError) {
    if self.isLosingAnswers.withLock({ $0 }) { throw .notServing }
  }

  func close(after count: Int) { self.left.withLock { $0 = count } }

  fileprivate func pass() throws(SectorError) {
    try self.reach()
    if let refusal = self.commitRefusal.withLock({ $0 }) {
      self.refusedCount.withLock { $0 += 1 }
      throw refusal
    }
    let mayPass = self.left.withLock { left in
      guard let count = left else { return true }
      left = max(0, count - 1)
      return count > 0
    }
    guard mayPass else { throw .unreachable(0) }
    self.count.withLock { $0 += 1 }
  }
}

/// A cluster behind a gate.
struct GatedVolume: Volume {
  private final class DroppedPin: BestEffortPin {}

  let base: SectorCluster
  let gate: Gate
  let caller: VerifiedCredential

  var generation: Generation { self.base.generation }
  var sectorSize: Int { self.base.sectorSize }
  var roundTrips: RoundTrips { self.gate.roundTrips.withLock { $0 } }

  private func requireVisible(_ file: FileID) async throws(SectorError) {
    guard self.gate.hidesMissingInodes.withLock({ $0 }) else { return }
    if try await self.base.record(file) == nil { throw .permissionDenied }
  }

  func record(_ file: FileID) async throws(SectorError) -> InodeRecord? {
    await self.gate.arrive()
    try self.gate.reach()
    try await self.requireVisible(file)
    return try await self.base.record(file)
  }
  func records(for query: RecordQuery, workers: CryptoThreadPool) async throws(SectorError) -> [InodeRecord?] {
    await self.gate.arrive()
    try self.gate.reach()
    return try await self.base.records(for: query)
  }
  func possiblyStaleRecord(_ file: FileID) async throws(SectorError) -> InodeRecord? {
    try self.gate.reach()
    return try await self.base.possiblyStaleRecord(file)
  }
  func verify(_ record: InodeRecord) async throws(SectorError) { try await self.base.verify(record) }
  func read(
    _ file: FileID, level: Int, indexes: Range<UInt64>, version: Version
  ) async throws(SectorError) -> BlockContents {
    await self.gate.arrive()
    try self.gate.reach()
    try await self.requireVisible(file)
    // The sector service needs the record to check the caller's permission.
    if self.gate.dropsPins.withLock({ $0 }), try await self.base.record(file) == nil { throw .notFound(file) }
    return try await self.base.read(file, level: level, indexes: indexes, version: version)
  }
  func pinFile(_ file: FileID, version: Version) async throws(SectorError) -> any BestEffortPin {
    await self.gate.arrive()
    try self.gate.reach()
    if self.gate.dropsPins.withLock({ $0 }) { return DroppedPin() }
    return try await self.base.pinFile(file, version: version)
  }
  func perform(_ commit: Commit, by committer: VerifiedCredential) async throws(SectorError) -> CommitSuccess {
    await self.gate.arrive()
    try self.gate.pass()
    let receiver = self.gate.signalsProposals.withLock { $0 } ? ProposalSignal.receiver : nil
    let outcome = try await ProposalSignal.$receiver.withValue(receiver) {
      () async -> Result<CommitSuccess, SectorError> in
      do throws(SectorError) { return .success(try await self.base.perform(commit, by: committer)) } catch {
        return .failure(error)
      }
    }.get()
    await self.gate.beforeAnswer.withLock { $0 }?()
    try self.gate.answer()
    return outcome
  }
  func result(of operation: OperationID, by principal: TreePath) async throws(SectorError) -> [UInt8]? {
    try self.gate.reach()
    guard let owner = self.base.roles.sessionOwner(principal, actedForBy: self.caller) else { throw .permissionDenied }
    return try await self.base.result(of: operation, by: owner)
  }
  func holdsCredentials(atOrBelow directory: FileID) async throws(SectorError) -> Bool {
    try self.gate.reach()
    return try await self.base.holdsCredentials(atOrBelow: directory)
  }
  func usage() async throws(SectorError) -> VolumeUsage { try await self.base.usage() }
  func shares(of person: TreePath?, onlyHandovers: Bool, for process: VerifiedCredential) async throws(SectorError)
    -> ShareIndex.Found
  {
    try self.gate.reach()
    return try await self.base.shares(of: person, onlyHandovers: onlyHandovers, for: self.caller)
  }

  func use(of key: Digest32?, for process: VerifiedCredential) async throws(SectorError) -> KeyUse {
    try self.gate.reach()
    return try await self.base.use(of: key, for: self.caller)
  }

  func report(_ removal: ReportedRemoval, by process: VerifiedCredential) async throws(SectorError) {
    try self.gate.reach()
    return try await self.base.report(removal, by: self.caller)
  }

  func quotas(covering file: FileID, owner: TreePath?, for process: VerifiedCredential) async throws(SectorError)
    -> [Quota]
  {
    try self.gate.reach()
    if self.gate.hidesFacts.withLock({ $0 }) { throw .permissionDenied }
    return try await self.base.quotas(covering: file, owner: owner, for: process)
  }
  func space(below directory: FileID, owners: [TreePath], for process: VerifiedCredential) async throws(SectorError)
    -> UsableSpace
  {
    try self.gate.reach()
    return try await self.base.space(below: directory, owners: owners, for: self.caller)
  }

  func quotaSettings(for process: VerifiedCredential) async throws(SectorError) -> [QuotaSetting] {
    try self.gate.reach()
    return try await self.base.quotaSettings(for: self.caller)
  }
  func appliedTerm() async throws(SectorError) -> UInt64 {
    try await self.base.appliedTerm() + self.gate.termOffset.withLock { $0 }
  }
  func topLevelInodes() async throws(SectorError) -> [UInt64] { try await self.base.topLevelInodes() }
  func incarnationNumber() async throws(SectorError) -> UInt64 { try await self.base.incarnationNumber() }

  func changeLock(_ request: LockRequest, on file: FileID) async throws(SectorError) -> SuccessfulLockChange {
    try self.gate.reach()
    guard try await self.base.mayLock(file, for: self.caller) else { throw .permissionDenied }
    let change = try await self.base.changeLock(request, on: file)
    try self.gate.answer()
    return change
  }
  func conflictingLock(against request: LockRequest, on file: FileID) async throws(SectorError) -> ConflictingLock? {
    try self.gate.reach()
    guard try await self.base.mayLock(file, for: self.caller) else { throw .permissionDenied }
    return try await self.base.conflictingLock(against: request, on: file)
  }
  func renewLocksReturningLost(of holders: [LockHolder]) async throws(SectorError) -> [LockHolder] {
    try self.gate.reach()
    return try await self.base.renewLocksReturningLost(of: holders)
  }
  func keepOpen(_ opened: [OpenInode], closed: [LockHolder]) async throws(SectorError) {
    await self.gate.arrive()
    try self.gate.reach()
    try await self.base.openFiles.keepOpen(opened, closed: closed, for: self.caller, in: self.base)
  }
  func filesNotOpen(among files: [FileID]) async throws(SectorError) -> [FileID]? {
    try self.gate.reach()
    if self.gate.hidesFacts.withLock({ $0 }) { throw .permissionDenied }
    return try await self.base.filesNotOpen(among: files)
  }
  func register(session: [UInt8], owner: TreePath) async throws(SectorError) {
    guard let owner = self.base.roles.sessionOwner(owner, actedForBy: self.caller) else { throw .permissionDenied }
    try await self.base.openSession(owner: owner, adopting: session)
  }
  func allocateInodes(_ count: UInt32) async throws(SectorError) -> UInt64 {
    try await self.base.allocateInodes(count)
  }
  func setTask(_ id: String, _ value: [UInt8]) async throws(SectorError) {
    try self.gate.pass()
    guard self.base.roles.isClusterWideFilesystemService(self.caller) else { throw .permissionDenied }
    try await self.base.setTask(id, value)
    try self.gate.answer()
  }
  func lastLockToken() async throws(SectorError) -> UInt64 {
    try self.gate.reach()
    return try await self.base.lastLockToken()
  }
  func freezeState() async throws(SectorError) -> FreezeState { try await self.base.freezeState() }
  func setFreeze(_ state: FreezeState, by process: VerifiedCredential) async throws(SectorError) {
    try self.gate.pass()
    guard self.base.roles.isAncestorFilesystemService(self.caller) else { throw .permissionDenied }
    try await self.base.setFreeze(state, by: self.caller.path)
    try self.gate.answer()
  }
}

extension Filesystem {
  /// The cluster that the service is a member of.
  var group: SectorCluster {
    guard let member else { fatalError("the service is a gateway") }
    return member
  }
}

extension Filesystem {
  /// Completes or undoes changes across clusters that were interrupted.
  ///
  /// - Parameter age: nanoseconds after which a mark counts as left over from an interrupted change.
  /// - Returns: the number of inodes whose mark was removed.
  func settleMarks(olderThan age: Int64) async throws(FilesystemError) -> Int {
    var round = MarkedInodeScan(countMax: .max)
    return try await self.cleanUpMarkedInodes(&round, stepsOlderThan: age, uploadsOlderThan: nil).settled
  }
}
