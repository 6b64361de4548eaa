// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
internal import Trust

/// A request to change a directory. It can share a commit with other requests.
struct DirectoryChangeRequest: Sendable {
  /// The operation id and its principal; nil for a request without an id.
  let operation: IdentifiedOperation?
  /// Estimated size of the sectors to commit.
  let estimatedByteCount: Int
  /// The holder of leases that needs no recall for the names that the request changes.
  var leaseHolder: LeaseHolderID?
  /// Whether the request only creates a file, so that a recall for it needs no lock in the holder's kernel.
  var onlyCreates = false
  /// Nil for a request that must be performed even if its call is abandoned.
  var droppable: DroppableChange?
  /// For a transaction: the directories whose queues its batch must block.
  var openedDirectories: [InodeState] = []
  /// The holder whose other requests alone may share a commit with this one. Otherwise the holder would get a recall
  /// for its own change, which could wait for that very change.
  var exclusiveLeaseHolder: LeaseHolderID? { self.onlyCreates ? nil : self.leaseHolder }
  let call: BatchedCall = BatchedCall()
  /// Makes the change, and returns the inode that it is about. It is called again after a conflict, with newer data, so
  /// it must not keep state between calls.
  let work: @Sendable (inout Edit) async throws(FilesystemError) -> FileID?
}

/// The inode that a successful request was about; nil for a removal.
enum DirectoryChangeResult: Sendable {
  case performed(InodeRecord?)
  /// An earlier attempt has applied the operation.
  case repeated(FileID?)

  var file: FileID? {
    switch self {
    case .performed(let record): record?.fileID
    case .repeated(let file): file
    }
  }
}

typealias DirectoryChangeResponse = Result<DirectoryChangeResult, FilesystemError>

/// Changes to inodes and directories that become one commit. Copies are cheap, so a request that fails halfway can be
/// undone by restoring a copy.
///
/// An edit reads each record once, and its commit is conditional on the versions that were read. An open directory's
/// record and entries are of the same version. So concurrent changes to the same inodes cannot make an edit wrong. If
/// records do not fit together because one changed during the reads, the edit throws `contended`, and the caller must
/// read everything again.
struct Edit: Sendable {
  /// A new or changed record. Parts that are nil stay unchanged.
  struct RecordDraft: Sendable {
    let fileID: FileID
    /// Nil for a new inode.
    let old: InodeRecord?
    var content: ContentPart?
    var attributes: AttributesPart?
    var links: LinksPart?
    var credential: [UInt8]?
    var blocks: Commit.Blocks?
    var isRemoved = false

    init(_ old: InodeRecord) {
      self.fileID = old.fileID
      self.old = old
    }

    init(new fileID: FileID, content: ContentPart, attributes: AttributesPart, links: LinksPart) {
      self.fileID = fileID
      self.old = nil
      self.content = content
      self.attributes = attributes
      self.links = links
    }

    /// The version that the record gets with the commit.
    var version: Version { (self.old?.version ?? .absent).next }
    var currentContent: ContentPart? { self.content ?? self.old?.content.part }
    var currentAttributes: AttributesPart? { self.attributes ?? self.old?.attributes.part }
    var currentLinks: LinksPart? { self.links ?? self.old?.links.part }
  }

  /// A directory whose entries may change.
  struct OpenDirectory: Sendable {
    let state: InodeState
    /// The version that was read. It stays the same, but operations load more nodes of its integrity tree.
    var known: InodeState.VerifiedVersion
    /// The entries with the changes of this edit.
    var entries: DirectoryEntries
  }

  let filesystem: Filesystem
  /// The caller that the edit acts for. Set again for each request.
  var caller: CallerIdentity {
    didSet {
      self.callers.insert(self.caller)
      (self.vacatedNames, self.origin, self.versionByteCount) = ([], nil, 0)
    }
  }
  /// The program that has sent the present request. Set it after the caller.
  var origin: RequestOrigin?
  /// The names that the present request has taken from files.
  var vacatedNames: [VacatedName] = []
  /// The part of the commit that the present request has used for former versions: see `FileHistory`.
  var versionByteCount: Int = 0
  /// All callers that the edit has acted for.
  private var callers: Set<CallerIdentity> = []
  private(set) var drafts: [FileID: RecordDraft] = [:]
  private(set) var directories: [FileID: OpenDirectory] = [:]
  /// The entries that this edit has written for inodes of another generation.
  private(set) var crossingEntries: [FileID: DirectoryEntry] = [:]
  /// Records of inodes other than open directories, as first read.
  private var recordsRead: [FileID: InodeRecord] = [:]
  /// Inodes that the edit does not change, but whose versions are conditions of the commit.
  private var requiredUnchanged: Set<FileID> = []
  private(set) var operations: [Commit.Operation] = []
  /// Further conditions of the commit.
  var conditions: [Commit.Condition] = []
  /// Locks that must still be held at the commit.
  var requiredLocks: [RequiredLock] = []
  /// Whether the commit must fail if it deletes an inode that a program has open. If false, the inode is deleted even
  /// then.
  var failsIfRemovingOpenFile = false
  /// The holder of leases that has requested all changes of this edit.
  var leaseHolder: LeaseHolderID?
  /// The items in the trash that the commit may displace; nil for ``defaultRoomRequest``.
  var roomRequest: RoomRequest?
  /// Whether the edit adds items to the trash that a retry can leave out.
  var addsOptionalItems: Bool = false
  /// Whether the commit may be combined with those of other edits: see ``CommitCombiner``.
  var mayShareCommit: Bool = false
  /// The new keys of directories and files that this edit rekeys.
  private var newKeys: [FileID: FileKey] = [:]
  /// Sessions of the completed operations, with their owners.
  private(set) var sessionOwners: [[UInt8]: TreePath] = [:]
  let time: Int64

  init(_ filesystem: Filesystem, caller: CallerIdentity) {
    self.filesystem = filesystem
    self.caller = caller
    self.callers = caller == .anonymous ? [] : [caller]
    self.time = filesystem.now()
  }

  /// An edit that consists only of these drafts.
  init(_ filesystem: Filesystem, of drafts: [RecordDraft]) {
    self.init(filesystem, caller: .principal(filesystem.identity.path))
    for draft in drafts { self.put(draft) }
  }

  /// The principal that signed parts name as the author of a change; nil for this process itself.
  static func actingFor(_ caller: CallerIdentity, _ process: TreePath) -> TreePath? {
    if let path = caller.path, path != process { path } else { nil }
  }

  var actingFor: TreePath? { Self.actingFor(self.caller, self.filesystem.identity.path) }

  /// This process's own work, such as a drain, takes many commits of which a later one may fail, so it displaces
  /// nothing.
  var defaultRoomRequest: RoomRequest {
    RoomRequest(writer: self.caller.path, reach: self.actingFor == nil ? .nothing : .deletableItems)
  }

  /// The items in the trash that the commit may displace. Inodes that the edit has read or changes are protected.
  var effectiveRoomRequest: RoomRequest {
    var request: RoomRequest = self.roomRequest ?? self.defaultRoomRequest
    if self.addsOptionalItems { request.isOptional = true }
    request.protectedFiles.formUnion(self.drafts.keys)
    request.protectedFiles.formUnion(self.directories.keys)
    request.protectedFiles.formUnion(self.recordsRead.keys)
    return request
  }

  /// Records that this edit completes a principal's operation.
  mutating func complete(_ operation: IdentifiedOperation?, about file: FileID?) async throws(FilesystemError) {
    guard let operation else { return }
    let changed = self.directories.keys.sorted() + [file].compactMap(\.self)
    let digest = try await RequestDigests(filesystem: self.filesystem).digest(of: operation, changing: changed)
    self.operations.append(
      .init(
        id: operation.id, result: OperationResults.encode(file), requestDigest: digest,
        forgottenFiles: operation.forgottenFiles))
    self.sessionOwners[operation.id.session] = operation.principal
  }

  // MARK: Directories

  /// Reads a directory into the edit. Conflicts are rarer if the caller runs in the directory's queue
  /// (``InodeState/changes``).
  mutating func openDirectory(_ state: InodeState) async throws(FilesystemError) {
    guard self.directories[state.fileID] == nil else { return }
    let known = try await self.filesystem.existingDirectory(state)
    guard let entries = known.directory else { throw .notDirectory }
    if let read = self.recordsRead[state.fileID], read.version != known.record.version { throw .contended }
    self.directories[state.fileID] = OpenDirectory(state: state, known: known, entries: entries)
  }

  func originalRecord(of directory: InodeState) throws(FilesystemError) -> InodeRecord {
    guard let open = self.directories[directory.fileID] else { throw .notDirectory }
    return open.known.record
  }

  /// The entry with this name; nil if it does not exist, or the directory is not open in this edit.
  mutating func entry(
    _ name: PathComponent, in directory: InodeState
  ) async throws(FilesystemError) -> DirectoryEntry? {
    switch self.directories[directory.fileID]?.entries {
    case nil: nil
    case .list(let list)?: list.entry(name)
    case .tree?:
      try await self.withTree(of: directory) { tree throws(DirectoryTreeError) in try tree.entry(name) } ?? nil
    }
  }

  /// Performs an operation on a directory of format 2, and loads the sectors that it needs; nil if the directory has
  /// another format, or is not open in this edit.
  private mutating func withTree<Value>(
    of directory: InodeState, _ body: (inout DirectoryTree) throws(DirectoryTreeError) -> Value
  ) async throws(FilesystemError) -> Value? {
    guard var open = self.directories[directory.fileID], case .tree(var tree) = open.entries else { return nil }
    let value = try await self.filesystem.withSectors(of: open.state, &open.known, in: &tree, body)
    open.entries = .tree(tree)
    self.directories[directory.fileID] = open
    return value
  }

  /// Changes the entries of an open directory. Does nothing if the directory is not open in this edit.
  private mutating func changeEntries(
    of directory: InodeState, list changeList: (inout DirectoryList) -> Void,
    tree changeTree: (inout DirectoryTree) throws(DirectoryTreeError) -> Void
  ) async throws(FilesystemError) {
    if self.directories[directory.fileID]?.entries.changeList(changeList) == true { return }
    _ = try await self.withTree(of: directory, changeTree)
  }

  /// Requires a permission for a directory.
  func requirePermission(_ wanted: Permission, in directory: InodeState, _ access: PathAccess) throws(FilesystemError) {
    let attributes = try self.originalRecord(of: directory).attributes.part
    guard access.permits(wanted, by: attributes, for: self.caller) else { throw .permissionDenied }
  }

  /// Adds an entry. The caller must check before that the directory has no entry of that name.
  mutating func insertUnchecked(_ entry: DirectoryEntry, in directory: InodeState) async throws(FilesystemError) {
    if entry.fileID.generation != directory.fileID.generation { self.crossingEntries[entry.fileID] = entry }
    try await self.changeEntries(
      of: directory, list: { $0.insertUnchecked(entry) },
      tree: { tree throws(DirectoryTreeError) in try tree.put(entry) })
    try await self.updateLineage(of: entry, in: directory)
  }

  /// Sets the key of an inode whose draft has a new key epoch.
  mutating func setNewKey(_ key: FileKey, of file: FileID) { self.newKeys[file] = key }

  /// Replaces the entry of the same name.
  mutating func update(_ entry: DirectoryEntry, in directory: InodeState) async throws(FilesystemError) {
    if entry.fileID.generation != directory.fileID.generation { self.crossingEntries[entry.fileID] = entry }
    try await self.changeEntries(
      of: directory, list: { $0.update(entry) }, tree: { tree throws(DirectoryTreeError) in try tree.put(entry) })
  }

  /// Replaces existing entries by at most one entry, and changes no inode.
  mutating func replaceEntries(_ names: Set<PathComponent>, by entry: DirectoryEntry?, in directory: InodeState)
    async throws(FilesystemError)
  {
    for name in names.sorted() {
      try await self.changeEntries(
        of: directory, list: { $0.remove(name) }, tree: { tree throws(DirectoryTreeError) in try tree.remove(name) })
    }
    guard let entry else { return }
    try await self.changeEntries(
      of: directory, list: { $0.insertUnchecked(entry) },
      tree: { tree throws(DirectoryTreeError) in try tree.put(entry) })
  }

  mutating func removeEntry(_ name: PathComponent, in directory: InodeState) async throws(FilesystemError) {
    try await self.noteVacated(name, in: directory)
    if self.directories[directory.fileID]?.known.record.attributes.part.servedByGeneration != nil,
      let entry = try await self.entry(name, in: directory), entry.fileID.generation != directory.fileID.generation,
      self.crossingEntries[entry.fileID] == nil, let record = try await self.originalRecord(entry.fileID)
    {
      try await EntryCopies(core: self.filesystem).requireCurrent(entry, of: record, in: directory)
    }
    try await self.changeEntries(
      of: directory, list: { $0.remove(name) }, tree: { tree throws(DirectoryTreeError) in try tree.remove(name) })
  }

  /// The entries of an inode in an open directory. In a large directory, this reads all names.
  mutating func entries(
    of file: FileID, in directory: InodeState
  ) async throws(FilesystemError) -> [DirectoryEntry] {
    guard let open = self.directories[directory.fileID] else { return [] }
    guard case .tree(let tree) = open.entries else {
      return open.entries.loadedEntries.filter { $0.fileID == file }
    }
    // Check the stored names and those that this edit has added, because the edit may also have removed or changed
    // some.
    let stored = try await self.filesystem.entries(in: open.state, open.known) { $0.fileID == file }
    var found: [DirectoryEntry] = []
    for name in Set((stored + tree.loadedEntries(of: file)).map(\.name)).sorted() {
      if let entry = try await self.entry(name, in: directory), entry.fileID == file { found.append(entry) }
    }
    return found
  }

  // MARK: Inodes

  /// The record of an inode as this edit first read it, without the edit's own changes. Its signatures are not
  /// verified. Nil when the inode does not exist.
  mutating func originalRecord(_ file: FileID) async throws(FilesystemError) -> InodeRecord? {
    if let open = self.directories[file] { return open.known.record }
    if let read = self.recordsRead[file] { return read }
    let record = try await self.filesystem.newestRecord(file)
    self.recordsRead[file] = record
    return record
  }

  /// Adds records that were read after the edit began, so that it need not read them one by one.
  mutating func adoptRecords(of batch: EntryBatch) {
    for case let record? in batch.items.lazy.map(\.record)
    where self.directories[record.fileID] == nil && self.recordsRead[record.fileID] == nil {
      self.recordsRead[record.fileID] = record
    }
  }

  /// The record of an inode that the edit has read and not changed; nil otherwise.
  func recordIfUnchanged(asRead file: FileID) -> InodeRecord? {
    self.drafts[file] == nil ? self.directories[file]?.known.record ?? self.recordsRead[file] : nil
  }

  /// The draft of an inode that the edit has read or changed; nil otherwise.
  func knownDraft(_ file: FileID) -> RecordDraft? {
    self.drafts[file] ?? self.recordIfUnchanged(asRead: file).map { RecordDraft($0) }
  }

  /// The record of an inode whose version becomes a condition of the commit; nil when the inode does not exist.
  mutating func requireUnchanged(_ file: FileID) async throws(FilesystemError) -> InodeRecord? {
    guard let record = try await self.originalRecord(file) else { return nil }
    self.requiredUnchanged.insert(file)
    return record
  }

  /// The draft of an inode that a directory entry names. A new draft is based on the record that this edit has read.
  /// After changing the draft, call `put(_:)`.
  mutating func draft(_ file: FileID) async throws(FilesystemError) -> RecordDraft {
    if let draft = self.drafts[file] { return draft }
    guard let record = try await self.originalRecord(file) else {
      throw try await self.damageOrConflict(.dataLoss(file, .missing))
    }
    return RecordDraft(record)
  }

  /// The error to throw when records do not fit together. Every commit leaves them consistent, so this is damage only
  /// if all records are still the ones that were read. Otherwise it is a conflict.
  func damageOrConflict(_ damage: FilesystemError) async throws(FilesystemError) -> FilesystemError {
    try await self.isCurrent() ? damage : .contended
  }

  /// Whether all records are still the ones that were read.
  func isCurrent() async throws(FilesystemError) -> Bool {
    for read in self.directories.values.map(\.known.record) + Array(self.recordsRead.values) {
      guard try await self.filesystem.newestRecord(read.fileID)?.version == read.version else { return false }
    }
    return true
  }

  /// Requires that a directory is neither `other` nor below it, both now and at the commit.
  mutating func require(_ directory: FileID, outside other: FileID) async throws(FilesystemError) {
    var next = directory
    var count = 0
    // The walk can stop at the root directory and at directories that another cluster serves: they never move, because
    // directories above a credential cannot be renamed.
    while next != .rootDirectory, next.generation == directory.generation {
      count += 1
      guard next != other, count <= SectorLimits.ancestorsMax else { throw .loop }
      guard let record = try await self.originalRecord(next), let parent = record.links.part.parents.first else {
        throw try await self.damageOrConflict(.dataLoss(next, .missing))
      }
      self.requiredUnchanged.insert(next)
      next = parent
    }
  }

  /// Gives an inode a new version without changing it, so that a rename that began before cannot be committed.
  mutating func advanceVersion(_ file: FileID) async throws(FilesystemError) {
    let draft = try await self.draft(file)
    guard let links = draft.currentLinks else { throw .dataLoss(file, .record) }
    self.put(draft.changing(links, actingFor: self.actingFor))
  }

  mutating func put(_ draft: RecordDraft) { self.drafts[draft.fileID] = draft }

  mutating func addInodeLink(_ file: FileID, in directory: FileID) async throws(FilesystemError) {
    let draft = try await self.draft(file)
    // This edit may have removed the inode's name and given it to another file.
    guard var links = draft.currentLinks, !draft.isRemoved else { throw .contended }
    // The process that set a mark on this inode relies on the number of its names, so none may be added now. This tries
    // to remove the mark, and the caller tries the request again.
    if let old = draft.old, try await !self.filesystem.wasUnmarkedBeforeCleanup(old) { throw .contended }
    guard links.parents.count < RecordLimits.nameCountMax else { throw .limitReached("links") }
    links.parents.append(directory)
    links.count = UInt32(links.parents.count)
    links.pending = nil
    links.isFrozen = false
    self.put(draft.changing(links, actingFor: self.actingFor))
  }

  /// Removes a directory from an inode's links. The caller must remove the entries with `removeEntry(_:in:)`. Also
  /// removes the inode if it has no other name, unless a process has the file open.
  mutating func removeInodeLink(_ file: FileID, from directory: FileID, count: Int = 1) async throws(FilesystemError) {
    var draft = try await self.draft(file)
    guard var links = draft.currentLinks, links.parents.count(where: { $0 == directory }) >= count else {
      if let old = draft.old, try await !self.filesystem.wasUnmarkedBeforeCleanup(old) { throw .contended }
      throw try await self.damageOrConflict(.dataLoss(file, .record))
    }
    for place in links.parents.indices.filter({ links.parents[$0] == directory }).prefix(count).reversed() {
      links.parents.remove(at: place)
    }
    links.count = UInt32(links.parents.count)
    if links.count == 0 {
      // An earlier request in this edit has changed this inode, and may return its record. If the same commit removed
      // the inode, there would be no record to return. So that request must be committed first.
      guard self.drafts[file] == nil else { throw .contended }
      if self.filesystem.refusedOpenFileRemovals.contains(file, at: self.time) {
        links.pending = PendingMark(directory: directory, operation: nil, since: self.time, isRemovedWhileOpen: true)
        links.lastShared = max(links.lastShared, await self.lastShared(in: directory))
        return self.put(draft.changing(links, actingFor: self.actingFor))
      }
      // Only the file's cluster knows whether the file is open.
      self.failsIfRemovingOpenFile = true
      draft.isRemoved = true
      self.put(draft)
    } else {
      links.lastShared = max(links.lastShared, await self.lastShared(in: directory))
      self.put(draft.changing(links, actingFor: self.actingFor))
    }
  }

  // MARK: Committing

  /// A commit, and the state of the directories after it.
  struct PreparedCommit {
    var commit: Commit
    var directories: [SealedDirectory]
  }

  /// A directory as it will be after the commit.
  typealias SealedDirectory = (state: InodeState, tree: IntegrityTree, entries: DirectoryEntries)

  /// Seals changed directories and signs all records, with one signature for all parts of a kind.
  mutating func prepare() async throws(FilesystemError) -> PreparedCommit {
    let directories = try await self.sealDirectories()
    return PreparedCommit(commit: try self.sign(), directories: directories)
  }

  /// Whether the edit changes inodes of more than one generation.
  var spansClusters: Bool {
    Set(self.drafts.keys.map(\.generation)).union(self.changedDirectories.map(\.generation)).count > 1
  }

  /// The records of changed directories, as they were read.
  var previousDirectoryRecords: [InodeRecord] {
    self.changedDirectories.compactMap { self.directories[$0]?.known.record }
  }

  /// Directories whose entries have changed. They get drafts when they are sealed.
  var changedDirectories: [FileID] {
    self.directories.values.filter { directory in
      directory.entries.isChanged || UInt64(directory.entries.sectorCount) != directory.known.tree.sectorCount
    }.map(\.state.fileID)
  }

  /// Splits the edit into one for the generation of the changed directories, and the drafts of other generations.
  ///
  /// - Throws: `crossGeneration` when directories of several generations are changed.
  func splitByDirectoryGeneration() throws(FilesystemError) -> (own: Edit, directory: FileID?, others: [RecordDraft]) {
    let changed = self.changedDirectories
    guard let generation = changed.first?.generation, changed.allSatisfy({ $0.generation == generation })
    else { throw .crossGeneration }
    var own = self
    own.directories = self.directories.filter { $0.key.generation == generation }
    own.drafts = self.drafts.filter { $0.key.generation == generation }
    own.requiredUnchanged = self.requiredUnchanged.filter { $0.generation == generation }
    let others = self.drafts.values.filter { $0.fileID.generation != generation }.sorted { $0.fileID < $1.fileID }
    return (own, changed.count == 1 ? changed.first : nil, others)
  }

  mutating func sealDirectories() async throws(FilesystemError) -> [SealedDirectory] {
    var directories: [SealedDirectory] = []
    for id in self.directories.keys.sorted() {
      guard var directory = self.directories[id] else { continue }
      if directory.entries.isChanged { try await self.filesystem.advanceFormat(of: &directory) }
      let sectors = try directory.entries.takeChangedSectors()
      let record = directory.known.record
      let count = directory.entries.sectorCount
      guard !sectors.isEmpty || UInt64(count) != directory.known.tree.sectorCount else { continue }
      guard let key = self.newKeys[id] ?? directory.state.key else { throw .noKey(id) }
      var draft = try await self.draft(id)
      guard !draft.isRemoved else { throw .notFound }
      // If the edit also rekeys the directory, the entries are sealed with the new key.
      var change = FileContentIO.ChangedContent(
        content: draft.content ?? record.content.part, tree: directory.known.tree)
      try await self.filesystem.content.sealDirectorySectors(
        sectors: sectors, count: count, to: &change, key: key, version: record.version)
      change.finishTree()
      change.content.version = draft.version
      change.content.modified = FileTime(nanoseconds: self.time)
      // If several callers changed entries in one batch, the record names none of them: this process signs for itself.
      change.content.actingFor = self.callers.count == 1 ? self.actingFor : nil
      change.content.directoryFormat = directory.entries.format
      change.content.directoryCount = directory.entries.untrashedSubdirectoryCount
      draft.content = change.content
      draft.blocks = change.blocks
      self.put(draft)
      directory.entries.trim(with: &change.tree)
      directories.append((directory.state, change.tree, directory.entries))
    }
    return directories
  }

  func sign() throws(FilesystemError) -> Commit {
    var commit = Commit()
    commit.conditions = self.conditions
    commit.operations = self.operations
    commit.isForOtherCallers = !self.operations.isEmpty
    commit.requiredLocks = self.requiredLocks
    commit.leaseHolder = self.leaseHolder
    commit.failsOnOpenRemovals = self.failsIfRemovingOpenFile
    let drafts = self.drafts.values.sorted { $0.fileID < $1.fileID }
    let kept = drafts.filter { !$0.isRemoved }
    do {
      let signer = self.filesystem.signer
      var contents = try signer.sign(kept.compactMap(\.content))[...]
      var attributes = try signer.sign(kept.compactMap(\.attributes))[...]
      var links = try signer.sign(kept.compactMap(\.links))[...]
      for draft in kept {
        guard let content = draft.content == nil ? draft.old?.content : contents.popFirst(),
          let attributes = draft.attributes == nil ? draft.old?.attributes : attributes.popFirst(),
          let links = draft.links == nil ? draft.old?.links : links.popFirst()
        else { throw FilesystemError.sector(.internalFault("draft")) }
        commit.records.append(
          InodeRecord(
            fileID: draft.fileID, version: draft.version, content: content, attributes: attributes, links: links,
            credential: draft.credential ?? draft.old?.credential ?? []))
        if let blocks = draft.blocks { commit.blocks[draft.fileID] = blocks }
      }
    } catch let error as FilesystemError {
      throw error
    } catch let error as RecordError {
      if case .tooLarge(let field) = error { throw .limitReached(field) }
      throw .sector(.internalFault("\(error)"))
    } catch {
      throw .sector(.internalFault("signing"))
    }
    for draft in drafts where draft.isRemoved {
      guard let old = draft.old else { continue }
      commit.removals.append(draft.fileID)
      commit.conditions.append(.init(draft.fileID, old.version))
    }
    // Records that this edit changes need no condition here: the change itself depends on their old versions.
    for file in self.requiredUnchanged.sorted() where self.drafts[file] == nil {
      guard let record = self.directories[file]?.known.record ?? self.recordsRead[file] else { continue }
      commit.conditions.append(.init(file, record.version))
    }
    return commit
  }
}

extension Edit.RecordDraft {
  /// Sets the content, with the version that the commit creates.
  mutating func setContent(_ content: ContentPart) {
    var content = content
    content.version = self.version
    self.content = content
  }

  mutating func change(_ attributes: AttributesPart, at time: Int64, actingFor principal: TreePath?) {
    if attributes.share == nil, self.currentAttributes?.share != nil, var links = self.currentLinks {
      links.lastShared = max(links.lastShared, time)
      self = self.changing(links, actingFor: principal)
    }
    var attributes = attributes
    (attributes.version, attributes.changed, attributes.actingFor) = (self.version, time, principal)
    self.attributes = attributes
  }

  func changing(_ links: LinksPart, actingFor principal: TreePath?) -> Edit.RecordDraft {
    var draft = self
    draft.links = links
    draft.links?.version = self.version
    draft.links?.actingFor = principal
    return draft
  }
}
