// SPDX-License-Identifier: Apache-2.0

internal import Inodes
package import Trust

/// A file or directory in the trash, with its paths.
package struct TrashedFile: Sendable {
  /// The path before the removal.
  package let originalPath: TreePath
  /// The path at which the file can be read.
  package let currentPath: TreePath
  package let entry: DirectoryEntry
  /// The file's own item, or that of the directory in ``removedWith``.
  package let item: TrashItem
  /// For a file that was not removed itself: the original path of the directory that took it to the trash.
  package var removedWith: TreePath?

  /// Distinguishes the file from others that were removed from the same path.
  package var id: String {
    (try? PathComponent(self.item.name)).flatMap { TrashName($0) }.map { "\($0.uniqueNumber)" } ?? self.item.name
  }

  package var isVersion: Bool { self.item.kind == .version }

  /// For a version: the current path of its file. Nil if the version stayed behind.
  package var pathOfFile: TreePath? {
    self.item.versionOf.flatMap { try? self.currentPath.parent?.child($0) }
  }

  static func isOlder(_ left: TrashedFile, _ right: TrashedFile) -> Bool {
    if left.item.removed != right.item.removed { return left.item.removed < right.item.removed }
    // Within one millisecond, the items in a directory's trash are older than the files that went with the directory.
    if (left.removedWith == nil) != (right.removedWith == nil) { return left.removedWith == nil }
    // Files that shared a commit often have the same time.
    return left.originalPath == right.originalPath ? left.id < right.id : left.originalPath < right.originalPath
  }
}

extension TrashedFile {
  /// The item for an entry of a directory's trash; nil for any other entry.
  package init?(_ entry: DirectoryEntry, in directory: TreePath) throws {
    guard let item = entry.trash else { return nil }
    try self.init(
      originalPath: directory.child(item.originalName), currentPath: directory.child(item.name), entry: entry,
      item: item)
  }
}

extension TreePath {
  /// Whether the last name is that of an item in the trash.
  package var namesTrashItem: Bool { self.last?.isInTrash == true }

  /// Appends a name without checking the path's length. Names in the trash are longer than the original ones, and only
  /// the requests for a path that became too long must fail.
  func child(_ name: String) throws -> TreePath {
    TreePath(found: self.components + [try PathComponent(name)])
  }
}
