// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
internal import Trust

// The attributes of inodes, including the changes of this edit.
extension Edit {
  mutating func attributes(of file: FileID) async throws(FilesystemError) -> AttributesPart {
    guard let attributes = try await self.draft(file).currentAttributes else { throw .dataLoss(file, .record) }
    return attributes
  }

  /// The draft of an inode; nil if its record is damaged or missing, which must not fail a change of another file.
  mutating func intactDraft(_ file: FileID) async throws(FilesystemError) -> RecordDraft? {
    do throws(FilesystemError) { return try await self.draft(file) } catch {
      switch error {
      case .dataLoss, .sector(.dataLoss): return nil
      default: throw error
      }
    }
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

  /// The extended attributes for a new inode that replaces or copies a file. Clears the set-user-ID and set-group-ID
  /// bits, as every write does.
  mutating func preservedExtendedAttributes(
    of entry: DirectoryEntry
  ) async throws(FilesystemError) -> ExtendedAttributes {
    var preserved = try await self.extendedAttributes(of: entry) ?? ExtendedAttributes()
    preserved.unix?.clearSetID()
    preserved.unix?.specialFileKind = nil
    preserved.unix?.device = 0
    preserved.versions = nil
    return preserved
  }

  private mutating func cipher(of entry: DirectoryEntry) async throws(FilesystemError) -> SectorCipher? {
    guard let key = try await self.key(of: entry), let content = try await self.draft(entry.fileID).currentContent
    else { return nil }
    return SectorCipher(key: key, contentID: content.stableContentID)
  }
}
