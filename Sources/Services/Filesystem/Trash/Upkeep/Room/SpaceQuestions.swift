// SPDX-License-Identifier: Apache-2.0

internal import SectorStore
internal import Sectors
internal import Trust

/// Answers a client's questions about the space at a path. They change nothing, and delay no write.
///
/// A directory's quota covers folders that are closed to the caller. So only a caller who may write there learns about
/// its trash, as that caller could by announcing uploads. An owner's quota counts only items that the caller can see
/// and delete.
struct SpaceQuestions: Sendable {
  let keeper: TrashKeeper
  let info: FilesystemInfo
  let caller: CallerIdentity
  /// The time for finding items, and again for examining them.
  var timeout: Duration = .seconds(1)

  private var request: RoomRequest { RoomRequest(writer: self.caller.path, reach: .allItems) }
  private var maker: RoomMaker {
    RoomMaker(keeper: self.keeper, generation: self.info.generation, timeout: self.timeout)
  }
  private var searches: RoomSearches { self.keeper.state.roomSearches }

  /// Throws the error of a quota or a full disk if writes of this total size certainly do not fit.
  ///
  /// - Parameter keepsOwners: whether the files get other owners, if the caller may give files away.
  func requireRoom(for byteCount: UInt64, keepsOwners: Bool) async throws(FilesystemError) {
    guard byteCount > 0, let directory = self.info.writableDirectory, let limits = self.info.limits else { return }
    let core: Filesystem = self.keeper.filesystem
    let givesAway: Bool = keepsOwners ? try await core.ownsRootDirectory(self.caller) : false
    var maker: RoomMaker = self.maker
    // If the cluster has enough trash, the writes probably fit, and the client should not wait long.
    let free: UInt64 = limits.reduce(self.info.freeBytes) { min($0, $1.limit - min($1.used, $1.limit)) }
    if byteCount - min(free, byteCount) > self.info.trashBytes { maker.timeout *= 10 }
    let check: SpaceCheck = SpaceCheck(
      maker: maker, volume: try await core.volumes.volume(of: self.info.generation), request: self.request,
      directory: directory, byteCount: byteCount, owner: givesAway ? nil : self.caller.path)
    try await self.searches.lock(.questions(self.caller.path))
    defer { self.searches.unlock(.questions(self.caller.path)) }
    if let refusal = try await check.refusal() { throw refusal }
  }

  /// Estimates the bytes that the caller can store, and those in use in the innermost quota, or else on the disk. The
  /// trash that a write would displace counts as free.
  func usableSpace() async throws(FilesystemError) -> (usableByteCount: UInt64, liveByteCount: UInt64) {
    let trash: UInt64 = min(self.info.trashBytes, self.info.usedBytes, .max - self.info.freeBytes)
    var (usable, live): (UInt64, UInt64) = (self.info.freeBytes + trash, self.info.usedBytes - trash)
    for quota in (self.info.limits ?? []).reversed() where quota.isCounted {
      live = try await quota.used - self.trashByteCount(in: quota)
      usable = min(usable, quota.limit - min(live, quota.limit))
    }
    return (usable, live)
  }

  /// At most the quota's used bytes. The result is cached, because file managers ask for each folder that they show.
  private func trashByteCount(in quota: Quota) async throws(FilesystemError) -> UInt64 {
    guard let writer = self.caller.path, quota.isForOwner || self.info.writableDirectory != nil else { return 0 }
    try await self.searches.lock(.questions(writer))
    defer { self.searches.unlock(.questions(writer)) }
    let space: Shortage.Space = .quota(quota.scope)
    let key: RoomSearches.Key = RoomSearches.Key(generation: self.info.generation, writer: writer, spaces: [space])
    if let known = self.searches.trashByteCount(for: key, used: quota.used) { return known }
    let count: UInt64 = try await self.maker.countTrash(in: space, upTo: quota.used, for: self.request).byteCount
    self.searches.noteTrashByteCount(count, for: key, used: quota.used)
    return count
  }
}
