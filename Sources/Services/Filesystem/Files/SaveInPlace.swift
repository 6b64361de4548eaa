// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Trust

/// Makes a member of a share the owner of a file that the member empties. Programs such as `cp` save files that way.
struct SaveInPlace: Sendable {
  private let caller: CallerIdentity
  private let core: Filesystem

  /// Nil for other changes, and outside shares.
  init?(_ change: ContentChange, _ access: PathAccess, by caller: CallerIdentity, in core: Filesystem) {
    guard case .truncate(to: 0) = change, access.share != nil else { return nil }
    (self.caller, self.core) = (caller, core)
  }

  /// Revokes the keys that the file loses with its owner, so that they do not open the new content. Call this before
  /// entering the file's queue.
  ///
  /// - Throws: `keyOutdated` if the file has a new key now.
  func revokeFormerKeys(of file: FileID, _ keys: KeyRotation, _ droppable: DroppableChange?)
    async throws(FilesystemError)
  {
    guard let record = try await self.core.newestRecord(file), !record.attributes.part.readcaps.isEmpty,
      let next = try await self.attributes(after: record)
    else { return }
    let lost: Set<TreePath> = Set(record.attributes.part.readcapHolders).subtracting(next.readcapHolders)
    guard !lost.isEmpty, let located = try await self.core.locateInode(file) else { return }
    try droppable?.willPropose()
    try await keys.beginKeyEpoch(
      of: located.state, in: located.directory, located.entry?.name, keeping: { !lost.contains($0.principal) })
    throw .keyOutdated(file)
  }

  /// Adds the change of the owner to the draft that empties the file.
  func changeOwner(of draft: inout Edit.RecordDraft, _ edit: Edit) async throws(FilesystemError) {
    guard let record = draft.old, var next = try await self.attributes(after: record) else { return }
    guard next.readcaps == record.attributes.part.readcaps else { throw .keyOutdated(record.fileID) }
    // The same edit may have added a version to the file's list.
    next.extendedAttributes = draft.currentAttributes?.extendedAttributes ?? next.extendedAttributes
    draft.change(next, at: edit.time, actingFor: edit.actingFor)
  }

  /// Nil if the owner stays. The records decide, because an open file may have left its share a moment ago.
  private func attributes(after record: InodeRecord) async throws(FilesystemError) -> AttributesPart? {
    guard let writer = self.caller.path, writer != record.attributes.part.rules.owner,
      try await CommonShare(core: self.core).hasWriter(self.caller, for: record)
    else { return nil }
    return OwnerChange.transfer(record.attributes.part, to: writer)
  }
}
