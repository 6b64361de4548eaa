// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
private import Support

/// The space that an upload can take. That includes the part of the trash that makes room for it.
///
/// The domain counts the trash only for a whole disk. Below a quota, a limited search finds at least a part of it.
final class FreeSpace: Sendable {
  private struct State {
    /// The directories of the latest removals, the newest first. The search begins with them.
    var directories: [WebPath] = []
    var counts: [SpaceLimit.Scope: (trash: UInt64, used: UInt64, expiry: ContinuousClock.Instant)] = [:]
  }

  /// One page of a directory.
  private struct Visit: Hashable {
    let path: WebPath
    /// The outermost deleted folder at or above the directory.
    var item: WebPath?
    var cursor: [UInt8]?
  }

  private static let recentDirectoryCountMax: Int = 32
  private static let searchedDirectoryCountMax: Int = 128
  private static let countLifetime: Duration = .seconds(5)

  private let client: Client
  private let state: Mutex<State> = Mutex(State())

  init(_ client: Client) { self.client = client }

  func noteRemoval(in directory: WebPath) {
    self.state.withLock { state in
      let others: [WebPath] = state.directories.filter { $0 != directory }
      state = State(directories: [directory] + others.prefix(Self.recentDirectoryCountMax - 1))
    }
  }

  /// The used bytes are those of the innermost quota, or else of the disk.
  func byteCounts(at path: WebPath, now: ContinuousClock.Instant = .now) async throws -> (used: UInt64, free: UInt64) {
    let status: FilesystemStatus = try await self.client.statFilesystem(path.text)
    let trash: UInt64 = min(status.trashByteCount, status.usedByteCount, .max - status.freeByteCount)
    var (used, free): (UInt64, UInt64) = (status.usedByteCount - trash, status.freeByteCount + trash)
    for var limit in status.limits.reversed() where !limit.isCounting {
      limit.usedByteCount -= await self.trashByteCount(of: limit, at: path, status.generation, now)
      (used, free) = (limit.usedByteCount, min(free, limit.availableByteCount))
    }
    return (used, free)
  }

  /// At most the limit's used bytes.
  private func trashByteCount(
    of limit: SpaceLimit, at path: WebPath, _ generation: UInt64, _ now: ContinuousClock.Instant
  ) async -> UInt64 {
    let state: State = self.state.withLock { state in
      state.counts = state.counts.filter { now < $0.value.expiry }
      return state
    }
    // A write may have displaced the trash.
    if let count = state.counts[limit.scope], count.used == limit.usedByteCount { return count.trash }
    guard let top = await self.directory(of: limit, above: path) else { return 0 }
    let trash: UInt64 = await self.search(
      (state.directories + [path, top]).filter { $0.isAtOrBelow(top) }, for: limit, generation)
    self.state.withLock { $0.counts[limit.scope] = (trash, limit.usedByteCount, now + Self.countLifetime) }
    return trash
  }

  /// The limited directory, which may have been renamed, or the highest one below it that the caller can see.
  private func directory(of limit: SpaceLimit, above path: WebPath) async -> WebPath? {
    guard let inode = limit.directoryInode else {
      guard case .directory(let text) = limit.scope else { return .root }
      return WebPath(tree: text)
    }
    var visible: WebPath?
    for directory in sequence(first: path, next: \.parent) {
      guard let info = try? await self.client.stat(directory.text) else { return visible }
      if info.id.inode == inode { return directory }
      visible = directory
    }
    return path
  }

  /// Skips directories that cannot be read, which only lowers the free space.
  ///
  /// In a user's quota, a deleted folder makes room only if everything in it belongs to that user.
  private func search(_ starts: [WebPath], for limit: SpaceLimit, _ generation: UInt64) async -> UInt64 {
    var queue: [Visit] = starts.map { Visit(path: $0) }
    var (visited, counted): (Set<Visit>, Set<FileID>) = ([], [])
    var byteCounts: [WebPath: UInt64] = [:]
    // The items that hold, or may hold, files of other users.
    var mixed: Set<WebPath?> = []
    var owner: String?
    if case .owner(let path) = limit.scope { owner = path }
    while visited.count < Self.searchedDirectoryCountMax, !queue.isEmpty {
      let visit: Visit = queue.removeFirst()
      guard visited.insert(visit).inserted else { continue }
      let items: [DirectoryEntry]? =
        visit.cursor == nil ? try? await self.client.trash(of: visit.path.text, includesInfo: true) : []
      let page: DirectoryPage? = try? await self.client.listPage(
        visit.path.text, from: visit.cursor, includesInfo: visit.item != nil)
      if items == nil || page == nil { mixed.insert(visit.item) }
      if visit.item != nil, let cursor = page?.nextCursor {
        queue.insert(Visit(path: visit.path, item: visit.item, cursor: cursor), at: 0)
      }
      for entry in (items ?? []) + (page?.entries ?? []) where entry.id.generation == generation {
        let path: WebPath = visit.path.appending(entry.trash?.name ?? entry.name)
        let item: WebPath? = visit.item ?? (entry.trash == nil ? nil : path)
        if let owner, entry.info?.owner.utf8.elementsEqual(owner.utf8) != true { mixed.insert(item) }
        if entry.type == .directory {
          queue.insert(Visit(path: path, item: item), at: item == nil ? queue.count : 0)
        } else if let item, let info = entry.info, info.linkCount == 1, counted.insert(info.id).inserted {
          let known: UInt64 = byteCounts[item] ?? 0
          byteCounts[item] = known + min(info.size - min(info.holeByteCount, info.size), limit.usedByteCount - known)
        }
      }
    }
    mixed.formUnion(queue.map(\.item))
    return byteCounts.filter { owner == nil || !mixed.contains($0.key) }.values.reduce(0) { total, byteCount in
      total + min(byteCount, limit.usedByteCount - total)
    }
  }
}
