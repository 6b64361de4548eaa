// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import SectorStore
internal import Sectors
internal import Support
internal import Trust

/// Carries out the decision of ``Retention`` in the commit of the operation that takes a file's name or content.
///
/// An edit must not wait for a copy, and does not know whether its commit will fit. So ``run(_:)`` repeats the commit
/// after making a copy or a comparison, or with less to keep.
final class Displacement: Sendable {
  private struct State {
    /// The file that the last attempt needed a copy of.
    var fileToCopy: (entry: DirectoryEntry, directory: InodeState, room: RoomRequest)?
    var copy: (any TrashCopy)?
    /// More than one, because the file can change during a copy.
    var remainingCopyCount: Int = 3
    var copyFailure: FilesystemError?
    /// The comparison with a renamed file that the last attempt needed.
    var wantedComparison: (ContentComparison, renamed: InodeRecord, key: FileKey?)?
    /// Its result: the renamed content, and the former one if they are equal.
    var compared: (renamed: ContentComparison.Stamp, duplicate: ContentComparison.Stamp?)?
    var hasMovedVersions: Bool = false
    var hasKeptFile: Bool = false
    var hasDeletedVersions: Bool = false
    var mayMoveVersions: Bool = true
    var mayKeepFile: Bool = true
    /// Why a file that is worth keeping is not kept.
    var obstacle: FilesystemError?
    var newItem: TrashName?
    /// The entry that the last attempt has added to the trash, or has turned into a version.
    var keptEntry: DirectoryEntry?
  }

  /// A version's time may be this many milliseconds ahead, so that it follows one from a process with a faster clock.
  private static let clockDifferenceMax: Int64 = 60_000

  private let trash: Trash
  private var filesystem: Filesystem { self.trash.filesystem }
  private let retention: Retention
  /// The access in the file's directory.
  private let access: PathAccess
  /// The directories from the home to that directory.
  private let way: [InodeRecord]
  /// The file's path; nil if nothing is kept.
  private let path: TreePath?
  private let request: OperationContext
  /// How long to keep the file; nil to delete it. An error matters only for a file that is worth keeping.
  private let keptSeconds: Result<UInt32?, FilesystemError>
  private let state: Mutex<State> = Mutex(State())

  init(
    _ trash: Trash, _ retention: Retention, keptSeconds: Result<UInt32?, FilesystemError>, at place: ResolvedPath?,
    _ request: OperationContext
  ) {
    self.trash = trash
    self.retention = retention
    self.keptSeconds = keptSeconds
    self.access = place?.access ?? .open
    self.way = place?.wayRecords ?? []
    self.path = place?.path
    self.request = request
  }

  convenience init(keepingNothing trash: Trash, _ request: OperationContext) {
    self.init(trash, Retention(.rename, .nothing, request), keptSeconds: .success(nil), at: nil, request)
  }

  /// Whether a directory goes to the trash with its contents.
  func keepsContents() throws(FilesystemError) -> Bool {
    guard self.retention.policy == .withContents else { return false }
    return try self.keptSeconds.get() != nil
  }

  /// False if the file is deleted whatever its properties are.
  var mayKeepFile: Bool { self.keptSeconds != .success(nil) && self.state.withLock { $0.mayKeepFile } }

  /// The name that the last attempt gave the file in the trash.
  var newItem: TrashName? { self.state.withLock { $0.newItem } }

  var keptEntry: DirectoryEntry? { self.state.withLock { $0.keptEntry } }

  // MARK: Attempts

  /// Runs `commit`, whose edit uses this displacement, until it succeeds or the trash is not the cause of its error.
  func run<Value>(_ commit: () async throws(FilesystemError) -> Value) async throws(FilesystemError) -> Value {
    var result: Result<Value, FilesystemError>
    repeat {
      self.state.withLock { $0.keptEntry = nil }
      do throws(FilesystemError) { result = .success(try await commit()) } catch { result = .failure(error) }
    } while await self.prepareRetry(after: &result)
    await self.state.withLock { $0.copy }?.deleteUnlessNamed()
    let success: Value = try result.get()
    await self.report()
    return success
  }

  /// Runs `commit`, whose edit uses the displacements of a transaction. These need no copy or comparison. If the commit
  /// does not fit, it runs once more, and keeps only what must be kept.
  static func runTogether<Value>(_ all: [Displacement], _ commit: () async throws(FilesystemError) -> Value)
    async throws(FilesystemError) -> Value
  {
    let success: Value
    do throws(FilesystemError) { success = try await commit() } catch {
      guard error.mayBeCausedByKeeping, all.count(where: { $0.keepLess(after: error, atOnce: true) }) > 0 else {
        throw error
      }
      success = try await commit()
    }
    for displacement in all { await displacement.report() }
    return success
  }

  /// Tells the trash what a successful commit has done.
  private func report() async {
    let state: State = self.state.withLock { $0 }
    if let obstacle = state.obstacle {
      await self.trash.ledger.observer.couldNotKeepFile(obstacle, writer: self.request.caller.path, in: self.filesystem)
    }
    if let entry = state.keptEntry, let names = self.path?.components.dropLast(),
      let item = TrashItemLocation(entry, in: Array(names.dropFirst(self.filesystem.home.path.components.count)))
    {
      self.trash.ledger.observer.didAdd(item)
    }
    if state.newItem != nil || state.hasDeletedVersions { await self.trash.ledger.requestScan() }
  }

  /// Returns true at most seven times: for a comparison, three copies, and three times to keep less.
  private func prepareRetry<Value>(after result: inout Result<Value, FilesystemError>) async -> Bool {
    guard case .failure(let failure) = result else { return false }
    if let (comparison, renamed, key) = self.state.withLock({ $0.wantedComparison.take() }),
      failure == .trashNotPrepared
    {
      await comparison.compare(stored: renamed, key: key)
      let duplicate: ContentComparison.Stamp? = await comparison.finish(size: renamed.content.part.size)
      self.state.withLock { $0.compared = (ContentComparison.Stamp(renamed), duplicate) }
      return true
    }
    if let (entry, directory, room) = self.state.withLock({ $0.fileToCopy.take() }), failure == .trashNotPrepared {
      await self.state.withLock { $0.copy.take() }?.deleteUnlessNamed()
      self.state.withLock { $0.remainingCopyCount -= 1 }
      do throws(FilesystemError) {
        let copy = try await self.trash.copyType.make(
          of: entry, in: directory, room: room,
          replacesContent: self.retention.cause == .truncation, self.trash, self.request)
        self.state.withLock { $0.copy = copy }
      } catch {
        result = .failure(error)
        guard error.mayBeCausedByKeeping else { return false }
        self.state.withLock { $0.copyFailure = error }
      }
      return true
    }
    guard failure.mayBeCausedByKeeping else { return false }
    if let copy = self.state.withLock({ $0.copy.take() }) {
      await copy.deleteUnlessNamed()
      self.state.withLock { $0.copyFailure = failure }
      return true
    }
    return self.keepLess(after: failure, atOnce: false)
  }

  /// Leaves the versions behind in the next attempt, or else deletes the file. Returns false if nothing can be saved.
  ///
  /// - Parameter atOnce: whether to do both.
  private func keepLess(after failure: FilesystemError, atOnce: Bool) -> Bool {
    self.state.withLock { state in
      let leavesVersions: Bool = state.hasMovedVersions && state.mayMoveVersions
      if leavesVersions { state.mayMoveVersions = false }
      guard atOnce || !leavesVersions, state.hasKeptFile, state.mayKeepFile, self.retention.mayDeleteInstead else {
        return leavesVersions
      }
      (state.mayKeepFile, state.obstacle) = (false, failure)
      return true
    }
  }

  // MARK: Edits

  /// Renames versions along with their file, unless an earlier attempt had no room for them.
  func move(
    _ history: inout FileHistory, of file: AttributesPart, _ rename: Rename, _ edit: inout Edit
  ) async throws(FilesystemError) {
    try await history.follow(rename, of: file, hasRoom: self.state.withLock { $0.mayMoveVersions }, &edit)
    if history.versions.isEmpty { return }
    self.state.withLock { $0.hasMovedVersions = true }
    if self.state.withLock({ $0.mayMoveVersions }) { edit.addsOptionalItems = true }
  }

  /// Removes a name. The caller must have checked the permissions.
  func remove(_ entry: DirectoryEntry, in directory: InodeState, _ edit: inout Edit) async throws(FilesystemError) {
    if !self.request.deletesVersions, !self.request.isTransaction,
      let saved = try await SavedFiles.successor(
        ofRemoved: entry, in: directory, isFromMount: self.retention.isForMount, &edit)
    {
      var history = try await FileHistory(of: saved, in: directory, &edit)
      var successor: Successor = try await Successor(saved.fileID, named: saved.name, &edit)
      successor.versions = history.versions
      let added: [FileHistory.Item] = try await self.displace(entry, in: directory, by: successor, &edit)
      if let item = self.newItem, added.map(\.name) == [item] {
        try await history.thinBurst(at: item.removalTimeMilliseconds, self.access, &edit)
      }
      history.add(added)
      return try await history.store(in: saved, &edit)
    }
    _ = try await self.displace(entry, in: directory, by: nil, &edit)
  }

  /// The versions for a file that takes a free name: those of the file that an editor has just put aside.
  func versions(
    forNew file: DirectoryEntry, in directory: InodeState, _ edit: inout Edit
  ) async throws(FilesystemError) -> [FileHistory.Item] {
    guard file.type == .file, !self.request.isTransaction, self.state.withLock({ $0.mayMoveVersions }),
      let (aside, isWorthAVersion) = try await SavedFiles.predecessor(of: file, in: directory, &edit)
    else { return [] }
    let (former, next) = (try await edit.attributes(of: aside.fileID), try await edit.attributes(of: file.fileID))
    guard FileHistory.continues(from: former, to: next, self.access, by: edit.caller) else { return [] }
    var history = try await FileHistory(of: aside, in: directory, &edit)
    // An edit cannot change an inode and then delete it.
    if isWorthAVersion { try await history.detach(from: aside, &edit) }
    guard let removed = TrashName(aside.name) else {
      try await history.pass(from: former, to: next, self.access, &edit)
      try await self.move(&history, of: former, .init(aside.name, to: file.name, in: directory), &edit)
      return history.versions
    }
    self.state.withLock { $0.hasMovedVersions = true }
    if edit.knownDraft(file.fileID)?.getsFirstName == true { self.filesystem.savesInProgress.markRebuilt(file.fileID) }
    guard isWorthAVersion else {
      // A linker removes and creates its output in each build.
      try await history.pass(from: former, to: next, self.access, &edit)
      try await EntryRemoval.deleteEntries([aside], from: directory, &edit)
      return history.versions
    }
    // The removed file becomes the newest version.
    let name: TrashName = try self.newName(.version, of: file.name, for: removed.keptSeconds, after: history.versions)
    try await history.thinBurst(at: name.removalTimeMilliseconds, self.access, &edit)
    try await history.pass(from: former, to: next, self.access, &edit)
    let kept: DirectoryEntry = try await TrashEntries.renameIntoTrash(aside, in: directory, as: name, &edit)
    let successor: Successor = try await Successor(file.fileID, named: file.name, &edit)
    try await self.mark(kept, formerly: aside.name, replacedBy: successor, &edit)
    return history.versions + [FileHistory.Item(entry: kept, name: name)]
  }

  /// The file that has the place of a displaced one afterwards.
  struct Successor: Sendable {
    let name: PathComponent
    let attributes: AttributesPart
    /// The principal that has written the new content; nil if it is unknown.
    let author: TreePath?
    /// The key of a renamed file, for comparing it with the displaced one.
    var key: FileKey?
    /// The former content that an uploaded file equals.
    var duplicate: ContentComparison.Stamp?
    /// The versions that it has taken over already, when the displaced file was renamed aside.
    var versions: [FileHistory.Item] = []
  }

  /// Deletes an entry or moves it to the trash. A truncated file keeps its entry. The caller must have checked the
  /// permissions.
  ///
  /// - Returns: the versions that the caller must store in the successor.
  func displace(
    _ entry: DirectoryEntry, in directory: InodeState, by successor: Successor?, _ edit: inout Edit
  ) async throws(FilesystemError) -> [FileHistory.Item] {
    self.state.withLock { ($0.newItem, $0.keptEntry) = (nil, nil) }
    let former = try await edit.attributes(of: entry.fileID)
    guard !former.isHeld || self.retention.cause == .removal else { throw .isHeld }
    var history = try await FileHistory(of: entry, in: directory, &edit)
    guard let successor, entry.type == .file, successor.attributes.type == .file,
      FileHistory.continues(from: former, to: successor.attributes, self.access, by: edit.caller)
    else {
      try await self.endHistory(history, of: entry, in: directory, &edit)
      return []
    }
    // An editor removes the file that it has renamed aside.
    let retention: Retention = self.retention.asReplacement
    var plan: Plan?
    if try await !self.isDuplicate(entry, of: successor, &edit) {
      var known: FileHistory = history
      known.add(successor.versions)
      plan = try await self.plan(for: entry, replacedBy: successor, known, in: directory, retention, &edit)
    }
    if let plan, retention.cause != .restoration {
      try await history.thinBurst(at: plan.name.removalTimeMilliseconds, self.access, &edit)
    }
    try await history.pass(from: former, to: successor.attributes, self.access, &edit)
    if successor.name != entry.name {
      try await self.move(&history, of: former, .init(entry.name, to: successor.name, in: directory), &edit)
    }
    if let plan {
      let kept = try await self.keep(entry, plan, history, in: directory, by: successor, &edit)
      if plan.copy == nil { try await history.detach(from: kept, &edit) }
      history.add([FileHistory.Item(entry: kept, name: plan.name)])
    } else {
      try await self.delete(entry, history, in: directory, &edit)
    }
    return history.versions
  }

  /// Whether a file has the content and time of its successor, and the caller may know that.
  ///
  /// - Throws: `trashNotPrepared` if ``run(_:)`` must compare the files first.
  private func isDuplicate(
    _ entry: DirectoryEntry, of successor: Successor, _ edit: inout Edit
  ) async throws(FilesystemError) -> Bool {
    guard self.mayKeepFile, !self.request.isTransaction, let former = try await self.readableRecord(entry.fileID, &edit)
    else { return false }
    let stamp: ContentComparison.Stamp = ContentComparison.Stamp(former)
    guard self.retention.cause == .rename, let key = successor.key else { return successor.duplicate == stamp }
    guard let renamed = try await self.readableRecord(successor.attributes.fileID, &edit),
      renamed.modified == former.modified, renamed.content.part.size == former.content.part.size
    else { return false }
    if let compared = self.state.withLock({ $0.compared }) {
      return compared.renamed == ContentComparison.Stamp(renamed) && compared.duplicate == stamp
    }
    guard
      let comparison = ContentComparison(
        with: former, key: entry.key, self.access, for: edit.caller, in: self.filesystem)
    else { return false }
    self.state.withLock { $0.wantedComparison = (comparison, renamed, key) }
    throw .trashNotPrepared
  }

  /// The stored record of a file; nil if the caller may not read the file, or the edit changes its content.
  private func readableRecord(_ file: FileID, _ edit: inout Edit) async throws(FilesystemError) -> InodeRecord? {
    let draft: Edit.RecordDraft = try await edit.draft(file)
    guard let attributes = draft.currentAttributes, self.access.permits(.read, by: attributes, for: edit.caller),
      draft.currentContent?.plainVersion == draft.old?.content.part.plainVersion
    else { return nil }
    return draft.old
  }

  /// Displaces a file that has no successor. Its versions go to the trash with it, or are deleted, or stay behind.
  private func endHistory(
    _ history: FileHistory, of entry: DirectoryEntry, in directory: InodeState, _ edit: inout Edit
  ) async throws(FilesystemError) {
    let former = try await edit.attributes(of: entry.fileID)
    let removed = TrashName(of: entry)
    var plan: Plan?
    if removed == nil {
      plan = try await self.plan(for: entry, replacedBy: nil, history, in: directory, self.retention, &edit)
    }
    if entry.type == .directory {
      // The directory's record was read, and a new credential below gives it a new version.
      if plan != nil, self.retention.policy == .withContents {
        if try await self.filesystem.containsCredential(entry) { throw .notEmptyForTrash("CREDENTIALS") }
      } else if let seconds = try await TrashEntries.requireEmptyButForTrash(entry, &edit), plan == nil {
        // The items in the directory's own trash must not be lost.
        plan = Plan(name: try self.newName(.removed, of: removed?.original ?? entry.name, for: seconds, after: []))
      }
    }
    if let plan {
      var isTemporary: Bool = false
      if self.request.origin != nil, self.retention.minimumAge > 0 {
        let isRebuilt: Bool = self.filesystem.savesInProgress.isRebuilt(entry.fileID)
        isTemporary =
          try await self.fate(of: entry, history, by: self.retention.asReplacement, isRebuilt: isRebuilt, &edit)
          == .delete
      }
      let kept = try await self.keep(entry, plan, history, in: directory, by: nil, &edit)
      if isTemporary {
        self.filesystem.savesInProgress.markTemporary(at: .init(directory: directory.fileID, name: entry.name))
      }
      try await history.pass(from: former, to: former, self.access, &edit)
      return try await history.store(in: kept, &edit)
    }
    // An item without a kind may be a version itself, and then the older ones belong to another file.
    if self.request.deletesVersions, !history.versions.isEmpty, removed == nil || removed?.kind == .removed {
      try await history.pass(from: former, to: former, self.access, &edit)
      self.state.withLock { $0.hasDeletedVersions = true }
      let open: [DirectoryEntry] = try await history.leavingClosedBehind(former, self.access, &edit)
      return try await EntryRemoval.deleteEntries([entry] + open, from: directory, &edit)
    }
    try await history.stayBehind(former, &edit)
    try await self.delete(entry, history, in: directory, &edit)
  }

  /// The way in which a file goes to the trash.
  private struct Plan {
    let name: TrashName
    /// Nil if the inode itself goes there.
    var copy: (any TrashCopy)?
  }

  /// Nil if the file is not kept.
  ///
  /// - Throws: `trashNotPrepared` if ``run(_:)`` must copy the file first.
  private func plan(
    for entry: DirectoryEntry, replacedBy successor: Successor?, _ history: FileHistory, in directory: InodeState,
    _ retention: Retention, _ edit: inout Edit
  ) async throws(FilesystemError) -> Plan? {
    let draft = try await edit.draft(entry.fileID)
    guard self.mayKeepFile else { return nil }
    let fate: Retention.Fate = try await self.fate(of: entry, history, by: retention, &edit)
    let state: State = self.state.withLock { $0 }
    guard fate != .delete, let seconds = try self.keptSeconds.get() else { return nil }
    let name: TrashName = try self.newName(
      successor == nil ? .removed : .version, of: successor?.name ?? entry.name, for: seconds, after: history.versions)
    if [.removal, .restoration].contains(self.retention.cause), !self.retention.prefersTrash {
      try await self.trash.ledger.prepareForItem(mayRedirect: !self.retention.mayDeleteInstead)
    }
    self.state.withLock { $0.hasKeptFile = true }
    if self.retention.mayDeleteInstead, draft.currentAttributes?.rules.owner == edit.caller.path {
      edit.addsOptionalItems = true
    }
    if fate == .keep { return Plan(name: name) }
    var room: RoomRequest = edit.effectiveRoomRequest
    if draft.currentAttributes?.rules.owner != edit.caller.path {
      room.reach = .allItems
      // An upload's data, or a file from another directory, must not get the copy's reach.
      if retention.cause != .upload, edit.directories.count == 1 { edit.roomRequest = room }
    }
    let mayCopy: Bool = state.copyFailure == nil && state.remainingCopyCount > 0
    // The inode of a file that is only open is better than a copy that lacks the last writes.
    let acceptsStaleCopy: Bool = !mayCopy && (draft.currentLinks?.count ?? 0 > 1 || retention.cause == .truncation)
    if let copy = state.copy, copy.original == entry.fileID,
      acceptsStaleCopy || copy.contentVersion == draft.currentContent?.plainVersion
    {
      return Plan(name: name, copy: copy)
    }
    if mayCopy {
      self.state.withLock { $0.fileToCopy = (entry, directory, room) }
      throw .trashNotPrepared
    }
    // An inode that can still change is better than no version, and needs no space.
    guard retention.cause == .truncation else { return Plan(name: name) }
    throw state.copyFailure ?? .keyOutdated(entry.fileID)
  }

  private func fate(
    of entry: DirectoryEntry, _ history: FileHistory, by retention: Retention, isRebuilt: Bool = false,
    _ edit: inout Edit
  ) async throws(FilesystemError) -> Retention.Fate {
    var file: Retention.File = try self.trash.describe(
      try await edit.draft(entry.fileID), newestVersion: history.versions.last?.name, for: edit.caller)
    file.isRebuilt = isRebuilt
    let ifOpen: Retention.Fate = retention.fate(of: file)
    file.mayBeOpen = false
    let ifClosed: Retention.Fate = retention.fate(of: file)
    // The question can take a round trip, so ask only if the answer matters.
    if ifOpen == ifClosed { return ifOpen }
    return await self.trash.isOpenOrUnknown(entry.fileID) ? ifOpen : ifClosed
  }

  private func newName(
    _ kind: TrashName.Kind, of original: PathComponent, for seconds: UInt32, after versions: [FileHistory.Item]
  ) throws(FilesystemError) -> TrashName {
    let now = try self.trash.ledger.timestamp
    let previous = versions.map(\.name.removalTimeMilliseconds).last { $0 - Self.clockDifferenceMax < now }
    return TrashName(
      original, removed: max(now, (previous ?? 0) + 1), keptSeconds: seconds, mark: .random(in: kind.numbers))
  }

  /// Returns the new entry in the trash.
  private func keep(
    _ entry: DirectoryEntry, _ plan: Plan, _ history: FileHistory, in directory: InodeState, by successor: Successor?,
    _ edit: inout Edit
  ) async throws(FilesystemError) -> DirectoryEntry {
    self.state.withLock { $0.newItem = plan.name }
    let kept: DirectoryEntry
    if let copy = plan.copy {
      kept = try await copy.insert(as: plan.name, copying: entry, &edit)
      try await self.delete(entry, history, in: directory, &edit)
    } else {
      kept = try await TrashEntries.renameIntoTrash(entry, in: directory, as: plan.name, &edit)
    }
    try await self.mark(kept, formerly: entry.name, replacedBy: successor, &edit)
    return kept
  }

  private func mark(
    _ kept: DirectoryEntry, formerly former: PathComponent, replacedBy successor: Successor?, _ edit: inout Edit
  ) async throws(FilesystemError) {
    let item: Edit.RecordDraft = try await edit.draft(kept.fileID)
    let mayThin: Bool = successor.map { VersionThinning.mayThin(item, replacedBy: $0, for: edit.actingFor) } ?? false
    try await KeptMarks.set(on: kept, formerly: former, below: self.way, mayBeThinned: mayThin, &edit)
    self.state.withLock { $0.keptEntry = kept }
  }

  private func delete(
    _ entry: DirectoryEntry, _ history: FileHistory, in directory: InodeState, _ edit: inout Edit
  ) async throws(FilesystemError) {
    if self.retention.cause == .truncation { return }
    if try await edit.draft(entry.fileID).currentLinks?.count ?? 0 > 1 { try await history.detach(from: entry, &edit) }
    try await EntryRemoval.deleteEntries([entry], from: directory, &edit)
  }
}

extension Displacement.Successor {
  /// A file that exists, or that the edit has created.
  init(_ file: FileID, named name: PathComponent, key: FileKey? = nil, _ edit: inout Edit) async throws(FilesystemError)
  {
    let author: TreePath? = try await edit.draft(file).currentContent?.actingFor
    self.init(name: name, attributes: try await edit.attributes(of: file), author: author, key: key)
  }
}

extension FilesystemError {
  /// Whether a change may succeed if it keeps less: the disk or the directory is full, a limit on space is reached, or
  /// the file is damaged.
  var mayBeCausedByKeeping: Bool {
    switch self {
    case .diskFull, .sector(.noSpace), .sector(.diskFull), .sector(.quotaExceeded), .limitReached, .dataLoss,
      .sector(.dataLoss):
      true
    default: false
    }
  }
}
