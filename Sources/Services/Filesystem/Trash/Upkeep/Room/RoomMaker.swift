// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import SectorStore
internal import Sectors
internal import Support
internal import Trust

internal import struct Synchronization.Atomic

/// Deletes items in the trash before their time, if that lets a refused write succeed.
///
/// It plans for the whole write, but deletes only as much as the refused commit needs. So a client that announces a
/// large upload and then stops displaces items only in proportion to the data that it has sent.
///
/// Any node makes room in a quota, with the items below its home. Only a cluster's leader makes room on the disk.
struct RoomMaker: Sendable {
  let keeper: TrashKeeper
  var filesystem: Filesystem { self.keeper.filesystem }
  /// The cluster that stores the written files.
  let generation: Generation
  /// The time for finding items, and again for examining them. A client is waiting meanwhile.
  var timeout: Duration = .seconds(10)

  /// Free disk space that the store requires in addition to that for a commit.
  private static let diskMarginByteCount: UInt64 = 1 << 20
  /// If the disk refuses a commit although this much is free, freeing more is unlikely to help.
  private static let freeDiskByteCountMax: UInt64 = 64 << 20
  /// After deleting this much for a full disk, check that space was freed. Other changes could hide less.
  private static let unconfirmedByteCountMax: UInt64 = 4 << 20
  private static let newLeaderPause: Duration = .milliseconds(250)

  /// Nil unless this node stores that generation.
  var replica: SectorCluster? { self.filesystem.role.replica(of: self.generation) }
  /// Only a member knows whether its cluster has never had a trash.
  var mayFindItems: Bool {
    get throws(FilesystemError) { self.replica == nil ? true : try self.keeper.ledger.record != nil }
  }
  private var leader: SectorCluster? { self.replica.flatMap { $0.isLeading ? $0 : nil } }
  private var freeDiskByteCount: UInt64? { self.leader.map { VolumeUsage($0.status()).freeBytes } }

  /// Makes room for a commit that was refused. Returns whether to retry it.
  ///
  /// Under a new leader, this waits for up to one lease, because deleting a file that may be open frees nothing.
  ///
  /// - Throws: the failure that has kept this node from making room. Returns false only if the refusal stands.
  func makeRoom(for commit: Commit, _ request: RoomRequest, after error: FilesystemError) async throws(FilesystemError)
    -> Bool
  {
    let quota: ExceededQuota?
    switch error {
    case .sector(.quotaExceeded(let exceeded)): quota = exceeded
    case .diskFull, .sector(.diskFull):
      if let replica { self.keeper.state.fullDisk.noteRefusalsHandled(of: replica) }
      guard self.leader != nil else { return false }
      quota = nil
    default: return false
    }
    guard request.reach != .nothing, try self.mayFindItems else { return false }
    // A leader with a full disk hands over. Do not forward deletions then, because the new leader may have room.
    let result: Result<Bool, FilesystemError> = await Call.worker(forwarding: quota == nil ? .never : .commits) {
      let deadline: ContinuousClock.Instant = .now + LockLimits.lease + .seconds(2)
      repeat {
        do throws(FilesystemError) {
          return .success(try await self.makeRoom(for: commit, request, exceeding: quota))
        } catch {
          guard error.isConflictWhileMakingRoom else { return .failure(error) }
        }
      } while (try? await Task.sleep(for: Self.newLeaderPause)) != nil && .now < deadline
      return .failure(Task.isCancelled ? .taskStopped : .contended)
    }
    switch result {
    case .success(let fits): return fits
    // The commit's own retry finds the new leader.
    case .failure(.sector(.notLeader)), .failure(.sector(.leadershipLost)): return true
    // Another cluster's outage must not block a save. If the smaller change does not fit either, it gets the cause.
    case .failure(.sector(.unreachable)) where request.isOptional,
      .failure(.parentUnreachable) where request.isOptional:
      return false
    case .failure(let cause):
      guard cause.rulesOutDeleting else { throw cause }
      return false
    }
  }

  /// Counts the bytes that writes could displace in a space, until they reach a number. Deletes nothing.
  func countTrash(in space: Shortage.Space, upTo byteCount: UInt64, for request: RoomRequest)
    async throws(FilesystemError) -> EvictionPlanner.Count
  {
    guard byteCount > 0, try self.mayFindItems else { return EvictionPlanner.Count(byteCount: 0, isComplete: true) }
    var planner: EvictionPlanner = EvictionPlanner(self, request, Shortage(space, missing: byteCount))
    return try await planner.count()
  }

  /// Makes room for one commit if the disk has refused changes of other processes, whose writers are unknown here.
  func makeRoomForUnknownWriters() async throws(FilesystemError) {
    let monitor = self.keeper.state.fullDisk
    guard let replica, monitor.hasUnhandledRefusals(of: replica) else { return }
    // A refusal may still be on its way to a writer in this process.
    try? await Task.sleep(for: .seconds(1))
    guard monitor.hasUnhandledRefusals(of: replica) else { return }
    defer { monitor.noteRefusalsHandled(of: replica) }
    let demand = SpaceDemand(diskByteCount: self.diskByteCount(for: Upload.bufferByteCount))
    let request: RoomRequest = RoomRequest(writer: nil, reach: .allItems)
    _ = try await self.evict(for: demand, of: demand, QuotaLookup(self), request, exceeding: nil)
  }

  /// - Parameter quota: the limit that has refused the commit; nil for the disk.
  private func makeRoom(
    for commit: Commit, _ request: RoomRequest, exceeding quota: ExceededQuota?
  ) async throws(FilesystemError) -> Bool {
    let byteCount: Int = commit.blocks.values.reduce(0) { sum, blocks in
      blocks.runs.reduce(sum + blocks.nodes.count * TreeShape.nodeByteCount) { $0 + $1.ciphertext.count }
    }
    var needed: UInt64 = self.diskByteCount(for: byteCount)
    if quota == nil {
      guard let free = self.freeDiskByteCount, free < Self.freeDiskByteCountMax else { return false }
      // The free space was not enough, whatever the estimate says: other commits need space, too.
      needed = max(needed, free + UInt64(max(byteCount, 1)))
    }
    let removals: Set<FileID> = try await self.filesNotOpen(among: commit.removals)
    var quotas: QuotaLookup = QuotaLookup(self)
    var demand: SpaceDemand = SpaceDemand(diskByteCount: needed)
    demand.growth = try await quotas.growth(storing: commit.records, removing: removals, exceeding: quota)
    var whole = demand
    if let upload = request.upload, let piece = commit.records.first(where: { $0.fileID == upload.file }),
      piece.links.part.count == 0
    {
      let replaced: InodeRecord? = upload.inheritsOwner ? try await upload.replacedFile(in: self.filesystem) : nil
      if let replaced {
        try await quotas.scopes(of: replaced.attributes.part.rules.owner, in: [upload.directory.fileID])
      }
      whole.addRest(of: upload, after: piece, replacing: replaced)
      // Each refusal by the disk can cause a change of leaders, so make room for as much again as has arrived.
      if quota == nil { demand.diskByteCount += min(upload.remainingByteCount, piece.countedByteCount) }
    }
    return try await self.evict(for: demand, of: whole, quotas, request, exceeding: quota)
  }

  /// The free disk space at which the store accepts a commit of this size.
  private func diskByteCount(for byteCount: Int) -> UInt64 {
    guard let status = self.replica?.store.diskSpaceStatus else { return 0 }
    let reserve: Int = status.reserveBytes < status.reserveBytesMax / 4 * 3 ? status.reserveBytesMax : 0
    // The store gives at most half of its free slots to a commit.
    return UInt64(2 * byteCount + reserve) + Self.diskMarginByteCount
  }

  /// Deletes items until `demand` fits, but only if `whole` can fit. Returns whether `demand` fits.
  private func evict(
    for demand: SpaceDemand, of whole: SpaceDemand, _ quotas: QuotaLookup, _ request: RoomRequest,
    exceeding quota: ExceededQuota?
  ) async throws(FilesystemError) -> Bool {
    let searches = self.keeper.state.roomSearches
    let space: Shortage.Space = quota.map { .quota($0.scope) } ?? .disk
    if let replica, replica.freeze != .open { return false }
    try await searches.lock(.space(space, self.generation))
    defer { searches.unlock(.space(space, self.generation)) }
    // Another change may have made room meanwhile.
    let piece: Shortage = try await self.shortage(for: demand, quotas)
    if piece.isEmpty { return true }
    let total: Shortage = try await self.shortage(for: whole, quotas)
    guard self.canReduce(total) else { return false }
    var planner = EvictionPlanner(self, request, total)
    guard let steps = try await planner.plan(piece: piece) else { return false }
    var itemCount = 0
    let fits: Result<Bool, FilesystemError>
    do { fits = .success(try await self.perform(steps, until: demand, quotas, deletedCount: &itemCount)) } catch {
      fits = .failure(error)
    }
    if itemCount > 0 {
      let deletion = EarlyDeletion(itemCount: itemCount, limit: quota?.path, writer: request.writer)
      await self.keeper.state.earlyDeletions.add(deletion, in: self.filesystem)
      await self.keeper.ledger.requestScan()
    }
    return try fits.get()
  }

  /// Deletes the items of a plan until a demand fits. Returns whether it fits.
  private func perform(
    _ steps: [EvictionPlanner.Step], until demand: SpaceDemand, _ quotas: QuotaLookup, deletedCount: inout Int
  ) async throws(FilesystemError) -> Bool {
    var shortage: Shortage = try await self.shortage(for: demand, quotas)
    var unconfirmed: UInt64 = 0
    var batch: [EvictionExaminer.Item] = []
    for step in steps where shortage.isReduced(by: step.freed) {
      guard self.canReduce(shortage) else { return false }
      batch += step.items
      if shortage.missing[.disk] != nil { unconfirmed += min(step.freed[.disk] ?? 0, Self.unconfirmedByteCountMax) }
      shortage.subtract(step.freed)
      if let replica, unconfirmed >= (shortage.isEmpty ? 1 : Self.unconfirmedByteCountMax) {
        let usedBefore: UInt64 = replica.status().usedBytes
        try await self.delete(exchange(&batch, with: []), deletedCount: &deletedCount)
        await self.keeper.state.fullDisk.confirmFreedSpace(of: replica, usedBefore: usedBefore)
        unconfirmed = 0
      }
    }
    try await self.delete(batch, deletedCount: &deletedCount)
    // If other changes have taken space meanwhile, the retry makes a new plan.
    return shortage.isEmpty || deletedCount > 0
  }

  /// Deletes the files of each directory in few commits.
  private func delete(_ items: [EvictionExaminer.Item], deletedCount: inout Int) async throws(FilesystemError) {
    let deleter = TrashDeleter(filesystem: self.filesystem, needsLeadership: false)
    for (_, group) in Dictionary(grouping: items, by: \.directory.fileID).sorted(by: { $0.key < $1.key }) {
      guard let directory = group.first?.directory else { continue }
      var rest: [DirectoryEntry] = group.map(\.entry)
      if rest.count > 1 { rest = try await deleter.deleteFilesTogether(among: rest, from: directory) }
      deletedCount += group.count - rest.count
      for entry in rest where try await deleter.delete(entry, from: directory) { deletedCount += 1 }
    }
  }

  private func canReduce(_ shortage: Shortage) -> Bool {
    shortage.missing[.disk] == nil || self.leader.map { self.keeper.state.fullDisk.canFreeSpace(of: $0) } == true
  }

  private func shortage(for demand: SpaceDemand, _ quotas: QuotaLookup) async throws(FilesystemError) -> Shortage {
    demand.shortage(quotas: try await quotas.present(), freeDiskByteCount: self.freeDiskByteCount)
  }

  /// The files of the cluster that are certainly not open. Asks the leader if necessary.
  ///
  /// - Throws: `contended` while a new leader does not know.
  func filesNotOpen(among files: [FileID]) async throws(FilesystemError) -> Set<FileID> {
    var closed: Set<FileID> = Set(files.filter { self.replica?.openFiles.mayBeOpen($0) == false })
    defer { self.filesystem.refusedOpenFileRemovals.forget(closed) }
    let unknown: [FileID] = files.filter { $0.generation == self.generation && !closed.contains($0) }
    for start in stride(from: 0, to: unknown.count, by: LockLimits.renewedHoldersMax) {
      let batch: [FileID] = Array(unknown[start...].prefix(LockLimits.renewedHoldersMax))
      let answer: [FileID]? = try await self.ask { volume throws(SectorError) in
        try await volume.filesNotOpen(among: batch)
      }
      guard let answer else { throw .contended }
      closed.formUnion(answer)
    }
    return closed
  }

  /// Calls the cluster's sector service, and converts its errors.
  func ask<Value>(_ body: (any Volume) async throws(SectorError) -> Value) async throws(FilesystemError) -> Value {
    let volume: any Volume = try await self.filesystem.volumes.volume(of: self.generation)
    do { return try await body(volume) } catch { throw volume.failure(error) }
  }
}

extension FilesystemError {
  /// Whether this node cannot delete an item, however often it tries: the item is damaged or closed to the node, or the
  /// deletion itself has no room. The writer gets the error of the full quota or disk, and learns nothing of the item.
  var rulesOutDeleting: Bool {
    switch self {
    case .permissionDenied, .noKey, .newerFormat, .sector(.integrity), .sector(.invalidRecord): true
    default: self.mayBeCausedByKeeping
    }
  }

  /// These errors name files in the trash, so the writer must not get them.
  fileprivate var isConflictWhileMakingRoom: Bool {
    switch self {
    case .notFound, .keyOutdated, .keyStandsElsewhere: true
    default: self.isConflict
    }
  }
}

/// The space that a commit, or a whole write, needs on the disk and below each limit.
struct SpaceDemand: Sendable {
  var growth: [QuotaScope: Int64] = [:]
  /// The free space that the disk must have.
  var diskByteCount: UInt64 = 0

  /// Adds the later commits of an upload to the demand of one of its pieces.
  ///
  /// - Parameters:
  ///   - piece: the upload's record after the piece.
  ///   - replaced: the file that the upload will replace.
  mutating func addRest(of upload: RoomRequest.UploadPart, after piece: InodeRecord, replacing replaced: InodeRecord?) {
    let remaining = Int64(clamping: upload.remainingByteCount)
    self.growth = self.growth.mapValues { $0 + remaining }
    // Tree nodes take up to a sixtieth of the content.
    self.diskByteCount += upload.remainingByteCount + upload.remainingByteCount / 60
    // With its name, the file gets the owner of the replaced file.
    guard let replaced, replaced.attributes.part.rules.owner != piece.attributes.part.rules.owner else { return }
    let freed: UInt64 = upload.mustKeepReplacedFile || replaced.nameCount > 1 ? 0 : replaced.countedByteCount
    self.growth[.owner(replaced.attributes.part.rules.owner.bytes)] =
      Int64(clamping: piece.countedByteCount) + remaining - Int64(clamping: freed)
  }

  /// - Parameter freeDiskByteCount: nil if the leader's disk is unknown.
  func shortage(quotas: [Quota], freeDiskByteCount: UInt64?) -> Shortage {
    var shortage = Shortage()
    for quota in quotas where quota.isCounted {
      guard let growth = self.growth[quota.scope], growth > 0 else { continue }
      shortage.set(.quota(quota.scope), missing: Int128(quota.used) + Int128(growth) - Int128(quota.limit))
    }
    if let freeDiskByteCount { shortage.set(.disk, missing: Int128(self.diskByteCount) - Int128(freeDiskByteCount)) }
    return shortage
  }
}

/// Tracks the changes that the leader's disk has refused, and whether deleting files frees space on it.
final class FullDiskMonitor: Sendable {
  private let handledRefusalCount: Atomic<Int> = Atomic(0)
  /// Set when deleting has freed nothing. Applies until less space is in use, or until the expiry.
  private let pause: Mutex<(usedByteCount: UInt64, expiry: ContinuousClock.Instant)?> = Mutex(nil)

  private static let pauseDuration: Duration = .seconds(600)
  private static let pollInterval: Duration = .milliseconds(20)

  /// Whether the disk has refused changes that did not come from this filesystem service.
  func hasUnhandledRefusals(of member: SectorCluster) -> Bool {
    member.store.spaceRefusalCount != self.handledRefusalCount.load(ordering: .relaxed)
  }

  func noteRefusalsHandled(of member: SectorCluster) {
    self.handledRefusalCount.store(member.store.spaceRefusalCount, ordering: .relaxed)
  }

  /// Whether deleting files can be expected to free space. A snapshot holds the files that existed when it began.
  func canFreeSpace(of member: SectorCluster) -> Bool {
    if member.store.hasOpenSnapshot { return false }
    guard let pause = self.pause.withLock({ $0 }) else { return true }
    guard pause.expiry <= .now || member.status().usedBytes < pause.usedByteCount else { return false }
    self.pause.withLock { $0 = nil }
    return true
  }

  /// Waits until less space is in use than before some deletions. Pauses further deletions if that does not happen.
  ///
  /// - Parameter timeout: how long to wait for the store, which frees a large file in the background.
  func confirmFreedSpace(of member: SectorCluster, usedBefore: UInt64, timeout: Duration = .seconds(3)) async {
    let deadline: ContinuousClock.Instant = .now + timeout
    while case let used = member.status().usedBytes, used >= usedBefore {
      // Other changes may have taken the space. If so, the next removal of a file ends the pause.
      if .now >= deadline { return self.pause.withLock { $0 = (used, .now + Self.pauseDuration) } }
      guard (try? await Task.sleep(for: Self.pollInterval)) != nil else { return }
    }
  }
}
