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
  let maker: RoomMaker
  let request: RoomRequest
  let upload: RoomRequest.UploadPart
  /// The owner of the stored pieces.
  let owner: TreePath?

  private static let namelessInodesMax: Int = 4_096
  private static let freeingPause: Duration = .milliseconds(500)

  private var member: SectorCluster { self.maker.member }

  /// The error that the upload would get in the end; nil if it may fit.
  func refusal() async throws(FilesystemError) -> FilesystemError? {
    // Space that is being freed can be missed: the store frees large files in the background, and another write can
    // delete items while the trash is searched. So refuse only if the shortage lasts.
    guard let (first, _) = try await self.shortage(), try await !self.trashCovers(first) else { return nil }
    try? await Task.sleep(for: Self.freeingPause)
    guard let (second, error) = try await self.shortage() else { return nil }
    if second.isAtLeast(first) { return error }
    return try await self.trashCovers(second) ? nil : error
  }

  /// The space that is missing unless the trash is displaced, and the error for that; nil if none is.
  private func shortage() async throws(FilesystemError) -> (Shortage, FilesystemError)? {
    let free: UInt64 = try await self.freeDiskByteCount()
    guard self.member.store.hasQuotas || free < self.upload.remainingByteCount else { return nil }
    let (demand, quotas): (SpaceDemand, [Quota]) = try await self.demand()
    var shortage: Shortage = demand.shortage(quotas: quotas, freeDiskByteCount: free)
    if !shortage.isEmpty { try await self.subtractNamelessInodes(from: &shortage) }
    if shortage.isEmpty { return nil }
    if let quota = quotas.first(where: { shortage.missing[.quota($0.scope)] != nil }) {
      let growth: UInt64 = self.upload.remainingByteCount
      return (
        shortage, .sector(.quotaExceeded(ExceededQuota(quota, growth: growth, generation: self.member.generation)))
      )
    }
    let trash: UInt64 = self.maker.keeper.ledger.usage.byteCount
    return (shortage, trash > 0 ? .diskFull(freeBytes: free, trashBytes: trash) : .sector(.diskFull(freeBytes: free)))
  }

  /// The least space that the upload needs, and the quotas that it concerns.
  private func demand() async throws(FilesystemError) -> (SpaceDemand, [Quota]) {
    let replaced: InodeRecord? = try await self.maker.fileReplaced(by: self.upload)
    let size: Int64 = Int64(clamping: self.upload.remainingByteCount)
    let freed: Int64 = Int64(clamping: replaced?.countedByteCount ?? 0)
    var quotas: [Quota] = try await self.quotas(of: self.owner)
    var demand: SpaceDemand = SpaceDemand(diskByteCount: self.upload.remainingByteCount)
    // The last piece shares its commit with the replacement, so only the others must fit beside the replaced file.
    let lastPiece: Int64 = replaced == nil ? 0 : Int64(WriteMemory.pieceByteCountMax)
    for quota in quotas { demand.growth[quota.scope] = size - lastPiece }
    if self.upload.inheritsOwner, let heir = replaced?.attributes.part.rules.owner, heir != self.owner {
      quotas += try await self.quotas(of: heir).filter(\.isForOwner)
      demand.growth[.owner(heir.bytes)] = size - freed
    }
    return (demand, quotas)
  }

  private func quotas(of owner: TreePath?) async throws(FilesystemError) -> [Quota] {
    try await self.maker.askMember { member throws(SectorError) in
      try await member.quotas.possiblyStaleQuotas(covering: self.upload.directory.fileID, owner: owner)
    }
  }

  /// The free space that a majority of the members may have. Other members are asked only if this one has too little.
  private func freeDiskByteCount() async throws(FilesystemError) -> UInt64 {
    let own: UInt64 = try await self.maker.askMember { member throws(SectorError) in try await member.usage().freeBytes
    }
    if own >= self.upload.remainingByteCount { return own }
    let core: Filesystem = self.maker.filesystem
    let others: [KnownProcess] = self.member.credentials.processes(in: core.home.path).map(\.process)
      .filter { $0.hosts(.sector) && $0.path != core.identity.path }
    let all: [UInt64] = await withTaskGroup(of: UInt64.self) { group in
      for other in others { group.addTask { await core.remoteLookups.freeByteCount(other) ?? .max } }
      return await group.reduce(into: [own]) { $0.append($1) }
    }
    // Some members may be learners, whose disks do not count.
    let voterCount: Int = self.member.members.voterCount
    return all.sorted(by: >).dropFirst(voterCount / 2).first ?? .max
  }

  /// Counts other unfinished uploads as free space, because they may be abandoned.
  private func subtractNamelessInodes(from shortage: inout Shortage) async throws(FilesystemError) {
    try await self.maker.askMember { member throws(SectorError) in
      for file in try await member.openFiles.markedInodesNotOpen().prefix(Self.namelessInodesMax)
      where file != self.upload.file {
        guard let record = try await member.possiblyStaleRecord(file), record.links.part.count == 0 else { continue }
        let inode: DeletableInode = DeletableInode(record)
        shortage.subtract([.disk: inode.diskByteCount])
        for (scope, growth) in try await member.quotas.quotaGrowth(of: inode, keepingNamesIn: []) where growth < 0 {
          shortage.subtract([.quota(scope): growth.magnitude])
        }
      }
    }
  }

  private func trashCovers(_ shortage: Shortage) async throws(FilesystemError) -> Bool {
    let searches: RoomSearches = self.maker.keeper.state.roomSearches
    guard self.maker.keeper.ledger.record != nil, !searches.hasFailed(self.request, shortage) else { return false }
    let start: ContinuousClock.Instant = .now
    var planner: EvictionPlanner = EvictionPlanner(self.maker, self.request, shortage)
    planner.ignoresOpenings = true
    if try await planner.plan() != nil { return true }
    if !planner.hasSkippedProtectedItem { searches.noteFailure(self.request, shortage, after: .now - start) }
    return false
  }
}
