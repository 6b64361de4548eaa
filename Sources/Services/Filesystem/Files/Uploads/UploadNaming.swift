// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import SectorStore
internal import Trust

/// Puts an uploaded file into its directory.
enum UploadNaming {
  /// Gives an uploaded file its name.
  static func nameUpload(
    _ upload: Upload, change: FileContentIO.ChangedContent, _ edit: inout Edit
  ) async throws(FilesystemError) {
    edit.origin = upload.request.origin
    try await edit.requireSameName(upload.parent, upload.parentName)
    let owner = try upload.request.writingPrincipal()
    let parentRules = try edit.originalRecord(of: upload.parent).attributes.part.rules
    let prepared: PreparedFile? = upload.request.preparedFile
    var rules = AccessRules(
      owner: owner, group: prepared?.group ?? parentRules.group, mode: prepared?.mode ?? upload.mode)
    let copied: AccessRules? = upload.copiedAccess?.rules(ownedBy: owner, in: upload.access)
    if let copied { rules = copied }
    var extendedAttributes = ExtendedAttributes()
    extendedAttributes.unix = try edit.newFileUnixAttributes(upload.unix, .file, in: upload.parent)
    var readcaps: [Readcap] = []
    var history = FileHistory(in: upload.parent)
    let present = try await edit.entry(upload.name, in: upload.parent)
    if let present {
      guard !upload.mustBeNew else { throw .alreadyExists }
      let isLink = upload.takesName && present.type == .symbolicLink
      guard present.type != .directory else { throw .isDirectory }
      guard present.type == .file || isLink else {
        throw .notRegularFile(try await edit.originalRecord(present.fileID))
      }
      let old = try await edit.draft(present.fileID)
      guard let oldAttributes = old.currentAttributes, let oldContent = old.currentContent else {
        throw .dataLoss(present.fileID, .record)
      }
      let oldRules = oldAttributes.rules
      // A file that the edit has just changed has a newer version than the caller can have read.
      try upload.replaced?.requireUnchanged(present.fileID, stored: old.old, lastChange: oldContent.plainVersion)
      // Another file may have taken the name since the path was resolved.
      let mayWrite: Bool = !isLink && upload.access.permits(.write, by: oldAttributes, for: edit.caller)
      guard mayWrite || isLink || upload.takesName && oldRules.owner == owner else { throw .permissionDenied }
      // The permissions of the replaced file could reveal the copy of a private file.
      let isPrivateCopy: Bool = copied?.permissionsOfEveryCaller.contains(.read) == false
      if !mayWrite || isPrivateCopy {
        // Replacing the name needs the same permissions as a rename.
        try edit.requirePermission([.write, .execute], in: upload.parent, upload.access)
        try await EntryRemoval.checkSticky(present.fileID, in: upload.parent, upload.access, &edit)
      }
      // The new file keeps the permissions, key holders and extended attributes of the replaced one.
      var next: AttributesPart = upload.takesOwnership ? OwnerChange.transfer(oldAttributes, to: owner) : oldAttributes
      if isPrivateCopy {
        next.rules = rules
        next.readcaps = []
      } else if !isLink {
        (rules, readcaps) = (next.rules, next.readcaps)
        extendedAttributes = try await Self.preservedExtendedAttributes(of: present, &edit)
      }
      let successor = Displacement.Successor(
        name: upload.name, attributes: next, author: edit.actingFor, duplicate: upload.duplicate)
      history.add(try await upload.displacement.displace(present, in: upload.parent, by: successor, &edit))
    } else {
      guard upload.replaced == nil else { throw .fileChanged }
      try edit.requirePermission([.write, .execute], in: upload.parent, upload.access)
    }
    let entry = try await Self.insertUploadedFile(
      upload, as: upload.name, change: change, rules, extendedAttributes, &edit)
    if upload.request.createsHeldFile { try await HeldFiles.mark(entry.fileID, in: upload.parent, &edit) }
    try await ReadcapChanges.shareKey(of: entry, withHoldersOf: readcaps, &edit)
    if present == nil { history.add(try await upload.displacement.versions(forNew: entry, in: upload.parent, &edit)) }
    try await history.store(in: entry, &edit)
  }

  /// Adds the entry and the record of an uploaded file. The name must be free.
  static func insertUploadedFile(
    _ upload: Upload, as name: PathComponent, nameEnd: [UInt8] = [], change: FileContentIO.ChangedContent,
    _ rules: AccessRules, _ extendedAttributes: ExtendedAttributes, _ edit: inout Edit
  ) async throws(FilesystemError) -> DirectoryEntry {
    let acting = edit.actingFor
    var draft: Edit.RecordDraft
    if let stored = upload.stored {
      draft = Edit.RecordDraft(stored)
    } else {
      draft = Edit.RecordDraft(
        new: upload.fileID, content: change.content,
        attributes: AttributesPart(
          fileID: upload.fileID, version: 1, type: .file, rules: rules, changed: edit.time, created: edit.time),
        links: LinksPart(fileID: upload.fileID, version: 1, count: 1, parents: [upload.parent.fileID]))
    }
    let version = draft.version
    edit.setContent(of: &draft, to: change)
    if var attributes = draft.currentAttributes {
      attributes.version = version
      attributes.rules = rules
      attributes.changed = edit.time
      attributes.actingFor = acting
      attributes.extendedAttributes = try extendedAttributes.sealed(
        with: SectorCipher(key: upload.key, contentID: change.content.stableContentID))
      if let accessed = upload.request.preparedFile?.accessed { attributes.explicitAccessTime = accessed }
      if let modified = upload.modificationTime {
        attributes.explicitModificationTime = modified
        attributes.explicitTimeContentVersion = version
      }
      draft.attributes = attributes
    }
    var links = LinksPart(fileID: upload.fileID, version: version, count: 1, parents: [upload.parent.fileID])
    links.actingFor = acting
    draft.links = links
    edit.put(draft)
    var entry = DirectoryEntry(name: name, fileID: upload.fileID, type: .file, key: upload.key)
    entry.nameEnd = nameEnd
    entry.safeInDirectoryEpoch = try edit.originalRecord(of: upload.parent).content.part.keyEpoch
    try await edit.insertUnchecked(entry, in: upload.parent)
    return entry
  }

  /// The extended attributes for a new inode that replaces or copies a file. Clears the set-user-ID and set-group-ID
  /// bits, as every write does.
  static func preservedExtendedAttributes(
    of entry: DirectoryEntry, _ edit: inout Edit
  ) async throws(FilesystemError) -> ExtendedAttributes {
    var preserved = try await edit.extendedAttributes(of: entry) ?? ExtendedAttributes()
    preserved.unix?.clearSetID()
    preserved.unix?.specialFileKind = nil
    preserved.unix?.device = 0
    preserved.versions = nil
    (preserved.keptNotes, preserved.hold) = ([], nil)
    return preserved
  }
}
