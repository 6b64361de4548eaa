// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient
private import Synchronization
package import Trust

/// The newest items in the trash at and below a directory that the caller may restore.
///
/// Unlike `TrashSearch`, this search has limits on its time and its result. It does not enter deleted directories.
package struct RecentTrash: Sendable {
  package struct Limits: Sendable {
    package var itemCount: Int = 1_000
    /// For each step: finding the directories with a trash, finding those below closed directories, and listing them.
    package var duration: Duration = .seconds(10)

    package init() {}
  }

  private static let parallelCount: Int = 16

  /// The newest item comes first.
  package private(set) var files: [TrashedFile] = []
  /// The removal time of the newest item that exceeds the limit; nil if all items fit.
  package private(set) var olderTime: Timestamp?
  /// A directory whose items may be missing; nil if the search was complete. Closed directories do not count.
  package private(set) var unsearched: TreePath?

  package init(files: [TrashedFile] = [], olderTime: Timestamp? = nil, unsearched: TreePath? = nil) {
    (self.files, self.olderTime, self.unsearched) = (files, olderTime, unsearched)
  }

  /// - Parameters:
  ///   - newest: leaves out items that were removed after this time.
  ///   - folders: finds the caller's folders, so that the search continues below closed directories. `unreachable`
  ///     has the directories below which folders may be missing.
  /// - Throws: if the directory cannot be listed at all, and has none of the caller's folders below it.
  package static func find(
    atOrBelow top: TreePath, until newest: Timestamp? = nil, limits: Limits = Limits(), _ client: Client,
    folders: () async -> (found: [TreePath], unreachable: [TreePath])
  ) async throws -> RecentTrash {
    var searches: [TreeSearch.Findings] = [
      try await TreeSearch(client, for: .trash, within: limits.duration).run(from: [top])
    ]
    let closed: [TreePath] = searches[0].failures.filter { LookupFailure($0.value) == .closed }.map(\.key)
    var (starts, gaps): ([TreePath], [TreePath]) = ([], [])
    if !closed.isEmpty {
      let (found, unreachable): ([TreePath], [TreePath]) = await folders()
      starts = found.filter { folder in closed.contains { $0.isAncestor(of: folder) } }
      gaps = unreachable.filter { $0.isAncestor(of: top) || top.isSameOrAncestor(of: $0) }.map { max($0, top) }
      searches.append(try await TreeSearch(client, for: .trash, within: limits.duration).run(from: starts))
    }
    if searches[0].failures[top] != nil, starts.isEmpty { _ = try await client.listPage(top.description, count: 1) }
    gaps += searches.flatMap(\.failures).filter { LookupFailure($0.value) == .unknown }.map(\.key)

    let result: Mutex<RecentTrash> = Mutex(RecentTrash(unsearched: gaps.min()))
    let listing: PagedListing = PagedListing(client, within: limits.duration)
    // The top comes first, so that a user can reach any trash by opening its folder.
    let directories: [TreePath] = Set(searches.flatMap(\.trashDirectories)).sorted()
    try await Parallel.forEach(directories, limit: Self.parallelCount) { directory in
      do {
        try await listing.forEachPage(of: directory.description, inTrash: true) { entries in
          let files: [TrashedFile] = try entries.compactMap { try TrashedFile($0, in: directory) }
          let wanted: [TrashedFile] = try await Self.restorable(
            among: files.filter { $0.item.removed <= newest ?? $0.item.removed }, client)
          result.withLock { trash in
            trash.files += wanted
            if trash.files.count > 2 * limits.itemCount { trash.keepNewest(limits.itemCount) }
          }
        }
      } catch let error as BlocktreeError {
        if LookupFailure(error) == .unknown { result.withLock { $0.unsearched = $0.unsearched ?? directory } }
      }
    }
    var trash: RecentTrash = result.withLock { $0 }
    trash.keepNewest(limits.itemCount)
    return trash
  }

  /// A node lists the items that the caller may remove. Outside a share, that includes other users' versions that the
  /// caller may not read, and so cannot restore.
  private static func restorable(among files: [TrashedFile], _ client: Client) async throws -> [TrashedFile] {
    let caller: String = client.profile.person ?? ""
    let doubtful: [TrashedFile] = files.filter { file in
      guard file.entry.type == .file, file.item.kind != .removed else { return false }
      return file.entry.info.map { $0.sharePermission == nil && !$0.owner.utf8.elementsEqual(caller.utf8) } ?? true
    }
    let hidden: Mutex<Set<TreePath>> = Mutex([])
    try await Parallel.forEach(doubtful, limit: Self.parallelCount) { file in
      do {
        _ = try await client.readBytes(file.currentPath.description, count: 1)
      } catch let error as BlocktreeError where error.affectsOneFile {
        if LookupFailure(error) != .unknown { hidden.withLock { _ = $0.insert(file.currentPath) } }
      }
    }
    let paths: Set<TreePath> = hidden.withLock { $0 }
    return files.filter { !paths.contains($0.currentPath) }
  }

  private mutating func keepNewest(_ count: Int) {
    self.files.sort { ($0.item.removed, $1.currentPath) > ($1.item.removed, $0.currentPath) }
    guard let time = self.files.dropFirst(count).first?.item.removed else { return }
    self.olderTime = max(self.olderTime ?? time, time)
    self.files.removeLast(self.files.count - count)
  }
}
