// SPDX-License-Identifier: Apache-2.0

private import Support
internal import Trust

/// Decides which items below a directory belong to one removal.
///
/// A program that removes a tree name by name leaves only separate items with their times. So the removal is the last
/// series of items without a long pause, and without a new file in between.
struct RemovedTree: Sendable {
  /// The longest pause within one removal, in nanoseconds. The election of a new leader takes less.
  static let pauseMax: Int128 = 10_000_000_000
  /// Times of removal are rounded down to this many nanoseconds.
  private static let timeResolution: Int128 = 1_000_000

  /// The current path of the top directory.
  let top: TreePath
  /// The time at which the top directory was removed; nil if it exists.
  let removed: Timestamp?
  let listings: [TreePath: TrashSearch.Listing]

  /// The items of the last removal. The lock files that Office has removed since then do not count.
  func lastRemoval() throws -> [TrashedFile] {
    var all: [TrashedFile] = try self.items(entersWholeDirectories: false, where: { _ in true })
    if self.removed == nil, let last = all.lastIndex(where: { !Self.isOfficeLock($0) }) { all = Array(all[...last]) }
    var (next, lastCreation) = (self.removed?.sinceEpoch, Int128.min)
    var start: Timestamp?
    for file in all.reversed() {
      let time = file.item.removed.sinceEpoch
      guard (next ?? time) - time <= Self.pauseMax, lastCreation < time + Self.timeResolution else { break }
      (next, start) = (time, file.item.removed)
      // A file that seems newer than its own removal was created by another clock.
      if let created = file.entry.info?.created.sinceEpoch, created < time + Self.timeResolution {
        lastCreation = max(lastCreation, created)
      }
    }
    guard let start, let end = all.last?.item.removed else { return [] }
    return try self.items(entersWholeDirectories: false) { $0 >= start && $0 <= end }
  }

  private static func isOfficeLock(_ file: TrashedFile) -> Bool {
    file.entry.type == .file && KnownNames.name(file.item.originalName, is: .documentLock)
  }

  /// The last removed file of each free name, if its time is wanted and its directory comes back. The oldest is first.
  ///
  /// - Parameter entersWholeDirectories: whether to include the trash of directories that were removed with their
  ///   contents in one step. Such items belong to earlier removals.
  func items(entersWholeDirectories: Bool, where isWanted: (Timestamp) -> Bool) throws -> [TrashedFile] {
    var items: [TrashedFile] = []
    var directories: [(path: TreePath, isRemoved: Bool)] = [(self.top, self.removed != nil)]
    while let (path, isRemoved) = directories.popLast() {
      guard let listing = self.listings[path], entersWholeDirectories || !(isRemoved && listing.hasEntries) else {
        continue
      }
      for name in listing.subdirectories { directories.append((try path.child(name), false)) }
      var taken = listing.takenPaths
      for file in listing.trash.reversed() where !file.isVersion {
        guard taken.insert(file.originalPath).inserted, isWanted(file.item.removed) else { continue }
        items.append(file)
        if file.entry.type == .directory { directories.append((file.currentPath, true)) }
      }
    }
    return items.sorted(by: TrashedFile.isOlder)
  }

  /// The removed files that stay in the trash if `items` are restored, the oldest first.
  func remaining(after items: [TrashedFile]) -> [TrashedFile] {
    let (restored, restoredPaths) = (Set(items.map(\.currentPath)), Set(items.map(\.originalPath)))
    var remaining: [TrashedFile] = []
    for listing in self.listings.values {
      for file in listing.trash where !file.isVersion && !restored.contains(file.currentPath) {
        let hasFile = listing.takenPaths.contains(file.originalPath) || restoredPaths.contains(file.originalPath)
        if file.item.kind != .unknown || file.entry.type != .file || !hasFile { remaining.append(file) }
      }
    }
    return remaining.sorted(by: TrashedFile.isOlder)
  }
}
