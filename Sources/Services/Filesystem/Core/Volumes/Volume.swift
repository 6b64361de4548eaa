// SPDX-License-Identifier: Apache-2.0

package import Inodes
package import Pacing
package import SectorStore
package import Sectors
package import Trust

/// The storage of one generation: the sector service of its cluster, in this process or in others.
///
/// Callers need not trust the source of the data: readers verify everything, and the cluster checks every commit.
package protocol Volume: Sendable {
  var generation: Generation { get }
  /// Size of a sector in this generation, in bytes.
  var sectorSize: Int { get }
  /// The round trips on which a commit depends.
  var roundTrips: RoundTrips { get }

  /// The newest record, no older than the beginning of the call; nil when the inode does not exist. Its signatures are
  /// not verified.
  ///
  /// - Throws: `permissionDenied` when this process may not read it; `unreachable` when the cluster cannot be reached.
  func record(_ file: FileID) async throws(SectorError) -> InodeRecord?
  /// The newest records of at most `SectorLimits.readRecordsMax` inodes, each no older than the beginning of the call.
  /// Nil for a record that the caller must read alone, with ``record(_:)``.
  ///
  /// - Parameter workers: parses and verifies the records if the volume has no threads of its own.
  func records(for query: RecordQuery, workers: CryptoThreadPool) async throws(SectorError) -> [InodeRecord?]
  /// A record that may be stale, for attributes that never change. Reads locally if possible.
  func possiblyStaleRecord(_ file: FileID) async throws(SectorError) -> InodeRecord?
  /// Verifies the cluster's acceptance and all signatures of a record.
  ///
  /// - Throws: `dataLoss` when a signature does not match.
  func verify(_ record: InodeRecord) async throws(SectorError)

  /// Reads adjacent sectors or tree nodes of one version, at most 4 MiB. They are not verified.
  ///
  /// - Throws: `versionGone` when the version is no longer stored.
  func read(
    _ file: FileID, level: Int, indexes: Range<UInt64>, version: Version
  ) async throws(SectorError) -> BlockContents
  /// Keeps a version readable as long as the result exists, if the volume supports that. Otherwise, later reads may
  /// throw `versionGone`.
  ///
  /// - Throws: `versionGone` or `notFound` when the version is known to be gone already.
  func pinFile(_ file: FileID, version: Version) async throws(SectorError) -> any BestEffortPin

  /// Performs one commit, which must be entirely in this generation. It is durable on a majority of the cluster when
  /// this returns.
  ///
  /// - Parameter committer: the credential of this process.
  func perform(_ commit: Commit, by committer: VerifiedCredential) async throws(SectorError) -> CommitSuccess
  /// The stored result of an operation; nil when the operation was not applied.
  func result(of operation: OperationID, by principal: TreePath) async throws(SectorError) -> [UInt8]?
  /// Registers a principal's session, so that its operations can be completed here. Other clusters may have it, too.
  /// Idempotent. The registration is durable when this returns.
  func register(session: [UInt8], owner: TreePath) async throws(SectorError)
  /// Reserves `count` inode numbers, and returns the first. They are never reserved again. Durable when this returns.
  func allocateInodes(_ count: UInt32) async throws(SectorError) -> UInt64
  /// Whether a directory contains a credential file at any depth. The answer is no older than the beginning of the
  /// call.
  func holdsCredentials(atOrBelow directory: FileID) async throws(SectorError) -> Bool
  /// Gives a lock to a holder, or releases one; see ``SectorCluster/changeLock(_:on:)``.
  func changeLock(_ request: LockRequest, on file: FileID) async throws(SectorError) -> SuccessfulLockChange
  /// The lock that conflicts with a request; see ``SectorCluster/conflictingLock(against:on:)``.
  func conflictingLock(against request: LockRequest, on file: FileID) async throws(SectorError) -> ConflictingLock?
  /// Renews the leases of at most `LockLimits.renewedHoldersMax` holders. Their locks are valid for `LockLimits.lease`,
  /// counted from before the call.
  ///
  /// - Returns: the holders that have lost their locks.
  func renewLocksReturningLost(of holders: [LockHolder]) async throws(SectorError) -> [LockHolder]
  /// A fencing token that is at least as large as every token that the cluster has given before the call.
  func lastLockToken() async throws(SectorError) -> UInt64
  /// Sends further calls to this member. Does nothing if the volume is local.
  func preferLeader(_ leader: TreePath)
  /// Tells the cluster which files are open at this process; see ``SectorCluster/keepOpen(_:closed:)``. Repeat this
  /// well within `LockLimits.lease`, for at most `LockLimits.renewedHoldersMax` files in a call.
  func keepOpen(_ opened: [OpenInode], closed: [LockHolder]) async throws(SectorError)
  /// The files that no client has open, of at most `LockLimits.renewedHoldersMax`. Leaves out files that the leader
  /// cannot or may not tell about. Nil while a new leader waits for the reports of open files.
  func filesNotOpen(among files: [FileID]) async throws(SectorError) -> [FileID]?
  /// The disk usage of the member that answers.
  func usage() async throws(SectorError) -> VolumeUsage
  /// The number of the cluster's incarnation, which grows with each recovery and restore.
  func incarnationNumber() async throws(SectorError) -> UInt64
  /// The term of the last log entry that the answering member has applied. Each restore changes it.
  func appliedTerm() async throws(SectorError) -> UInt64
  /// The inodes without a directory in this generation. The cluster reads all its records for this.
  func topLevelInodes() async throws(SectorError) -> [UInt64]
  /// The limits on space that this process takes over; see ``SectorCluster/quotaSettings(for:)``.
  func quotaSettings(for process: VerifiedCredential) async throws(SectorError) -> [QuotaSetting]
  /// The quotas that cover a file and an owner, innermost directory first.
  ///
  /// - Throws: `permissionDenied` unless the process serves all names of the file.
  func quotas(covering file: FileID, owner: TreePath?, for process: VerifiedCredential) async throws(SectorError)
    -> [Quota]
  /// The space for a new file.
  func space(below directory: FileID, owners: [TreePath], for process: VerifiedCredential) async throws(SectorError)
    -> UsableSpace
  /// The shared folders of a person, or all; see `ShareIndex.find(of:onlyHandovers:for:)`.
  func shares(of person: TreePath?, onlyHandovers: Bool, for process: VerifiedCredential) async throws(SectorError)
    -> ShareIndex.Found
  /// Whether a key may open files of this generation, or may have; see `KeyUse`.
  ///
  /// - Parameter key: nil to get only the child clusters.
  func use(of key: Digest32?, for process: VerifiedCredential) async throws(SectorError) -> KeyUse
  /// Tells a cluster above about a removed credential.
  func report(_ removal: ReportedRemoval, by process: VerifiedCredential) async throws(SectorError)
  /// Whether the generation accepts commits, as far as the answering member has applied its log.
  func freezeState() async throws(SectorError) -> FreezeState
  /// Sets whether the generation accepts commits. Only filesystem services of the parent cluster may do that. The new
  /// state is durable when this returns, and applies to all commits that are acknowledged later. Idempotent.
  ///
  /// - Parameter process: the credential of this process.
  /// - Throws: `invalid` with the field `state` when the present state does not allow the change.
  func setFreeze(_ state: FreezeState, by process: VerifiedCredential) async throws(SectorError)
  /// Stores a task for the leader's filesystem service, or removes one; see ``SectorCluster/setTask(_:_:)``.
  /// Idempotent.
  func setTask(_ id: String, _ value: [UInt8]) async throws(SectorError)
}

/// The disk usage of a generation.
package struct VolumeUsage: Hashable, Sendable {
  /// Bytes of sectors and tree nodes in use.
  package let usedBytes: UInt64
  /// Bytes that can still be stored.
  package let freeBytes: UInt64
  package let inodes: UInt64

  /// - Parameters:
  ///   - allocatedBytes: size of the data files, which do not shrink when files are removed.
  ///   - diskFreeBytes: bytes by which the data files can grow.
  package init(usedBytes: UInt64, allocatedBytes: UInt64, diskFreeBytes: UInt64, inodes: UInt64) {
    self.usedBytes = usedBytes
    // The values can come from other processes, so avoid overflows.
    let (free, overflows) = diskFreeBytes.addingReportingOverflow(allocatedBytes - min(usedBytes, allocatedBytes))
    self.freeBytes = min(overflows ? .max : free, .max - usedBytes)
    // `statFilesystem` adds the number of free inodes, which is at most that of free sectors.
    self.inodes = min(inodes, .max / 2)
  }

  init(_ status: SectorStatus) {
    self.init(
      usedBytes: status.usedBytes, allocatedBytes: status.usedBytes + status.reusableBytes,
      diskFreeBytes: status.bytesAvailableForData, inodes: status.inodes)
  }
}

/// The result of ``Volume/pinFile(_:version:)``. If the volume supports that, the version stays readable as long as
/// this object exists.
package protocol BestEffortPin: AnyObject, Sendable {}

extension Pin: BestEffortPin {}

extension SectorCluster: Volume {
  package func records(for query: RecordQuery, workers: CryptoThreadPool) async throws(SectorError) -> [InodeRecord?] {
    try await self.records(for: query)
  }

  package func pinFile(_ file: FileID, version: Version) async throws(SectorError) -> any BestEffortPin {
    try self.pin(file, version: version)
  }

  package func register(session: [UInt8], owner: TreePath) async throws(SectorError) {
    // A follower would first confirm that it lacks the session, which costs a round trip.
    _ = try await self.requireLeadingTerm()
    _ = try await self.openSession(owner: SessionOwner(owner), adopting: session)
  }

  package func changeLock(_ request: LockRequest, on file: FileID) async throws(SectorError) -> SuccessfulLockChange {
    try await self.locks.changeLock(request, on: file)
  }

  package func conflictingLock(against request: LockRequest, on file: FileID) async throws(SectorError)
    -> ConflictingLock?
  {
    try await self.locks.conflictingLock(against: request, on: file)
  }

  package func renewLocksReturningLost(of holders: [LockHolder]) async throws(SectorError) -> [LockHolder] {
    try await self.locks.renewLocksReturningLost(of: holders)
  }

  package func keepOpen(_ opened: [OpenInode], closed: [LockHolder]) async throws(SectorError) {
    try await self.openFiles.keepOpen(opened, closed: closed)
  }

  package func filesNotOpen(among files: [FileID]) async throws(SectorError) -> [FileID]? {
    try await self.openFiles.filesNotOpen(among: files)
  }

  package func quotas(covering file: FileID, owner: TreePath?, for process: VerifiedCredential)
    async throws(SectorError) -> [Quota]
  {
    try await self.quotas.possiblyStaleQuotas(covering: file, owner: owner)
  }

  package func space(below directory: FileID, owners: [TreePath], for process: VerifiedCredential)
    async throws(SectorError) -> UsableSpace
  {
    try await UsableSpace(below: directory, owners: owners, for: process, in: self)
  }

  package func quotaSettings(for process: VerifiedCredential) async throws(SectorError) -> [QuotaSetting] {
    try await self.quotas.quotaSettings(for: process)
  }

  package func shares(of person: TreePath?, onlyHandovers: Bool, for process: VerifiedCredential)
    async throws(SectorError)
    -> ShareIndex.Found
  {
    try await ShareIndex(self).find(of: person, onlyHandovers: onlyHandovers, for: process)
  }

  package func use(of key: Digest32?, for process: VerifiedCredential) async throws(SectorError) -> KeyUse {
    try await KeyUse.collect { first throws(SectorError) in
      try await KeyUse.page(of: key, from: first, in: self, for: process)
    }
  }

  package func report(_ removal: ReportedRemoval, by process: VerifiedCredential) async throws(SectorError) {
    try await removal.store(in: self, by: process)
  }

  package func setTask(_ id: String, _ value: [UInt8]) async throws(SectorError) {
    try await self.tasks.setTask(id, value)
  }

  package func lastLockToken() async throws(SectorError) -> UInt64 { try await self.locks.lastToken() }

  package func usage() async throws(SectorError) -> VolumeUsage { VolumeUsage(self.status()) }

  package func appliedTerm() async throws(SectorError) -> UInt64 { self.store.status().appliedTerm }

  package func incarnationNumber() async throws(SectorError) -> UInt64 { self.changeFeed.incarnation }

  package func freezeState() async throws(SectorError) -> FreezeState {
    try await self.waitUntilCurrent()
    return self.freeze
  }

  package func setFreeze(_ state: FreezeState, by process: VerifiedCredential) async throws(SectorError) {
    try await self.setFreeze(state, by: process.path)
  }
}

/// Gives access to volumes over the network: those of other clusters, and that of this process's own cluster at its
/// leader.
package protocol RemoteVolumeSource: Sendable {
  /// The volume of a generation.
  ///
  /// - Parameters:
  ///   - directory: the directory that the generation serves.
  ///   - id: the file id of that directory.
  /// - Throws: `unreachable` when no process of the cluster is known or can be reached.
  func volume(
    _ generation: Generation, serving directory: TreePath, _ id: FileID
  ) async throws(SectorError) -> any Volume
}

extension Volume {
  package func preferLeader(_ leader: TreePath) {}

  /// The error of this volume as a caller gets it, with the offset in bytes if a block is damaged.
  func failure(_ error: SectorError) -> FilesystemError { FilesystemError(error, sectorSize: self.sectorSize) }
}
