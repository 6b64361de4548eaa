// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import Inodes
internal import Trust

/// The id and attributes that a client has chosen for a new file. A class, so that other requests stay small.
final class PreparedFile: Sendable {
  let fileID: FileID?
  let group: TreePath?
  let mode: Mode?
  /// Nanoseconds since 1970 UTC.
  let accessed: FileTime?

  init(_ message: Blocktree_V1_PreparedFile) throws(FilesystemError) {
    let group: TreePath? = message.group.isEmpty ? nil : try TreePath(request: message.group)
    let mode: Mode? = UInt16(exactly: message.mode).flatMap { Mode(rawValue: $0) }
    guard mode != nil else { throw .invalid(field: "mode") }
    self.accessed = message.hasAccessed ? try message.accessed.validatedTime("accessed") : nil
    self.fileID = try? FileID(message.fileID)
    self.group = group
    self.mode = message.hasMode ? mode : nil
  }
}
