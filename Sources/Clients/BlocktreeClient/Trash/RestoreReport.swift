// SPDX-License-Identifier: Apache-2.0

package import Trust

/// The result of restoring a file, a version or a tree.
package struct RestoreReport: Sendable {
  /// The path of the restored file or directory.
  package let path: TreePath
  package var info: FileInfo
  /// The restored item; nil if only items below an existing directory were restored.
  package let file: TrashedFile?
  /// The time of the removal or replacement.
  package let removed: Timestamp
  /// Number of restored items below the directory that were in the trash separately.
  package var itemCount: Int = 0
  /// Whether the file has lost permissions or key holders.
  package var isMoreClosed: Bool = false
  /// Whether the file has another owner than before.
  package var hasOtherOwner: Bool = false
  /// Whether files were copied, so that any versions of them stayed behind.
  package var isCopy: Bool = false
  /// The restored files that were written while they were in the trash.
  package var changed: [TreePath] = []
  /// The removed files below the directory that belong to other removals, or whose names are taken.
  package var remaining: [TrashedFile] = []
  /// The original paths of directories whose trash the caller may not see.
  package var hidden: [TreePath] = []
  /// The parts of the tree that could not be restored. They are still in the trash.
  package var failures: [TreePath: any Error] = [:]

  /// Notes how the access to the restored file differs from an earlier description.
  mutating func compareAccess(with before: FileInfo?) {
    guard let before else { return }
    self.hasOtherOwner = !before.owner.utf8.elementsEqual(self.info.owner.utf8)
    // Modes do not count in a share.
    let isShared: Bool =
      self.info.share != nil || before.sharePermission != nil && self.path.parent == self.file?.originalPath.parent
    self.isMoreClosed =
      !isShared && before.mode.rawValue & ~self.info.mode.rawValue & 0o777 != 0
      || Set(before.access) != Set(self.info.access)
      || !Set(before.readcaps).isSubset(of: self.info.readcaps)
  }
}
