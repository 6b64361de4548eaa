// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Trust

/// Switches a drained directory from the originals to their copies.
enum DrainSwitch {
  /// The names in a directory that led to inodes of a generation when the edit opened it, sorted.
  static func names(
    of generation: Generation, in directory: InodeState, _ edit: Edit
  ) async throws(FilesystemError) -> [PathComponent] {
    guard let open = edit.directories[directory.fileID] else { return [] }
    let entries = try await edit.filesystem.entries(in: open.state, open.known) { $0.fileID.generation == generation }
    return entries.map(\.name).sorted()
  }

  /// Changes an entry to lead to the copy.
  ///
  /// - Returns: the size of the copy's record in bytes.
  static func switchEntryToCopy(
    _ name: PathComponent, in directory: InodeState, from staging: InodeState, _ edit: inout Edit
  ) async throws(FilesystemError) -> Int {
    guard let old = try await edit.entry(name, in: directory) else { return 0 }
    guard var new = try await edit.entry(name, in: staging), new.type == old.type else {
      throw .dataLoss(old.fileID, .missing)
    }
    // The key may have been compromised after it was copied.
    if old.isMarkedCompromised || old.nextKey.map({ $0 != new.key }) ?? false { new.isMarkedCompromised = true }
    try await edit.update(new, in: directory)
    try await edit.removeEntry(name, in: staging)
    try await edit.changeParent(new.fileID, from: staging.fileID, to: directory.fileID)
    return (try? await edit.originalRecord(new.fileID)?.serialized().count) ?? 0
  }

  /// Ends the delegation of a directory.
  static func endDelegation(_ directory: FileID, from generation: Generation, _ edit: inout Edit)
    async throws(FilesystemError)
  {
    var draft = try await edit.draft(directory)
    guard var attributes = draft.currentAttributes, attributes.servedByGeneration == generation else { return }
    attributes.servedByGeneration = nil
    draft.change(attributes, at: edit.time, actingFor: nil)
    edit.put(draft)
  }
}
