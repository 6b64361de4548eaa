// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Trust

// The attributes of inodes, including the changes of this edit.
extension Edit {
  mutating func attributes(of file: FileID) async throws(FilesystemError) -> AttributesPart {
    guard let attributes = try await self.draft(file).currentAttributes else { throw .dataLoss(file, .record) }
    return attributes
  }

  mutating func changeAttributes(
    of file: FileID, _ change: (inout AttributesPart) -> Void
  ) async throws(FilesystemError) {
    var draft = try await self.draft(file)
    guard var attributes = draft.currentAttributes else { throw .dataLoss(file, .record) }
    change(&attributes)
    draft.change(attributes, at: self.time, actingFor: self.actingFor)
    self.put(draft)
  }

  /// Sets attributes of a record.
  ///
  /// - Parameter sealed: the new extended attributes, sealed; nil to keep the present ones.
  mutating func setAttributes(
    of record: InodeRecord, _ change: AttributeChange, extendedAttributes sealed: [UInt8]? = nil
  ) {
    var draft = RecordDraft(record)
    self.setAttributes(of: &draft, change, extendedAttributes: sealed)
    self.put(draft)
  }

  /// Adds changed attributes to a draft. Set its content first, because a modification time that the caller sets is
  /// valid only for the present version of the content.
  func setAttributes(
    of draft: inout RecordDraft, _ change: AttributeChange, extendedAttributes sealed: [UInt8]? = nil
  ) {
    guard var attributes = draft.currentAttributes, let content = draft.currentContent else { return }
    attributes.version = draft.version
    attributes.changed = self.time
    attributes.actingFor = self.actingFor
    change.apply(to: &attributes, ofContentAt: content.version)
    if let sealed { attributes.extendedAttributes = sealed }
    draft.attributes = attributes
  }

  /// Updates the file's status change time (ctime) after a name was added or removed, as POSIX requires for link() and
  /// unlink().
  mutating func updateChangeTime(of file: FileID, in directory: FileID) {
    // If another cluster stores the file, separate commits change its links, and nothing else.
    guard file.generation == directory.generation, var draft = self.drafts[file], !draft.isRemoved,
      draft.currentLinks?.count ?? 0 > 0, let attributes = draft.currentAttributes
    else { return }
    draft.change(attributes, at: self.time, actingFor: self.actingFor)
    self.put(draft)
  }

  /// Requires that the caller may read a file in the directory of a place, by the record as it was first read.
  mutating func requireReadable(_ file: FileID, at place: ResolvedPath) async throws(FilesystemError) {
    guard let record = try await self.draft(file).old else { throw .contended }
    try self.filesystem.requirePermission(.read, of: record, at: place, for: self.caller)
  }

  /// The present key of an entry's inode; nil if this process does not have it.
  mutating func key(of entry: DirectoryEntry) async throws(FilesystemError) -> FileKey? {
    let epoch = try await self.draft(entry.fileID).currentContent?.keyEpoch
    // The entry has two keys while the key of a file in another cluster is being replaced, and none if the key is only
    // in readcaps.
    let keys = [entry.key, entry.nextKey, self.filesystem.inodes.key(of: entry.fileID)]
    return keys.compactMap(\.self).first { $0.epoch == epoch }
  }

  /// Nil if they cannot be decrypted. A damaged file can still be renamed, replaced and removed.
  mutating func extendedAttributes(of entry: DirectoryEntry) async throws(FilesystemError) -> ExtendedAttributes? {
    let sealed = try await self.attributes(of: entry.fileID).extendedAttributes
    if sealed.isEmpty { return ExtendedAttributes() }
    return try await self.cipher(of: entry).flatMap { try? ExtendedAttributes(opening: sealed, with: $0) }
  }

  mutating func setExtendedAttributes(
    _ values: ExtendedAttributes, of entry: DirectoryEntry
  ) async throws(FilesystemError) {
    guard let cipher = try await self.cipher(of: entry) else {
      throw try await self.damageOrConflict(.noKey(entry.fileID))
    }
    let sealed = try values.sealed(with: cipher)
    try await self.changeAttributes(of: entry.fileID) { $0.extendedAttributes = sealed }
  }

  private mutating func cipher(of entry: DirectoryEntry) async throws(FilesystemError) -> SectorCipher? {
    guard let key = try await self.key(of: entry), let content = try await self.draft(entry.fileID).currentContent
    else { return nil }
    return SectorCipher(key: key, contentID: content.stableContentID)
  }
}
