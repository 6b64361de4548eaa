// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import SectorStore
internal import Sectors
internal import Trust

/// Finds out whether an upload of a known size is hopeless. Such an upload would fill the space before it fails, and
/// other users' writes would displace the trash meanwhile.
///
/// Every estimate favours the upload, because its commits are checked exactly. Nothing is deleted or reserved here.
struct AnnouncedSizeCheck: Sendable {
  let core: Filesystem
  let volume: any Volume
  let maker: RoomMaker
  let request: RoomRequest
  let upload: RoomRequest.UploadPart
  /// The owner of the stored pieces.
  let owner: TreePath?

  private static let freeingPause: Duration = .milliseconds(500)

  /// The error that the upload would get in the end; nil if it may fit.
  func refusal() async throws -> FilesystemError? {
    // Space that is being freed can be missed: the store frees large files in the background, and another write can
    // delete items while the trash is searched. So refuse only if the shortage lasts.
    guard let (first, _) = try await self.shortage(), try await !self.trashCovers(first) else { return nil }
    try? await Task.sleep(for: Self.freeingPause)
    guard let (second, error) = try await self.shortage() else { return nil }
    if second.isAtLeast(first) { return error }
    return try await self.trashCovers(second) ? nil : error
  }

  /// The space that is missing unless the trash is displaced, and the error for that; nil if none is.
  private func shortage() async throws -> (Shortage, FilesystemError)? {
    let (free, size): (UInt64, UInt64) = (try await self.freeDiskByteCount(), self.upload.remainingByteCount)
    guard self.maker.replica?.store.hasQuotas ?? true || free < size else { return nil }
    let replaced: InodeRecord? = try await self.upload.replacedFile(in: self.core)
    let former: TreePath? = replaced?.attributes.part.rules.owner
    let heir: TreePath? = self.upload.inheritsOwner && former != self.owner ? former : nil
    let space: UsableSpace = try await self.space(owners: [self.owner, heir].compactMap(\.self))
    let shortage: Shortage = self.shortage(in: space, freeDiskByteCount: free, replacing: replaced, heir: heir)
    if shortage.isEmpty { return nil }
    if let quota = space.limits.map(\.quota).first(where: { shortage.missing[.quota($0.scope)] != nil }) {
      return (shortage, .sector(.quotaExceeded(ExceededQuota(quota, growth: size, generation: self.volume.generation))))
    }
    let trash: UInt64 = self.maker.replica == nil ? 0 : self.maker.keeper.ledger.usage.byteCount
    return (shortage, trash > 0 ? .diskFull(freeBytes: free, trashBytes: trash) : .sector(.diskFull(freeBytes: free)))
  }

  /// - Parameter heir: the owner that the file gets with its name, if that is not the owner of its pieces.
  private func shortage(
    in space: UsableSpace, freeDiskByteCount: UInt64, replacing replaced: InodeRecord?, heir: TreePath?
  ) -> Shortage {
    let size: UInt64 = self.upload.remainingByteCount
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

  private func space(owners: [TreePath]) async throws -> UsableSpace {
    let directory: FileID = self.upload.directory.fileID
    guard let replica = self.maker.replica else {
      return try await self.volume.space(below: directory, owners: owners, for: self.core.identity)
    }
    return try await UsableSpace(below: directory, owners: owners, except: self.upload.file, in: replica)
  }

  /// The free space that a majority of the members may have. All are asked only if the first has too little.
  private func freeDiskByteCount() async throws -> UInt64 {
    let (core, first): (Filesystem, UInt64) = (self.core, try await self.volume.usage().freeBytes)
    if first >= self.upload.remainingByteCount { return first }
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

  private func trashCovers(_ shortage: Shortage) async throws(FilesystemError) -> Bool {
    if shortage.missing[.disk] != nil, self.maker.replica == nil { return false }
    let searches: RoomSearches = self.maker.keeper.state.roomSearches
    guard self.maker.mayFindItems, let space = shortage.missing.keys.first else { return false }
    // Parallel uploads take turns, so that they share the result of one search.
    guard await searches.lock(space, in: self.maker.generation) else { return true }
    defer { searches.unlock(space, in: self.maker.generation) }
    var planner: EvictionPlanner = EvictionPlanner(self.maker, self.request, shortage)
    planner.ignoresOpenings = true
    return try await planner.plan() != nil
  }
}
