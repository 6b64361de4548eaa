// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import SectorStore
internal import Sectors
internal import Trust

/// The only rule for whether a write can fit: an upload of a known size, or all writes that a client plans. A hopeless
/// write would fill the space before it fails, and the trash would be displaced meanwhile.
///
/// Every estimate favours the write, because its commits are checked exactly. Nothing is deleted or reserved here.
struct SpaceCheck: Sendable {
  let maker: RoomMaker
  let volume: any Volume
  /// Has no upload for the planned writes of a client.
  let request: RoomRequest
  let directory: FileID
  /// The bytes that the write will add.
  let byteCount: UInt64
  /// The owner of those bytes; nil if no owner's quota applies.
  let owner: TreePath?

  private typealias Measurement = (shortage: Shortage, quotas: [Quota], freeDiskByteCount: UInt64)

  private static let freeingPause: Duration = .milliseconds(500)

  private var core: Filesystem { self.maker.filesystem }

  /// The error that the write would get in the end; nil if it may fit.
  func refusal() async throws(FilesystemError) -> FilesystemError? {
    // Space that is being freed can be missed: the store frees large files in the background, and another write can
    // delete items while the trash is searched. So refuse only if the shortage lasts.
    var lasting: Shortage = try await self.shortageDespiteTrash(self.measure())
    if lasting.isEmpty { return nil }
    try? await Task.sleep(for: Self.freeingPause)
    let second: Measurement = try await self.measure()
    if !second.shortage.isAtLeast(lasting) { lasting = try await self.shortageDespiteTrash(second) }
    if lasting.isEmpty { return nil }
    if let quota = second.quotas.first(where: { lasting.missing[.quota($0.scope)] != nil }) {
      return .sector(.quotaExceeded(ExceededQuota(quota, growth: self.byteCount, generation: self.volume.generation)))
    }
    let free: UInt64 = second.freeDiskByteCount
    let trash: UInt64 = try self.maker.replica == nil ? 0 : self.maker.keeper.ledger.usage.byteCount
    return trash > 0 ? .diskFull(freeBytes: free, trashBytes: trash) : .sector(.diskFull(freeBytes: free))
  }

  // MARK: Without the trash

  /// Finds the space that is missing unless the trash is displaced.
  private func measure() async throws(FilesystemError) -> Measurement {
    let free: UInt64 = try await self.freeDiskByteCount()
    guard self.maker.replica?.store.hasQuotas ?? true || free < self.byteCount else { return (Shortage(), [], free) }
    let replaced: InodeRecord? = try await self.request.upload?.replacedFile(in: self.core)
    let former: TreePath? = replaced?.attributes.part.rules.owner
    let heir: TreePath? = self.request.upload?.inheritsOwner == true && former != self.owner ? former : nil
    let space: UsableSpace = try await self.space(owners: [self.owner, heir].compactMap(\.self))
    let shortage: Shortage = self.shortage(in: space, freeDiskByteCount: free, replacing: replaced, heir: heir)
    return (shortage, space.limits.map(\.quota), free)
  }

  /// - Parameter heir: the owner that the file gets with its name, if that is not the owner of its pieces.
  private func shortage(
    in space: UsableSpace, freeDiskByteCount: UInt64, replacing replaced: InodeRecord?, heir: TreePath?
  ) -> Shortage {
    let size: UInt64 = self.byteCount
    // The last piece shares its commit with the replacement, so only the others must fit beside the replaced file.
    let lastPiece: UInt64 = replaced == nil ? 0 : UInt64(BulkPlan.pieceByteCountMax)
    var shortage: Shortage = Shortage()
    shortage.set(.disk, missing: Int128(size) - Int128(freeDiskByteCount) - Int128(space.unfinishedByteCount))
    for (quota, used) in space.limits {
      let saved: UInt64 = quota.scope == heir.map { .owner($0.bytes) } ? replaced?.countedByteCount ?? 0 : lastPiece
      guard size > saved else { continue }
      shortage.set(.quota(quota.scope), missing: Int128(used) + Int128(size - saved) - Int128(quota.limit))
    }
    return shortage
  }

  private func space(owners: [TreePath]) async throws(FilesystemError) -> UsableSpace {
    do throws(SectorError) {
      guard let replica = self.maker.replica else {
        return try await self.volume.space(below: self.directory, owners: owners, for: self.core.identity)
      }
      return try await UsableSpace(
        below: self.directory, owners: owners, except: self.request.upload?.file, in: replica)
    } catch {
      throw self.volume.failure(error)
    }
  }

  /// The free space that a majority of the members may have. All are asked only if the first has too little.
  private func freeDiskByteCount() async throws(FilesystemError) -> UInt64 {
    let core: Filesystem = self.core
    let first: UInt64
    do { first = try await self.volume.usage().freeBytes } catch { throw self.volume.failure(error) }
    if first >= self.byteCount { return first }
    let members: [KnownProcess] = await core.members(of: self.volume.generation)
    let others: [KnownProcess] = members.filter { $0.path != core.identity.path }
    if self.maker.replica == nil, members.count <= 1 { return members.isEmpty ? .max : first }
    let all: [UInt64] = await withTaskGroup(of: UInt64.self) { group in
      for other in others { group.addTask { await core.remoteLookups.freeByteCount(other) ?? .max } }
      return await group.reduce(into: [first]) { $0.append($1) }
    }
    // Some members may be learners, whose disks do not count.
    return all.sorted(by: >).dropFirst((self.maker.replica?.members.voterCount ?? 1) / 2).first ?? .max
  }

  // MARK: With the trash

  /// The spaces for which the trash is certainly not enough, with the bytes that are missing unless it is displaced.
  private func shortageDespiteTrash(_ measured: Measurement) async throws(FilesystemError) -> Shortage {
    if self.request.upload != nil { return try await self.trashCovers(measured.shortage) ? .init() : measured.shortage }
    // Each of several writes makes room by itself, so they can displace more than one plan finds in time.
    let spaces: [(Shortage.Space, limit: UInt64)] = measured.quotas.map { (.quota($0.scope), $0.limit) }
    // A leader can also free its disk for the writes of other nodes, but only its cluster can search that trash.
    for (space, limit) in spaces + (self.maker.replica == nil ? [] : [(.disk, .max)]) {
      guard let missing = measured.shortage.missing[space] else { continue }
      if self.byteCount <= limit {
        // Making room in another space can delete files of the owner that the owner's quota alone would spare.
        if space.isOwnerQuota, measured.shortage.missing.count > 1 { continue }
        let trash: EvictionPlanner.Count = try await self.maker.countTrash(in: space, upTo: missing, for: self.request)
        if trash.byteCount >= missing || !trash.isComplete { continue }
      }
      return Shortage(space, missing: missing)
    }
    return Shortage()
  }

  /// Whether ``RoomMaker`` would find a plan for the whole upload.
  private func trashCovers(_ shortage: Shortage) async throws(FilesystemError) -> Bool {
    guard let space = shortage.missing.keys.first else { return true }
    guard shortage.missing[.disk] == nil || self.maker.replica != nil, try self.maker.mayFindItems else { return false }
    // Parallel uploads take turns, so that they share the result of one search.
    let searches: RoomSearches = self.maker.keeper.state.roomSearches
    try await searches.lock(.space(space, self.maker.generation))
    defer { searches.unlock(.space(space, self.maker.generation)) }
    var planner: EvictionPlanner = EvictionPlanner(self.maker, self.request, shortage)
    planner.ignoresOpenings = true
    return try await planner.plan() != nil
  }
}
