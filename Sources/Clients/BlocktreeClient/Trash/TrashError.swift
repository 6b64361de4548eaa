// SPDX-License-Identifier: Apache-2.0

package import Trust

/// The reason why a path was not restored. Nothing was changed, except with ``interrupted(_:cause:)``.
package enum TrashError: Error {
  case notInTrash(TreePath)
  case unknownID(TreePath, id: String)
  /// The caller may not see the trash of the directory.
  case hidden(TreePath, directory: TreePath)
  /// The file went to the trash with a directory, which is still missing.
  case removedWithDirectory(TreePath, directory: TreePath)
  /// The directory exists, and was restored or changed after the last removal in it.
  case onlyEarlierRemovals(TreePath)
  /// The directory exists, and no file that could come back was removed from it, or none in the chosen time.
  case nothingRemoved(TreePath, hasVersions: Bool)
  case nameTaken(TreePath)
  case parentMissing(TreePath)
  /// The item has left the trash since it was found.
  case gone(TreePath)
  /// A tree was restored in part. Repeating the request restores the rest.
  case interrupted(TreePath, cause: any Error)
}

extension BlocktreeError {
  /// Whether the error concerns only one file, so that work on other files can continue.
  package var affectsOneFile: Bool {
    switch self.code {
    case .notFound, .permissionDenied, .failedPrecondition, .invalidArgument, .dataLoss: true
    default: false
    }
  }
}
