// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Trust

/// An empty directory that holds the space for the copy of a credential file.
///
/// Credential files are copied after the drain's point of no return. Each copy replaces its placeholder in one commit.
/// Both count as one sector of the same owner, so no limit can refuse that commit.
struct CredentialPlaceholder: Sendable {
  let name: PathComponent
  /// The record of the original credential file.
  let credential: InodeRecord
  /// The copy of the credential's directory. It must be open in the edits.
  let directory: InodeState

  private var owner: TreePath { self.credential.attributes.part.rules.owner }

  /// The placeholder's file id; nil if it does not exist.
  func find(in edit: inout Edit) async throws(FilesystemError) -> FileID? {
    guard let entry = try await edit.entry(self.name, in: self.directory), entry.type == .directory,
      let record = try await edit.originalRecord(entry.fileID), record.attributes.part.rules.owner == self.owner,
      record.content.part.stableContentID == self.credential.content.part.stableContentID
    else { return nil }
    return entry.fileID
  }

  /// Creates the placeholder. Its name must be free.
  func create(in edit: inout Edit) async throws(FilesystemError) {
    let volume: any Volume = edit.filesystem.sectors
    let file: FileID = try await edit.filesystem.numbers.next(in: volume)
    var content = ContentPart(
      fileID: file, version: 1, sectorSize: volume.sectorSize, contentID: self.credential.content.part.stableContentID,
      modified: edit.time)
    (content.directoryFormat, content.directoryCount) = (DirectoryList.format, 0)
    try await edit.createInode(
      DirectoryEntry(name: self.name, fileID: file, type: .directory, key: .random()), in: self.directory,
      content: content, mode: Mode(truncating: 0o700), owner: self.owner)
  }

  func removeIfPresent(in edit: inout Edit) async throws(FilesystemError) {
    guard let file = try await self.find(in: &edit) else { return }
    try await edit.removeEntry(self.name, in: self.directory)
    try await edit.removeInodeLink(file, from: self.directory.fileID)
  }
}
