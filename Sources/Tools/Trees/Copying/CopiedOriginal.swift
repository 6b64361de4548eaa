// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient

/// A file or directory that a move has copied, with the details of original and copy at that time.
struct CopiedOriginal: Sendable {
  let path: RemotePath
  let info: FileInfo
  let copyPath: RemotePath
  let copy: FileInfo
  /// False if the copy is an empty directory from before the move.
  let isCopyNew: Bool

  /// Throws if the original's permissions have changed, because the move would undo that change.
  func requireSameAccess(_ client: Client, advice: String) async throws {
    let old: FileInfo = self.info
    let new: FileInfo = try await withErrorPath(self.path.text) {
      try await client.stat(self.path.text, followsLink: false)
    }
    let hasSameRules: Bool =
      new.owner == old.owner
      ? new.mode == old.mode && new.access == old.access : new.isHandedOver(since: old, to: client)
    guard hasSameRules, new.share == old.share, new.group == old.group, new.isCutOff == old.isCutOff
    else { throw CommandFailure(about: self.path, "its permissions changed during the move; \(advice)") }
  }

  /// Removes an original that is not a directory. Throws `fileChanged` if the copy lacks a change.
  ///
  /// - Parameter version: the version that the original has if only the move has changed it.
  func removeFile(_ client: Client, version: UInt64) async throws {
    let (path, old): (String, FileInfo) = (self.path.text, self.info)
    do {
      try await client.remove(path, ifStill: old.id, version: version, token: old.contentToken)
    } catch let error as BlocktreeError where error.reason == .fileChanged {
      let new: FileInfo = try await client.stat(path, followsLink: false)
      guard new.owner != old.owner, new.isHandedOver(since: old, to: client) else { throw error }
      try await client.remove(path, ifStill: old.id, version: version &+ 1, token: old.contentToken)
    }
  }

  /// Takes the copy of a directory back from its owner and its people, so that the caller can empty it.
  func closeCopy(_ client: Client) async throws {
    let present: FileInfo = try await client.stat(self.copyPath.text, followsLink: false)
    guard present.id == self.copy.id else { return }
    if let members = present.share?.members, !members.isEmpty {
      try await client.unshare(self.copyPath.text, from: members.map(\.person))
    }
    var changes: AttributeChanges = AttributeChanges(mode: 0o700, access: [])
    if present.owner != client.profile.person { changes.owner = client.profile.person }
    try await client.setAttributes(self.copyPath.text, changes, followsLink: false)
  }

  /// Deletes the copy. Throws if it may hold the only data: it was changed, is not empty, or its original is gone.
  func deleteCopy(_ client: Client) async throws {
    guard self.isCopyNew else { return }
    if self.info.type == .directory { return try await client.permanent.remove(self.copyPath.text, .directory) }
    _ = try await client.stat(self.path.text, followsLink: false)
    try await client.remove(
      self.copyPath.text, ifStill: self.copy.id, version: self.copy.version, token: self.copy.contentToken)
  }
}
