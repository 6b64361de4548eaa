// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import SwiftProtobuf

extension FileOperations {
  /// Renames a file or directory, and moves the file or whole directory that it replaces to the trash, atomically.
  ///
  /// - Parameter time: how long the trash keeps the replaced item if no directory has a rule for it.
  /// - Throws: the error of a plain rename over a directory, with nothing changed, if a directory's rule is to keep
  ///   nothing. ``BlocktreeError/Reason/notEmpty`` with "trash" in the metadata if the caller may not remove everything
  ///   in the directory.
  @discardableResult
  public func rename(_ path: String, inPlaceOf newPath: String, keptFor time: Duration) async throws -> FileInfo {
    let (path, newPath) = (try self.treePath(path), try self.treePath(newPath))
    return try await self.info(
      Blocktree_V1_RenameRequest.with {
        $0.from = path
        $0.to = newPath
        $0.replacesContents = true
        $0.keptSeconds = UInt32(clamping: time.components.seconds)
      })
  }

  /// Restores a former version of a file in place of the present one, atomically. The present one becomes a version
  /// itself, and goes to the trash even if no directory has a rule for it.
  ///
  /// - Parameter item: the path of the version, with the name in ``TrashItem/name``.
  /// - Throws: ``BlocktreeError/Reason/notFound`` if the file does not exist any more. Then rename the version.
  @discardableResult
  public func restoreVersion(_ item: String, inPlaceOf path: String) async throws -> FileInfo {
    let (item, path) = (try self.treePath(item), try self.treePath(path))
    return try await self.info(
      Blocktree_V1_RenameRequest.with {
        $0.from = item
        $0.to = path
        $0.exchange = true
      })
  }
}
