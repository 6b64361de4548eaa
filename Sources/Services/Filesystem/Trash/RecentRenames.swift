// SPDX-License-Identifier: Apache-2.0

internal import Inodes
private import Synchronization
internal import Trust

/// Recognizes an editor that saves a file by renaming it aside and creating it again.
///
/// Only this process remembers the renames. If it forgets one, the versions stay with the renamed file.
final class RecentRenames: Sendable {
  private struct Location: Hashable {
    let directory: FileID
    let name: PathComponent
  }

  private struct Rename {
    let file: FileID
    let formerName: PathComponent
    let caller: CallerIdentity
    /// Nanoseconds since 1970 UTC.
    let time: Int64
  }

  /// The longest save, in nanoseconds.
  private static let lifetime: Int64 = 60_000_000_000
  /// At this number of renames, all are forgotten.
  private static let countMax: Int = 16_384

  private let renamesByNewName: Mutex<[Location: Rename]> = Mutex([:])

  /// Notes a rename within a directory. A note of a rename that is not committed matches no entry.
  func note(_ entry: DirectoryEntry, formerName: PathComponent, in directory: InodeState, _ edit: Edit) {
    let rename = Rename(file: entry.fileID, formerName: formerName, caller: edit.caller, time: edit.time)
    self.renamesByNewName.withLock { renames in
      if renames.count >= Self.countMax { renames.removeAll() }
      renames[Location(directory: directory.fileID, name: entry.name)] = rename
    }
  }

  /// The new file that the caller has saved in place of a file that it now removes; nil if this is no save.
  ///
  /// - Parameter isForMount: whether any name can be an editor's temporary one.
  func successor(
    ofRemoved entry: DirectoryEntry, in directory: InodeState, isForMount: Bool, _ edit: inout Edit
  ) async throws(FilesystemError) -> DirectoryEntry? {
    guard let rename = self.rename(to: entry.name, in: directory, edit), rename.file == entry.fileID,
      isForMount || entry.name.description.hasSuffix("~") || entry.name.description.lowercased().hasSuffix(".tmp"),
      let successor = try await edit.entry(rename.formerName, in: directory), successor.type == .file,
      successor.fileID != entry.fileID, try await edit.intactDraft(successor.fileID) != nil
    else { return nil }
    return successor
  }

  /// The file that the caller has just renamed from `NAME` to `NAME~`. Some editors never remove it.
  func backup(
    of name: PathComponent, in directory: InodeState, _ edit: inout Edit
  ) async throws(FilesystemError) -> DirectoryEntry? {
    guard let backupName = try? PathComponent(bytes: name.bytes + [UInt8(ascii: "~")]),
      let rename = self.rename(to: backupName, in: directory, edit), rename.formerName == name,
      let backup = try await edit.entry(backupName, in: directory), backup.fileID == rename.file
    else { return nil }
    return backup
  }

  private func rename(to name: PathComponent, in directory: InodeState, _ edit: Edit) -> Rename? {
    guard let rename = self.renamesByNewName.withLock({ $0[Location(directory: directory.fileID, name: name)] }),
      rename.caller == edit.caller, (0...Self.lifetime).contains(edit.time - rename.time)
    else { return nil }
    return rename
  }
}
