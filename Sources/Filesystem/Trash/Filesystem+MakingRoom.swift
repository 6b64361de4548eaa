// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
internal import Synchronization
internal import Trust

// Items in the trash count towards limits on space. When a limit refuses a change, the oldest items are deleted, so
// that users can still save files.
extension Filesystem {
  /// Deletes the oldest items in the trash that count towards an exceeded limit, until the refused change fits.
  ///
  /// - Returns: whether to retry the change.
  func makeRoom(for refused: ExceededQuota) async -> Bool {
    // Deletions need no space. If one of them is refused nevertheless, it must not wait for the search that it is part
    // of.
    guard !TrashSearches.isDeleting, !Task.isCancelled, refused.growth <= refused.limit,
      let member, member.freeze == .open, let clock = self.trashRecord?.clock
    else { return false }
    switch await self.trashSearches.begin(refused) {
    case .foundItems: return true
    case .foundNothing: return false
    case .mustSearch: break
    }
    let result = await TrashSearches.$isDeleting.withValue(true) {
      do throws(FilesystemError) {
        return try await WriteForwardingVolume.withLeaderForwarding { () async throws(FilesystemError) in
          try await self.deleteTrash(for: refused, clock, member)
        }
      } catch {
        // Let the change fail with the exceeded limit. A later change searches again.
        return TrashSearches.Result.noItems
      }
    }
    self.trashSearches.end(refused, result)
    if result == .madeRoom { await self.requestTrashScan() }
    return result == .madeRoom
  }

  private func deleteTrash(
    for refused: ExceededQuota, _ clock: TrashClock, _ member: SectorCluster
  ) async throws(FilesystemError) -> TrashSearches.Result {
    var start = self.homeDirectory
    if let directory = refused.directory {
      guard let located = try await self.locateInode(directory) else { return .noItems }
      start = located.state
    }
    var missing = try await self.missingByteCount(for: refused, member)
    if missing == 0 { return .madeRoom }
    // No deletion would free space, so the whole trash would be lost, and the change still refused.
    guard !member.assumesAllFilesOpen else { return .noItems }
    var scan = TrashScan(self, clock)
    let items = try await scan.oldestItems(below: start, ofOwner: refused.isForOwner ? refused.path : nil)
    if items.isEmpty { return .noItems }
    // If the change does not fit in any case, it must not cost the user the trash.
    guard try await scan.canFree(missing, for: refused) else { return .tooFewItems }
    for item in items {
      try await scan.delete(item)
      missing = try await self.missingByteCount(for: refused, member)
      if missing == 0 { return .madeRoom }
    }
    return scan.removedCount > 0 ? .madeRoom : .noItems
  }

  private func missingByteCount(
    for refused: ExceededQuota, _ member: SectorCluster
  ) async throws(FilesystemError) -> UInt64 {
    do { return try await member.missingByteCount(for: refused) } catch {
      throw FilesystemError(error, sectorSize: member.sectorSize)
    }
  }
}

/// The searches of the trash for items to delete, by exceeded limit.
///
/// Changes that are refused at the same time share a search, because each search visits all directories. After a search
/// has found nothing, changes fail without another search for at least two seconds.
final class TrashSearches: Sendable {
  enum BeginResult {
    /// The caller must search, and then call ``end(_:hasFound:)``.
    case mustSearch
    /// Another change has searched meanwhile, and has deleted items.
    case foundItems
    /// Another change has searched recently, and has found nothing to delete.
    case foundNothing
  }

  enum Result {
    /// Items were deleted, so the change should be tried again.
    case madeRoom
    case noItems
    /// Nothing was deleted, because the change would not fit without all items either. A smaller one may fit.
    case tooFewItems
  }

  private struct Key: Hashable {
    let path: String
    let isForOwner: Bool

    init(_ quota: ExceededQuota) { (self.path, self.isForOwner) = (quota.path, quota.isForOwner) }
  }

  private enum Search {
    case running(since: ContinuousClock.Instant)
    /// The last search could not make room for a change that adds `growth` bytes. Do not search again before this time,
    /// except for smaller changes.
    case empty(until: ContinuousClock.Instant, growth: UInt64)
  }

  /// Whether the current task deletes items to make room.
  @TaskLocal static var isDeleting = false

  /// How long not to search again after nothing was found. Short, because other processes can add items to the trash.
  private static let emptyResultLifetime = Duration.seconds(2)
  /// The same as a multiple of the time that the search has taken. Clients wait for a search, also to save a file whose
  /// former version does not fit.
  private static let emptyResultLifetimeToSearchRatio = 5
  private static let pollInterval = Duration.milliseconds(50)

  private let searches = Mutex<[Key: Search]>([:])

  /// Decides whether a refused change must search the trash. Waits if a search for the same limit is running.
  func begin(_ quota: ExceededQuota) async -> BeginResult {
    let key = Key(quota)
    var hasWaited = false
    while true {
      let result = self.searches.withLock { searches -> BeginResult? in
        switch searches[key] {
        case .running?: return nil
        case .empty(let end, let growth)? where .now < end && growth <= quota.growth: return .foundNothing
        case .empty?, nil:
          if hasWaited { return .foundItems }
          searches[key] = .running(since: .now)
          return .mustSearch
        }
      }
      if let result { return result }
      hasWaited = true
      guard (try? await Task.sleep(for: Self.pollInterval)) != nil else { return .foundNothing }
    }
  }

  func end(_ quota: ExceededQuota, _ result: Result) {
    self.searches.withLock { searches in
      guard case .running(let start)? = searches.removeValue(forKey: Key(quota)), result != .madeRoom else {
        return
      }
      let lifetime = max(Self.emptyResultLifetime, (.now - start) * Self.emptyResultLifetimeToSearchRatio)
      searches[Key(quota)] = .empty(until: .now + lifetime, growth: result == .noItems ? 0 : quota.growth)
    }
  }

  /// Allows new searches at once, because this process has changed the trash.
  func forgetEmptyResults() {
    self.searches.withLock { searches in
      searches = searches.filter { if case .running = $0.value { true } else { false } }
    }
  }
}
