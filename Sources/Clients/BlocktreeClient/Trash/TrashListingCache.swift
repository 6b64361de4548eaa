// SPDX-License-Identifier: Apache-2.0

private import Support
internal import Trust

/// The trash listings that the consecutive restores of one command share. It follows the effects of these restores,
/// but not those of other clients.
final class TrashListingCache: Sendable {
  private struct Directory {
    let originalPath: TreePath
    /// The items by their original names, the oldest first.
    let items: [PathComponent?: [TrashedFile]]
    /// The names whose items may have changed since the listing.
    var staleNames: Set<PathComponent?> = []
  }

  private static let directoryCountMax: Int = 64

  /// The keys are the current paths.
  private let directories: Mutex<[TreePath: Directory]> = Mutex([:])

  /// The items that were removed from a path, in the trash of one directory; nil if they are not known.
  func items(from path: TreePath, in directory: TreePath) -> [TrashedFile]? {
    self.directories.withLock { directories in
      guard let known = directories[directory], known.originalPath == path.parent,
        !known.staleNames.contains(path.last)
      else { return nil }
      return known.items[path.last] ?? []
    }
  }

  func store(_ listing: TrashSearch.Listing, of directory: TreePath) {
    guard listing.error == nil else { return }
    let items: [PathComponent?: [TrashedFile]] = Dictionary(grouping: listing.trash, by: \.originalPath.last)
    self.directories.withLock { directories in
      if directories.count >= Self.directoryCountMax { directories.removeAll() }
      directories[directory] = Directory(originalPath: listing.originalPath, items: items)
    }
  }

  /// Drops the items that a restore may have changed.
  ///
  /// - Parameter report: nil if the restore has failed, perhaps half-way.
  func invalidate(after report: RestoreReport?) {
    self.directories.withLock { directories in
      // Renaming a regular file with one name affects only the items with its old or new name, such as its versions.
      guard let report, let file = report.file, report.info.type == .file, report.info.linkCount == 1, !report.isCopy
      else { return directories.removeAll() }
      // Mark the names everywhere, because symbolic links give one directory several paths.
      for path in Array(directories.keys) {
        directories[path]?.staleNames.formUnion([file.originalPath.last, report.path.last])
      }
    }
  }
}
