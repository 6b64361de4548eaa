// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import FoundationEssentials
internal import Inodes
internal import SwiftProtobuf

/// The id and attributes of a new file that programs have seen before it is stored. A process may ignore them, so
/// compare them with its answer.
package struct PreparedFile: Hashable, Sendable {
  /// One of ``OpenFile/reservedIDs``.
  package let id: FileID
  package var mode: FileMode
  /// Nil for the group of the directory.
  package var group: String?
  package var accessed: Timestamp?
  /// See ``RequestOrigin/process``.
  package var process: UInt64?

  package init(id: FileID, mode: FileMode) { (self.id, self.mode) = (id, mode) }

  /// The mode for a process that ignores the group. The directory's group must not get that group's permissions.
  var fallbackMode: FileMode { self.group == nil ? self.mode : self.mode.withoutGroupOnlyPermissions }

  var message: Blocktree_V1_PreparedFile {
    .with {
      $0.fileID = self.id.message
      $0.mode = UInt32(self.mode.rawValue)
      $0.group = self.group ?? ""
      if let accessed { $0.accessed = .init(nanoseconds: accessed.sinceEpoch) }
    }
  }
}

extension FileOperations {
  /// Creates a file with at most 1 MiB of content, in one atomic step. Throws if the name exists.
  package func create(
    _ file: PreparedFile, at path: String, bytes: [UInt8], modified: Timestamp, unix: UnixAttributes?
  ) async throws -> FileInfo {
    let path: String = try self.treePath(path)
    return try await self.info(
      Blocktree_V1_WriteRequest.with {
        $0.header = .init(path, .create, mode: file.fallbackMode, modified: modified)
        $0.header.prepared = file.message
        $0.setOrigin(RequestOrigin(process: file.process))
        if let unix { $0.header.unix = unix.message }
        $0.data = Data(bytes)
      })
  }
}

extension Blocktree_V1_OpenFileResponse {
  var reservedIDs: [FileID] {
    let count: UInt64 = UInt64(min(self.reservedIDCount, 1_024))
    guard count > 0, let first = try? FileID(self.firstReservedID), first.inode <= .max - count else { return [] }
    return (0..<count).map { FileID(generation: first.generation, inode: first.inode + $0) }
  }
}
