// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Trust

// The owner, group and mode that only Unix machines use are stored as one extended attribute. So releases that do not
// know them preserve them, also when a file gets a new key or moves to another cluster.

extension Filesystem {
  /// Describes a file. Includes the encrypted attributes if this process can decrypt them: those for Unix machines, and
  /// a directory's rule for removed files.
  ///
  /// - Parameters:
  ///   - key: the file's key; nil to use the one that it was last looked up with.
  ///   - isReadable: whether the caller may read the file, and so may know whether it has extended attributes.
  func info(of record: InodeRecord, key: FileKey? = nil, isReadable: Bool = false) -> FileInfo {
    var info = FileInfo(record)
    let part = record.attributes.part
    if part.extendedAttributes.isEmpty {
      if isReadable { info.hasExtendedAttributes = false }
      return info
    }
    guard let key = key ?? self.inodes.key(of: record.fileID) else { return info }
    let cipher = SectorCipher(key: key, contentID: record.content.part.stableContentID)
    // Decryption fails if the file has just got another key, or was created by an earlier attempt of this operation.
    // The description lacks these attributes then, and a caller that needs them must read the file again.
    let attributes = try? ExtendedAttributes(opening: part.extendedAttributes, with: cipher)
    info.unix = attributes?.unix
    if isReadable { info.hasExtendedAttributes = attributes.map { !$0.valuesByFullName.isEmpty } }
    info.trash = attributes?.trash?.applying(to: record, in: self.home)
    return info
  }

  /// The sealed extended attributes of a file after a change to its Unix attributes or trash rule; nil if the change
  /// affects neither.
  func updatedExtendedAttributes(
    of record: InodeRecord, _ inode: InodeState, after change: AttributeChange
  ) throws(FilesystemError) -> [UInt8]? {
    let sealed = record.attributes.part.extendedAttributes
    guard change.unix != nil || change.trash != nil || change.clearsSetID && !sealed.isEmpty else { return nil }
    guard change.trash == nil || inode.type == .directory else { throw .notDirectory }
    guard let key = inode.key else { throw .noKey(inode.fileID) }
    let cipher = SectorCipher(key: key, contentID: record.content.part.stableContentID)
    var attributes: ExtendedAttributes
    do { attributes = try ExtendedAttributes(opening: sealed, with: cipher) } catch {
      throw .dataLoss(record.fileID, .record)
    }
    if change.clearsSetID { attributes.unix?.clearSetID() }
    if let unix = change.unix {
      var kept = attributes.unix ?? UnixAttributes()
      kept.set(unix)
      attributes.unix = kept
    }
    if let trash = change.trash {
      if trash.keptSeconds == nil, inode.fileID == self.home.fileID, !self.home.path.isRoot,
        !record.attributes.part.isCutOff
      {
        // Keep using the former rule until the parent cluster has replaced it with the rule above.
        attributes.trash?.isInherited = true
      } else {
        attributes.trash = trash.keptSeconds == nil ? nil : trash
      }
    }
    return try attributes.sealed(with: cipher)
  }
}

extension Edit {
  /// The Unix attributes for a new file. The parent directory must be open in this edit.
  func newFileUnixAttributes(
    _ unix: UnixAttributes?, _ type: FileType, in directory: InodeState
  ) throws(FilesystemError) -> UnixAttributes? {
    guard let unix else { return nil }
    let above = self.filesystem.info(of: try self.originalRecord(of: directory), key: directory.key).unix
    return unix.forNewFile(in: above, isDirectory: type == .directory)
  }
}

extension UnixAttributes {
  /// Seals these attributes as the extended attributes of a new file.
  func sealedForNewFile(with key: FileKey, of content: ContentPart) throws(FilesystemError) -> [UInt8] {
    var attributes = ExtendedAttributes()
    attributes.unix = self
    return try attributes.sealed(with: SectorCipher(key: key, contentID: content.stableContentID))
  }
}
