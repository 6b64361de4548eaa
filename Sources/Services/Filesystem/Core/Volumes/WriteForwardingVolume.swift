// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Pacing
internal import SectorStore
internal import Sectors
internal import Trust

/// The storage of this process's cluster, while another member may be the leader. This process resolves paths, checks
/// permissions, seals and signs. Then it sends the finished commit to the leader. Other operations that need the leader
/// also go there.
///
/// The client's request itself never goes to the leader, because the leader would check it with this process's
/// permissions instead of the client's.
///
/// Clients that follow `NOT_LEADER` get that error instead, and send their request to the leader; see
/// `LeaderOnlyHeader`. But they cannot repeat changes to open files and some streamed writes there. So this process
/// sends the commits of these to the leader.
struct WriteForwardingVolume: Volume {
  let own: any Volume
  let remoteVolumes: any RemoteVolumeSource
  /// The directory that the cluster serves.
  let directory: (path: TreePath, id: FileID)

  var generation: Generation { self.own.generation }
  var sectorSize: Int { self.own.sectorSize }
  var roundTrips: RoundTrips { self.own.roundTrips }

  private func performHereOrAtLeader<Value>(
    _ body: (any Volume) async throws(SectorError) -> Value
  ) async throws(SectorError) -> Value {
    var known: KnownProcess?
    do throws(SectorError) { return try await body(self.own) } catch {
      switch error {
      // These operations are idempotent, so repeat them at the leader.
      case .notLeader(let leader): known = leader
      case .leadershipLost: break
      default: throw error
      }
    }
    let leader: any Volume = try await self.leader()
    // Waiting for a silent former leader would cost the locks that this member renews.
    if let known { leader.preferLeader(known.path) }
    return try await body(leader)
  }

  private func leader() async throws(SectorError) -> any Volume {
    // Confirm earlier reads, which may have been stale. Later reads must include the leader's changes.
    try await ReadConfirmation.confirm()
    return try await self.remoteVolumes.volume(self.generation, serving: self.directory.path, self.directory.id)
  }

  func perform(_ commit: Commit, by committer: VerifiedCredential) async throws(SectorError) -> CommitSuccess {
    let confirmation = ReadConfirmation.currentDeferred.flatMap { $0.unconfirmedTerm == nil ? nil : $0 }
    let mayBeApplied: Bool
    do throws(SectorError) { return try await self.own.perform(commit, by: committer) } catch {
      switch error {
      case .notLeader: mayBeApplied = false
      case .leadershipLost: mayBeApplied = true
      default: throw error
      }
    }
    defer { (self.own as? SectorCluster)?.noteForwardedCommit() }
    guard mayBeApplied else { return try await self.leader().perform(commit, by: committer) }
    do throws(SectorError) { return try await self.repeatAtLeader(commit, by: committer, confirmation) } catch {
      // This error would promise that nothing was done.
      if case .notLeader = error { throw .leadershipLost }
      throw error
    }
  }

  /// Sends a commit to the new leader after this member has lost the leadership. The first attempt may be applied.
  ///
  /// - Parameter confirmation: the group of unconfirmed reads that the commit is based on, if any.
  private func repeatAtLeader(
    _ commit: Commit, by committer: VerifiedCredential, _ confirmation: ReadConfirmation?
  ) async throws(SectorError) -> CommitSuccess {
    let leader = try await self.leader()
    // The commit is based on reads as the leader, and another member may have led since. Its changes to other files,
    // such as a new key of a directory above, would not make this commit fail. So if it was not applied yet, retry the
    // whole operation.
    if let confirmation, let sent = commit.records.first(where: { $0.version > 1 }),
      let stored = try await leader.record(sent.fileID), stored.version < sent.version
    {
      confirmation.markStale()
      throw .busy
    }
    // If the first attempt was applied after all, this one fails with a conflict.
    do throws(SectorError) { return try await leader.perform(commit, by: committer) } catch {
      guard case .conflict = error else { throw error }
      if let receipt = try await self.receiptIfStoredAsSent(of: commit) { return .applied(receipt) }
      // If other changes followed, there is no trace of a commit without operations. Do not report a conflict: the
      // caller would repeat the change, and could append data twice.
      guard commit.operations.isEmpty, try await self.mayHaveBeenApplied(commit) else { throw error }
      throw .leadershipLost
    }
  }

  /// Whether a commit may have been applied: all of its records have been stored as sent, or replaced by newer
  /// versions.
  private func mayHaveBeenApplied(_ commit: Commit) async throws(SectorError) -> Bool {
    for sent in commit.records {
      // The commit may have been applied, and the inode removed later.
      guard let stored = try await self.own.record(sent.fileID) else { continue }
      let isSent = stored.version == sent.version && stored.acceptanceDigest == sent.acceptanceDigest
      guard isSent || stored.version > sent.version else { return false }
    }
    return true
  }

  /// The receipt of a commit whose answer was lost; nil unless all of its records are stored as sent.
  private func receiptIfStoredAsSent(of commit: Commit) async throws(SectorError) -> CommitReceipt? {
    guard !commit.records.isEmpty else { return nil }
    var records: [InodeRecord] = []
    for sent in commit.records {
      guard let stored = try await self.own.record(sent.fileID), stored.version == sent.version,
        stored.acceptanceDigest == sent.acceptanceDigest
      else { return nil }
      records.append(stored)
    }
    // The log index and the members are unknown, because the answer was lost.
    return CommitReceipt(
      records: records, logIndex: 0, members: [],
      acceptancesDigest: Digest32(sha256: records.flatMap { $0.acceptanceDigest.bytes }))
  }

  func register(session: [UInt8], owner: TreePath) async throws(SectorError) {
    try await self.performHereOrAtLeader { volume throws(SectorError) in
      try await volume.register(session: session, owner: owner)
    }
  }

  func allocateInodes(_ count: UInt32) async throws(SectorError) -> UInt64 {
    try await self.performHereOrAtLeader { volume throws(SectorError) in try await volume.allocateInodes(count) }
  }

  func setFreeze(_ state: FreezeState, by process: VerifiedCredential) async throws(SectorError) {
    try await self.performHereOrAtLeader { volume throws(SectorError) in try await volume.setFreeze(state, by: process)
    }
  }

  func changeLock(_ request: LockRequest, on file: FileID) async throws(SectorError) -> SuccessfulLockChange {
    try await self.performHereOrAtLeader { volume throws(SectorError) in try await volume.changeLock(request, on: file)
    }
  }

  func conflictingLock(against request: LockRequest, on file: FileID) async throws(SectorError) -> ConflictingLock? {
    try await self.performHereOrAtLeader { volume throws(SectorError) in
      try await volume.conflictingLock(against: request, on: file)
    }
  }

  func lastLockToken() async throws(SectorError) -> UInt64 {
    try await self.performHereOrAtLeader { volume throws(SectorError) in try await volume.lastLockToken() }
  }

  func renewLocksReturningLost(of holders: [LockHolder]) async throws(SectorError) -> [LockHolder] {
    try await self.performHereOrAtLeader { volume throws(SectorError) in
      try await volume.renewLocksReturningLost(of: holders)
    }
  }

  func keepOpen(_ opened: [OpenInode], closed: [LockHolder]) async throws(SectorError) {
    try await self.performHereOrAtLeader { volume throws(SectorError) in
      try await volume.keepOpen(opened, closed: closed)
    }
  }

  func filesNotOpen(among files: [FileID]) async throws(SectorError) -> [FileID]? {
    try await self.performHereOrAtLeader { volume throws(SectorError) in try await volume.filesNotOpen(among: files) }
  }

  func setTask(_ id: String, _ value: [UInt8]) async throws(SectorError) {
    do throws(SectorError) { try await self.own.setTask(id, value) } catch {
      switch error {
      case .notLeader, .leadershipLost: try await self.leader().setTask(id, value)
      default: throw error
      }
    }
  }

  // MARK: Local operations

  func record(_ file: FileID) async throws(SectorError) -> InodeRecord? {
    try await Retry.duringElection { () async throws(SectorError) in try await self.own.record(file) }
  }
  func records(for query: RecordQuery, workers: CryptoThreadPool) async throws(SectorError) -> [InodeRecord?] {
    try await Retry.duringElection { () async throws(SectorError) in
      try await self.own.records(for: query, workers: workers)
    }
  }
  func possiblyStaleRecord(_ file: FileID) async throws(SectorError) -> InodeRecord? {
    try await self.own.possiblyStaleRecord(file)
  }
  func verify(_ record: InodeRecord) async throws(SectorError) { try await self.own.verify(record) }
  func read(
    _ file: FileID, level: Int, indexes: Range<UInt64>, version: Version
  ) async throws(SectorError) -> BlockContents {
    try await self.own.read(file, level: level, indexes: indexes, version: version)
  }
  func pinFile(_ file: FileID, version: Version) async throws(SectorError) -> any BestEffortPin {
    try await self.own.pinFile(file, version: version)
  }
  func result(of operation: OperationID, by principal: TreePath) async throws(SectorError) -> [UInt8]? {
    try await Retry.duringElection { () async throws(SectorError) in
      try await self.own.result(of: operation, by: principal)
    }
  }
  func holdsCredentials(atOrBelow directory: FileID) async throws(SectorError) -> Bool {
    try await Retry.duringElection { () async throws(SectorError) in
      try await self.own.holdsCredentials(atOrBelow: directory)
    }
  }
  func usage() async throws(SectorError) -> VolumeUsage { try await self.own.usage() }
  func shares(of person: TreePath?, onlyHandovers: Bool, for process: VerifiedCredential) async throws(SectorError)
    -> ShareIndex.Found
  {
    try await self.own.shares(of: person, onlyHandovers: onlyHandovers, for: process)
  }
  func use(of key: Digest32?, for process: VerifiedCredential) async throws(SectorError) -> KeyUse {
    try await self.own.use(of: key, for: process)
  }
  func report(_ removal: ReportedRemoval, by process: VerifiedCredential) async throws(SectorError) {
    try await self.own.report(removal, by: process)
  }
  func quotas(covering file: FileID, owner: TreePath?, for process: VerifiedCredential) async throws(SectorError)
    -> [Quota]
  {
    try await self.own.quotas(covering: file, owner: owner, for: process)
  }
  func space(below directory: FileID, owners: [TreePath], for process: VerifiedCredential) async throws(SectorError)
    -> UsableSpace
  {
    try await self.own.space(below: directory, owners: owners, for: process)
  }
  func quotaSettings(for process: VerifiedCredential) async throws(SectorError) -> [QuotaSetting] {
    try await self.own.quotaSettings(for: process)
  }
  func appliedTerm() async throws(SectorError) -> UInt64 { try await self.own.appliedTerm() }
  func topLevelInodes() async throws(SectorError) -> [UInt64] { try await self.own.topLevelInodes() }
  func incarnationNumber() async throws(SectorError) -> UInt64 { try await self.own.incarnationNumber() }
  func freezeState() async throws(SectorError) -> FreezeState { try await self.own.freezeState() }
}
