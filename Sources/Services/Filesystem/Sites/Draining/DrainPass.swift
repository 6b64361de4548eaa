// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
internal import Transport
internal import Trust

/// Updates the copies of everything in a delegated directory. Each pass compares every inode with its copy, and updates
/// copies that differ. The sources may change during and between passes; the next pass copies what one has missed. Once
/// the sources are frozen, a pass without changes proves that all copies are complete.
///
/// Each copy is in the staging directory at the same relative path, with the same key and sealed sectors. Copies are
/// tracked by file id, so that a renamed file is moved, and a file with several names has one copy. After another
/// process takes over, it finds the copies by path and content id.
struct DrainPass: Sendable {
  /// The files that a pass copies.
  enum Kind: Sendable {
    /// Everything except credential files, whose copies would be valid immediately. They get placeholders.
    case exceptCredentials
    /// Credential files only. The sources must be frozen.
    case credentials
    /// Everything. The sources must be frozen.
    case all
  }

  private static let inodesPerReadMax = 64
  private static let inodesPerCommitMax = 64
  /// A commit of several inodes takes no further inode once its sectors and records have this size.
  private static let commitByteCountThreshold = 1 << 20
  /// Contents up to this size share commits.
  private static let batchedContentByteCountMax = 256 << 10
  /// Size of sectors in one commit of a large file, as for an upload.
  private static let pieceByteCountThreshold = Upload.bufferByteCount

  let filesystem: Filesystem
  /// The directory that is being taken back.
  let directory: InodeState
  /// The generation that serves the directory.
  let generation: Generation
  /// Holds the copies until the names are switched over to them.
  let staging: DrainStaging
  let stagingDirectory: InodeState
  let progress: TaskProgress

  private var kind = Kind.exceptCredentials
  /// The copy of each source.
  private(set) var copiesBySource: [FileID: FileID] = [:]
  /// The source of each copy.
  private var sourcesByCopy: [FileID: FileID] = [:]
  /// The staging directory and the copies of directories, with their keys. The index is the file id of the copy.
  private var statesByDirectoryCopy: [FileID: InodeState] = [:]
  /// The copies of the directories from the staging directory down to the one that this pass is copying now.
  private var ancestorCopies: [FileID] = []
  /// Entries of copies whose source is no longer at the same path. They are removed at the end, because the source may
  /// only have been moved.
  private var staleEntries: [(directory: InodeState, entry: DirectoryEntry)] = []

  /// The owners of the files that this pass has found.
  private(set) var owners: Set<TreePath> = []
  /// Number of changes that this pass has made to the copies.
  private(set) var changeCount = 0
  /// Size of the sectors and records that this pass has copied.
  private(set) var byteCount = 0
  /// Whether the pass skipped a file because the file was changing.
  private(set) var isIncomplete = false
  /// Bytes still to be copied for each new large file. Used for the progress report.
  private var remainingBytes: [FileID: UInt64] = [:]
  /// Copies that lack a readcap, because the key of its principal is unknown.
  private(set) var copiesMissingReadcaps: Set<FileID> = []

  init(
    _ drains: Drains, of directory: InodeState, generation: Generation, to target: InodeState,
    _ progress: TaskProgress
  ) {
    self.filesystem = drains.core
    self.directory = directory
    self.generation = generation
    self.staging = DrainStaging(drains: drains, drainedDirectory: directory.fileID)
    self.stagingDirectory = target
    self.progress = progress
  }

  /// A named inode in the source directory.
  private struct Item: Sendable {
    /// The entry for the inode.
    let entry: DirectoryEntry
    /// The verified record.
    let record: InodeRecord
    /// The inode's state, with its newest key.
    let state: InodeState

    /// The entry for the inode's copy.
    func entry(of copy: FileID) -> DirectoryEntry {
      var entry = self.entry
      entry.fileID = copy
      // A cut-off directory stays cut off.
      if entry.key != nil { entry.key = self.state.key }
      // The inode was about to get a new key, so the present one may be compromised.
      if let next = entry.nextKey, next != entry.key { entry.isMarkedCompromised = true }
      entry.nextKey = nil
      return entry
    }
  }

  /// Compares and copies everything once.
  ///
  /// - Throws: `drainRefused`; `contended` when another process has changed the copies.
  mutating func run(_ kind: Kind) async throws(FilesystemError) {
    self.kind = kind
    self.owners = []
    (self.changeCount, self.byteCount, self.isIncomplete, self.ancestorCopies, self.staleEntries) = (
      0, 0, false, [], []
    )
    self.statesByDirectoryCopy[self.stagingDirectory.fileID] = self.stagingDirectory
    try await self.copyDirectory(self.directory, to: self.stagingDirectory)
    // Remove the deepest entries first.
    for (directory, entry) in self.staleEntries.reversed() { try await self.removeStagedEntry(entry, from: directory) }
  }

  /// Whether the last pass found all copies complete.
  var isClean: Bool { self.changeCount == 0 && !self.isIncomplete }

  // MARK: Directories

  private mutating func copyDirectory(_ source: InodeState, to target: InodeState) async throws(FilesystemError) {
    let isTop = source.fileID == self.directory.fileID
    guard let known = try await self.filesystem.newestDirectory(source),
      let content = try await self.filesystem.newestEntries(in: source)
    else {
      self.isIncomplete = true
      return
    }
    guard let present = try await self.filesystem.newestEntries(in: target) else { throw .notFound }
    if !isTop, known.record.attributes.part.servedByGeneration != nil { throw .drainRefused(.hasNestedCluster) }
    // Files from before the delegation are stored by the parent cluster already.
    let entries = content.filter { !isTop || $0.fileID.generation == self.generation }
      .sorted { $0.name < $1.name }
    guard entries.allSatisfy({ $0.fileID.generation == self.generation }) else {
      throw .drainRefused(.hasNestedCluster)
    }
    let names = Set(entries.map(\.name))
    for entry in present.sorted(by: { $0.name < $1.name }) where !names.contains(entry.name) {
      self.staleEntries.append((target, entry))
    }
    self.ancestorCopies.append(target.fileID)
    defer { self.ancestorCopies.removeLast() }
    for start in stride(from: 0, to: entries.count, by: Self.inodesPerReadMax) {
      try await self.throttle(bytes: 0)
      let batch = entries[start..<min(start + Self.inodesPerReadMax, entries.count)]
      let items = try await self.read(batch, of: source, for: target)
      let below = try await self.copyInodes(items, in: target)
      for (item, copy) in below {
        guard !self.ancestorCopies.contains(copy.fileID) else {
          self.isIncomplete = true
          continue
        }
        try await self.copyDirectory(item.state, to: copy)
        try await self.copyDirectoryAttributes(item, copy)
      }
    }
  }

  private func throttle(bytes: Int) async throws(FilesystemError) {
    // After the source is frozen, the drain cannot be paused or cancelled.
    guard self.kind == .exceptCredentials else { return await LongWork.pauseIfNeeded() }
    try await self.progress.throttle(bytes: bytes)
  }

  /// Reads the inodes of several entries concurrently. Skips inodes that were removed or are being changed.
  ///
  /// - Throws: `dataLoss` if an inode does not exist, but still has a name. No later pass could copy it.
  private mutating func read(
    _ entries: ArraySlice<DirectoryEntry>, of directory: InodeState, for target: InodeState
  ) async throws(FilesystemError) -> [Item] {
    let filesystem = self.filesystem
    let wanted =
      self.kind == .credentials
      ? entries.filter { $0.type == .credential || $0.type == .directory } : Array(entries)
    let results = await withTaskGroup(of: (Int, Result<(InodeRecord, InodeState)?, FilesystemError>).self) { group in
      for (number, entry) in wanted.enumerated() {
        group.addTask {
          do throws(FilesystemError) {
            guard let record = try await filesystem.newestRecord(entry.fileID) else { return (number, .success(nil)) }
            return (number, .success((record, try await filesystem.state(of: entry))))
          } catch {
            return (number, .failure(error))
          }
        }
      }
      var results: [Int: Result<(InodeRecord, InodeState)?, FilesystemError>] = [:]
      for await (number, result) in group { results[number] = result }
      return results
    }
    var items: [Item] = []
    for (number, entry) in wanted.enumerated() {
      guard let (record, state) = try results[number]?.get() else {
        try await filesystem.requireEntryRemoved(entry, from: directory)
        self.isIncomplete = true
        continue
      }
      try await filesystem.verify(record)
      guard record.attributes.part.type == entry.type else { throw .dataLoss(entry.fileID, .record) }
      if entry.type == .credential {
        let marks = (try? CredentialFile(bytes: record.credential))?.claims
        let services = marks?.services ?? []
        // Refuse a process with the sector or filesystem service: it would need a new home directory.
        if let marks, services.contains(.sector) || services.contains(.filesystem) {
          throw .drainRefused(.containsProcesses([marks.domainPath.path]))
        }
        // Do not restore principals that this cluster has removed.
        if let marks, let former = filesystem.role.formerCredential(at: marks.domainPath.path),
          marks.serial <= former.serial
        {
          if let placeholder = try await filesystem.newestEntry(entry.name, in: target)?.entry,
            placeholder.type != .credential
          {
            self.staleEntries.append((target, placeholder))
          }
          continue
        }
      } else {
        guard let key = state.key else { throw .drainRefused(.noKey) }
        guard key.epoch == record.content.part.keyEpoch else {
          self.isIncomplete = true
          continue
        }
      }
      self.owners.insert(record.attributes.part.rules.owner)
      items.append(Item(entry: entry, record: record, state: state))
    }
    return items
  }

  // MARK: Inodes

  /// Copies inodes to a directory, without the contents of subdirectories.
  ///
  /// - Returns: the subdirectories, with their copies.
  private mutating func copyInodes(
    _ items: [Item], in target: InodeState
  ) async throws(FilesystemError) -> [(Item, InodeState)] {
    var edit = try await self.begin(target)
    var byteCount = 0
    var large: [(Item, FileID)] = []
    var below: [(Item, InodeState)] = []
    for item in items {
      let window: Int = try await self.filesystem.windowByteCount(for: target.fileID)
      if byteCount >= min(Self.commitByteCountThreshold, window) || edit.drafts.count >= Self.inodesPerCommitMax {
        try await self.commitAndCount(&edit, byteCount)
        (edit, byteCount) = (try await self.begin(target), 0)
      }
      let placeholder: CredentialPlaceholder? =
        item.entry.type == .credential ? .init(name: item.entry.name, credential: item.record, directory: target) : nil
      if self.kind != .exceptCredentials {
        try await placeholder?.removeIfPresent(in: &edit)
      } else if try await placeholder?.find(in: &edit) != nil {
        continue
      }
      var copy = try await self.existingCopy(of: item, in: &edit, of: target)
      var present = try await edit.entry(item.entry.name, in: target)
      if let other = present, other.fileID != copy {
        try await self.commitAndCount(&edit, byteCount)
        try await self.removeStagedEntry(other, from: target)
        (edit, byteCount) = (try await self.begin(target), 0)
        // The copy may have been inside the removed entry.
        copy = try await self.existingCopy(of: item, in: &edit, of: target)
        present = nil
      }
      if let placeholder, self.kind == .exceptCredentials {
        if present == nil { try await placeholder.create(in: &edit) }
        continue
      }
      if present == nil, let moved = copy, item.entry.type == .directory {
        try await self.commitAndCount(&edit, byteCount)
        if try await !self.applyDirectoryRename(item, moved, to: target) { copy = nil }
        (edit, byteCount) = (try await self.begin(target), 0)
      }
      let outcome: InodeCopyResult
      do throws(FilesystemError) {
        if let copy {
          outcome = try await self.updateCopy(copy, item, in: &edit, of: target)
        } else {
          outcome = try await self.createCopy(item, in: &edit, of: target)
        }
      } catch {
        // The file changed while it was being read. The next pass copies it.
        guard error.isConflict else { throw error }
        self.isIncomplete = true
        continue
      }
      try await edit.setFrozen(item.record.links.part.isFrozen, of: outcome.file)
      byteCount += outcome.byteCount
      // With its access list and readcaps, a record can have up to 64 KiB.
      if edit.drafts[outcome.file] != nil { byteCount += (try? item.record.serialized().count) ?? 0 }
      if outcome.isLarge { large.append((item, outcome.file)) }
      if item.entry.type == .directory {
        let state = self.filesystem.inodes.state(outcome.file, type: .directory, key: item.state.key)
        self.statesByDirectoryCopy[outcome.file] = state
        below.append((item, state))
      }
    }
    try await self.commitAndCount(&edit, byteCount)
    for (item, copy) in large {
      do throws(FilesystemError) { try await self.copyContent(of: item, to: copy) } catch {
        guard error.isConflict else { throw error }
        self.isIncomplete = true
      }
    }
    return below
  }

  private struct InodeCopyResult {
    let file: FileID
    var byteCount = 0
    /// Whether the content is too large to share a commit.
    var isLarge = false
  }

  private func begin(_ target: InodeState) async throws(FilesystemError) -> Edit {
    var edit = try await self.begin()
    try await edit.openDirectory(target)
    return edit
  }

  private func begin() async throws(FilesystemError) -> Edit {
    var edit = Edit(self.filesystem, caller: self.staging.caller)
    try await DrainStaging.requireNoLiveCopies(self.stagingDirectory, in: &edit)
    return edit
  }

  private mutating func commitAndCount(_ edit: inout Edit, _ byteCount: Int) async throws(FilesystemError) {
    let count = edit.drafts.count
    try await self.staging.commit(&edit)
    self.changeCount += count
    self.byteCount += byteCount
    if byteCount > 0 { try await self.throttle(bytes: byteCount) }
  }

  /// The copy of an inode; nil when it does not exist or cannot be updated.
  private mutating func existingCopy(
    of item: Item, in edit: inout Edit, of target: InodeState
  ) async throws(FilesystemError) -> FileID? {
    let source = item.record.fileID
    if let known = self.copiesBySource[source] {
      // This edit has created the copy, under another name of the file.
      if let draft = edit.drafts[known], draft.old == nil { return known }
      if let record = try await edit.originalRecord(known),
        self.isUpdatableCopy(record, self.statesByDirectoryCopy[known]?.key, of: item)
      {
        return known
      }
      self.copiesBySource[source] = nil
      self.sourcesByCopy[known] = nil
    }
    guard let present = try await edit.entry(item.entry.name, in: target), self.sourcesByCopy[present.fileID] == nil,
      let record = try await edit.originalRecord(present.fileID), self.isUpdatableCopy(record, present.key, of: item)
    else { return nil }
    self.note(present.fileID, of: item)
    self.progress.addCompleted(inodes: 1, bytes: item.record.content.part.size)
    return present.fileID
  }

  private mutating func note(_ copy: FileID, of item: Item) {
    self.copiesBySource[item.record.fileID] = copy
    self.sourcesByCopy[copy] = item.record.fileID
    self.progress.addTotal(inodes: 1, bytes: item.record.content.part.size)
  }

  /// Whether an inode can be updated to match a source: all attributes that never change are the same.
  ///
  /// - Parameter key: the key of the copy.
  private func isUpdatableCopy(_ copy: InodeRecord, _ key: FileKey?, of item: Item) -> Bool {
    let (old, new) = (copy.content.part, item.record.content.part)
    let (attributes, wanted) = (copy.attributes.part, item.record.attributes.part)
    guard attributes.type == wanted.type, attributes.created == wanted.created,
      old.stableContentID == new.stableContentID,
      old.keyEpoch <= new.keyEpoch
    else { return false }
    // Entries of a copied directory are sealed with the source's key.
    return wanted.type != .directory || key == item.state.key
  }

  private mutating func createCopy(
    _ item: Item, in edit: inout Edit, of target: InodeState
  ) async throws(FilesystemError) -> InodeCopyResult {
    let file = try await self.filesystem.numbers.next(in: self.filesystem.sectors)
    let type = item.entry.type
    var content = item.record.content.part
    var outcome = InodeCopyResult(file: file)
    var blocks: Commit.Blocks?
    if type == .file || type == .symbolicLink {
      if self.isSmall(content) {
        var copy = try await ContentCopy(of: item.record, to: file, from: nil, in: self.filesystem)
        try await copy.copyUntilExceeding(byteCountMax: .max)
        (content, blocks) = (copy.change.content, copy.change.blocks)
        outcome.byteCount = copy.change.blocks.runs.reduce(0) { $0 + $1.ciphertext.count }
      } else {
        content = Self.emptyInitialContent(content)
        outcome.isLarge = true
      }
    } else if type == .directory {
      content = Self.emptyInitialContent(content)
      content.earlierKeys = []
      (content.directoryFormat, content.directoryCount) = (DirectoryList.format, 0)
    }
    content.fileID = file
    content.version = 1
    content.actingFor = nil
    let attributes = await self.attributesResealingReadcaps(of: item, for: file, version: 1, content: 1)
    var links = LinksPart(fileID: file, version: 1, count: 1, parents: [target.fileID])
    links.lineage = item.record.links.part.lineage
    var draft = Edit.RecordDraft(new: file, content: content, attributes: attributes, links: links)
    draft.blocks = blocks
    if type == .credential { draft.credential = item.record.credential }
    edit.put(draft)
    let entry = item.entry(of: file)
    // Register the trash first, so that the leader will delete expired items.
    if entry.name.isInTrash { try await self.staging.drains.trashLedger.register() }
    try await edit.insertUnchecked(entry, in: target)
    self.note(file, of: item)
    let size = item.record.content.part.size
    if outcome.isLarge { self.remainingBytes[file] = size }
    self.progress.addCompleted(inodes: 1, bytes: outcome.isLarge ? 0 : size)
    return outcome
  }

  private func isSmall(_ content: ContentPart) -> Bool {
    content.sectorCount <= UInt64(Self.batchedContentByteCountMax / content.sectorSize)
  }

  private static func emptyInitialContent(_ content: ContentPart) -> ContentPart {
    var content = content
    content.size = 0
    content.recordLeaves = []
    content.integrityRoot = .zero
    content.treeLevels = 0
    content.knownHoleSectorCount = 0
    content.inlineContent = []
    return content
  }

  /// Updates an existing copy to match its source.
  private mutating func updateCopy(
    _ copy: FileID, _ item: Item, in edit: inout Edit, of target: InodeState
  ) async throws(FilesystemError) -> InodeCopyResult {
    var outcome = InodeCopyResult(file: copy)
    var draft = try await edit.draft(copy)
    let isNew = draft.old == nil
    if !isNew, let content = draft.currentContent, let attributes = draft.currentAttributes {
      var isChanged = false
      var contentVersion = content.version
      let isFile = item.entry.type == .file || item.entry.type == .symbolicLink
      if isFile, !Self.isSame(content, item.record.content.part) {
        if self.isSmall(item.record.content.part), self.isSmall(content) {
          var new = try await ContentCopy(of: item.record, to: copy, from: draft.old, in: self.filesystem)
          try await new.copyUntilExceeding(byteCountMax: .max)
          draft.setContent(new.change.content)
          draft.blocks = new.change.blocks
          contentVersion = draft.version
          outcome.byteCount = new.change.blocks.runs.reduce(0) { $0 + $1.ciphertext.count }
          isChanged = true
        } else {
          outcome.isLarge = true
        }
      }
      // A directory gets its attributes after its contents, in `copyDirectoryAttributes`.
      if !outcome.isLarge, item.entry.type != .directory {
        let wanted = await self.attributesResealingReadcaps(
          of: item, for: copy, version: draft.version, content: contentVersion)
        if isChanged
          || ComparedAttributes(attributes, content)
            != ComparedAttributes(wanted, item.record.content.part, at: contentVersion)
        {
          draft.attributes = wanted
          isChanged = true
        }
      }
      if item.entry.type == .credential, draft.old?.credential != item.record.credential {
        draft.credential = item.record.credential
        isChanged = true
      }
      if var links = draft.currentLinks, links.lineage != item.record.links.part.lineage {
        links.lineage = item.record.links.part.lineage
        (draft, isChanged) = (draft.changing(links, actingFor: nil), true)
      }
      if isChanged { edit.put(draft) }
    }
    let entry = item.entry(of: copy)
    if let present = try await edit.entry(entry.name, in: target) {
      if present != entry {
        try await edit.update(entry, in: target)
        self.changeCount += 1
      }
    } else {
      if entry.name.isInTrash { try await self.staging.drains.trashLedger.register() }
      try await edit.addInodeLink(copy, in: target.fileID)
      try await edit.insertUnchecked(entry, in: target)
    }
    return outcome
  }

  /// Copies a large content in several commits.
  private mutating func copyContent(of item: Item, to file: FileID) async throws(FilesystemError) {
    guard var stored = try await self.filesystem.newestRecord(file) else { throw .contended }
    var copy = try await ContentCopy(of: item.record, to: file, from: stored, in: self.filesystem)
    repeat {
      let window: Int = try await self.filesystem.windowByteCount(for: file)
      try await copy.copyUntilExceeding(byteCountMax: min(Self.pieceByteCountThreshold, window))
      var edit = try await self.begin()
      var draft = Edit.RecordDraft(stored)
      draft.setContent(copy.change.content)
      draft.blocks = copy.change.blocks
      if copy.isDone {
        draft.attributes = await self.attributesResealingReadcaps(
          of: item, for: file, version: draft.version, content: draft.version)
      }
      edit.put(draft)
      let byteCount = copy.change.blocks.runs.reduce(0) { $0 + $1.ciphertext.count }
      guard let record = try await self.staging.commit(&edit)[file] else { throw .contended }
      stored = record
      copy.recordCommit(record.version)
      self.changeCount += 1
      self.byteCount += byteCount
      self.noteProgress(of: file, byteCount: copy.isDone ? .max : UInt64(byteCount))
      try await self.throttle(bytes: byteCount)
    } while !copy.isDone
  }

  /// Reports progress for the first copy of a file. Later updates do not count.
  private mutating func noteProgress(of file: FileID, byteCount: UInt64) {
    guard let remaining = self.remainingBytes[file] else { return }
    let done = min(remaining, byteCount)
    self.progress.addCompleted(inodes: 0, bytes: done)
    self.remainingBytes[file] = done < remaining ? remaining - done : nil
  }

  /// Sets the attributes and times of a copied directory, which changed while its entries were added.
  private mutating func copyDirectoryAttributes(_ item: Item, _ copy: InodeState) async throws(FilesystemError) {
    guard let record = try await self.filesystem.newestRecord(copy.fileID) else { throw .contended }
    let source = item.record.content.part
    var draft = Edit.RecordDraft(record)
    var contentVersion = record.content.part.version
    if record.content.part.modified != source.modified {
      var content = record.content.part
      content.modified = source.modified
      content.actingFor = nil
      draft.setContent(content)
      contentVersion = draft.version
    }
    let wanted = await self.attributesResealingReadcaps(
      of: item, for: copy.fileID, version: draft.version, content: contentVersion)
    let isSame =
      ComparedAttributes(record.attributes.part, record.content.part)
      == ComparedAttributes(wanted, source, at: contentVersion)
    if isSame, draft.content == nil { return }
    draft.attributes = wanted
    var edit = try await self.begin()
    edit.put(draft)
    try await self.commitAndCount(&edit, 0)
  }

  // MARK: Names

  /// Moves the copy of a directory that was renamed.
  ///
  /// - Returns: false when the copy cannot be moved and must be created again.
  private mutating func applyDirectoryRename(
    _ item: Item, _ copy: FileID, to target: InodeState
  ) async throws(FilesystemError) -> Bool {
    guard !self.ancestorCopies.contains(copy),
      let parent = try await self.filesystem.newestRecord(copy)?.links.part.parents.first,
      let from = self.statesByDirectoryCopy[parent]
    else {
      self.copiesBySource[item.record.fileID] = nil
      self.sourcesByCopy[copy] = nil
      return false
    }
    if item.entry.name.isInTrash { try await self.staging.drains.trashLedger.register() }
    var edit = try await self.begin(target)
    try await edit.openDirectory(from)
    for entry in try await edit.entries(of: copy, in: from) { try await edit.removeEntry(entry.name, in: from) }
    try await edit.insertUnchecked(item.entry(of: copy), in: target)
    if parent != target.fileID { try await edit.changeParent(copy, from: parent, to: target.fileID) }
    try await self.commitAndCount(&edit, 0)
    self.changeCount += 1
    return true
  }

  /// Removes a name, and its file if that has no other name.
  private mutating func removeStagedEntry(_ entry: DirectoryEntry, from directory: InodeState)
    async throws(FilesystemError)
  {
    // The file may have been moved since.
    guard try await self.filesystem.newestEntry(entry.name, in: directory)?.entry?.fileID == entry.fileID
    else {
      return
    }
    if entry.type == .directory {
      try await self.staging.deleteContents(
        try await self.filesystem.state(of: entry), whileUnused: self.stagingDirectory)
    }
    guard try await self.staging.unlinkCopies([entry], from: directory, whileUnused: self.stagingDirectory) else {
      throw .contended
    }
    self.changeCount += 1
  }

  // MARK: Comparing

  private static func isSame(_ copy: ContentPart, _ source: ContentPart) -> Bool {
    var copy = copy
    copy.fileID = source.fileID
    copy.version = source.version
    copy.plainVersion = source.plainVersion
    copy.plainToken = source.plainToken
    copy.actingFor = source.actingFor
    // The count of a source can be too low, for example after a truncation. That of a copy is exact.
    copy.knownHoleSectorCount = source.knownHoleSectorCount
    return copy == source
  }

  /// The attributes that an inode and its copy must have in common.
  struct ComparedAttributes: Equatable {
    private let attributes: AttributesPart

    /// - Parameter version: the version of the content to which the modification time in `attributes` would belong; nil
    ///   for the version of `content`.
    init(_ attributes: AttributesPart, _ content: ContentPart, at version: Version? = nil) {
      var common = attributes
      // The file id, version and author differ between source and copy.
      (common.fileID, common.version, common.actingFor) = (.rootDirectory, .absent, nil)
      // The modification time is in the attributes if it was set explicitly, otherwise in the content.
      if !attributes.setsModificationTime(ofContentAt: version ?? content.version) {
        common.explicitModificationTime = content.modified
      }
      common.explicitTimeContentVersion = .absent
      // Sealing a key twice gives different bytes.
      for index in common.readcaps.indices { common.readcaps[index].sealedKey = [] }
      self.attributes = common
    }
  }

  /// The attributes for a copy.
  ///
  /// - Parameters:
  ///   - version: the version of the copy's record.
  ///   - content: the version of the copy's content.
  private mutating func attributesResealingReadcaps(
    of item: Item, for copy: FileID, version: Version, content: Version
  ) async -> AttributesPart {
    let source = item.record.attributes.part
    var attributes = source
    attributes.fileID = copy
    attributes.version = version
    attributes.actingFor = nil
    let isSetByHand = source.setsModificationTime(ofContentAt: item.record.content.part.version)
    attributes.explicitTimeContentVersion = isSetByHand ? content : .absent
    guard !source.readcaps.isEmpty else { return attributes }
    // Readcaps contain the file id, so they must be sealed again.
    attributes.readcaps = []
    if let key = item.state.key {
      let present = source.readcaps.filter { $0.epoch == key.epoch }
      attributes.readcaps = await self.filesystem.resealedReadcaps(present, of: copy, sealing: key)
      if attributes.readcaps.count < present.count { self.copiesMissingReadcaps.insert(copy) }
    }
    return attributes
  }
}
