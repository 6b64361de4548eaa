// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import SectorStore
internal import Sectors
internal import Trust

extension Edit {
  mutating func setContent(of draft: inout RecordDraft, to change: FileContentIO.ChangedContent) {
    var content = change.content
    content.version = draft.version
    content.modified = Int128(self.time)
    content.actingFor = self.actingFor
    draft.content = content
    draft.blocks = change.blocks
  }

  /// Creates an inode without a name, marked as pending.
  mutating func createNamelessInode(
    _ file: FileID, in directory: FileID, owner: TreePath, change: FileContentIO.ChangedContent,
    operation: OperationID?, isResumable: Bool = false
  ) throws(FilesystemError) {
    let acting = self.actingFor
    var content = change.content
    content.actingFor = acting
    // Only the owner has access until the file gets its name.
    var attributes = AttributesPart(
      fileID: file, version: 1, type: .file,
      rules: AccessRules(owner: owner, group: .root, mode: Mode(truncating: 0o600)),
      changed: self.time, created: self.time)
    attributes.actingFor = acting
    var links = LinksPart(fileID: file, version: 1, count: 0, parents: [])
    links.pending = PendingMark(directory: directory, operation: operation, since: self.time, isUploading: true)
    links.pending?.isResumable = isResumable
    links.actingFor = acting
    var draft = RecordDraft(new: file, content: content, attributes: attributes, links: links)
    draft.blocks = change.blocks
    self.put(draft)
  }

  /// Gives an uploaded file its name.
  mutating func nameUpload(
    _ upload: Upload, change: FileContentIO.ChangedContent
  ) async throws(FilesystemError) {
    try await self.requireSameName(upload.parent, upload.parentName)
    let owner = try upload.request.writingPrincipal()
    let parentRules = try self.originalRecord(of: upload.parent).attributes.part.rules
    let prepared: PreparedFile? = upload.request.preparedFile
    var rules = AccessRules(
      owner: owner, group: prepared?.group ?? parentRules.group, mode: prepared?.mode ?? upload.mode)
    var extendedAttributes = ExtendedAttributes()
    extendedAttributes.unix = try self.newFileUnixAttributes(upload.unix, .file, in: upload.parent)
    var readcaps: [Readcap] = []
    var history = FileHistory(in: upload.parent)
    let present = try await self.entry(upload.name, in: upload.parent)
    if let present {
      guard !upload.mustBeNew else { throw .alreadyExists }
      let isLink = upload.takesName && present.type == .symbolicLink
      guard present.type == .file || isLink else { throw present.type == .directory ? .isDirectory : .wrongType }
      let old = try await self.draft(present.fileID)
      guard let oldAttributes = old.currentAttributes, let oldContent = old.currentContent else {
        throw .dataLoss(present.fileID, .record)
      }
      let oldRules = oldAttributes.rules
      // A file that this edit has just changed has a newer version than the caller can have read.
      try upload.replaced?.requireUnchanged(present.fileID, stored: old.old, lastChange: oldContent.plainVersion)
      // Another file may have taken the name since the path was resolved.
      if isLink || !upload.access.permits(.write, by: oldAttributes, for: self.caller) {
        guard isLink || upload.takesName && oldRules.owner == owner else { throw .permissionDenied }
        // Replacing the name needs the same permissions as a rename.
        try self.requirePermission([.write, .execute], in: upload.parent, upload.access)
        try await self.checkSticky(present.fileID, in: upload.parent, upload.access)
      }
      // The new file keeps the permissions, key holders and extended attributes of the replaced one.
      if !isLink {
        (rules, readcaps) = (oldRules, oldAttributes.readcaps)
        extendedAttributes = try await self.preservedExtendedAttributes(of: present)
      }
      let successor = Displacement.Successor(name: upload.name, attributes: oldAttributes)
      history.add(try await upload.displacement.displace(present, in: upload.parent, by: successor, &self))
    } else {
      guard upload.replaced == nil else { throw .fileChanged }
      try self.requirePermission([.write, .execute], in: upload.parent, upload.access)
    }
    let entry = try await self.insertUploadedFile(upload, as: upload.name, change: change, rules, extendedAttributes)
    try await self.shareKey(of: entry, withHoldersOf: readcaps)
    if present == nil { history.add(try await upload.displacement.versions(forNew: entry, in: upload.parent, &self)) }
    try await history.store(in: entry, &self)
  }

  /// Adds the entry and the record of an uploaded file. The name must be free.
  mutating func insertUploadedFile(
    _ upload: Upload, as name: PathComponent, change: FileContentIO.ChangedContent, _ rules: AccessRules,
    _ extendedAttributes: ExtendedAttributes
  ) async throws(FilesystemError) -> DirectoryEntry {
    let acting = self.actingFor
    var draft: RecordDraft
    if let stored = upload.stored {
      draft = RecordDraft(stored)
    } else {
      draft = RecordDraft(
        new: upload.fileID, content: change.content,
        attributes: AttributesPart(
          fileID: upload.fileID, version: 1, type: .file, rules: rules, changed: self.time, created: self.time),
        links: LinksPart(fileID: upload.fileID, version: 1, count: 1, parents: [upload.parent.fileID]))
    }
    let version = draft.version
    self.setContent(of: &draft, to: change)
    if var attributes = draft.currentAttributes {
      attributes.version = version
      attributes.rules = rules
      attributes.changed = self.time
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
    self.put(draft)
    var entry = DirectoryEntry(name: name, fileID: upload.fileID, type: .file, key: upload.key)
    entry.safeInDirectoryEpoch = try self.originalRecord(of: upload.parent).content.part.keyEpoch
    try await self.insertUnchecked(entry, in: upload.parent)
    return entry
  }
}
