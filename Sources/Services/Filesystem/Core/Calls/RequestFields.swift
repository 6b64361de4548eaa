// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import Inodes
internal import Trust

// Validates the paths and times in requests.

extension TreePath {
  init(request text: String) throws(FilesystemError) {
    do { try self.init(parsing: text) } catch { throw .invalidPath(error) }
  }
}

extension Blocktree_V1_FileTime {
  /// The time in a request, in nanoseconds since 1970 UTC.
  func validatedTime(_ field: String) throws(FilesystemError) -> FileTime {
    do { return try self.time() } catch { throw .invalid(field: field) }
  }
}
