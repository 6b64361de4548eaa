// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
internal import Trust

/// One pass of the task that gives the files in an automatic share to its manager. Their owners can no longer reach
/// them, so they must not fill those owners' quotas.
///
/// The commit that takes the files out of their share sets `Share.isHandingOver`, and the task clears it, so no crash
/// loses the task. Each commit requires that its files are still in that share, where owners give no access.
///
/// Under a quota, a first pass only counts the files. A part of them would fill the manager's quota, and stay there
/// if the move is undone.
struct Handover {
  /// Keeps a commit below its size limit, even if all records have the largest size.
  private static let filesPerCommitMax: Int = 32
  private static let passesMax: Int = 8

  private let core: Filesystem
  private let progress: TaskProgress
  private let folder: FileID
  private let share: Share
  /// Whether another pass must follow. A file can be moved to a directory that this pass has visited.
  private var mayHaveMissedFiles: Bool = false
  private let start: Int64
  /// Set in a pass that changes nothing, and only counts.
  private var cost: HandoverCost?

  /// - Returns: nil if the task is complete. Otherwise the folder stays marked, and the task waits for this space.
  static func run(_ folder: FileID, _ progress: TaskProgress, in core: Filesystem) async throws(FilesystemError)
    -> (cost: HandoverCost, manager: TreePath)?
  {
    var passCount: Int = 0
    // Files that enter from another share change the version of the folder's attributes.
    var fittingVersion: Version?
    var isRefused: Bool = false
    while let record = try await core.newestRecord(folder), case let marked = record.attributes.part,
      let share = marked.share, share.isHandingOver
    {
      passCount += 1
      guard passCount <= 2 * Self.passesMax, let top = try await core.locateInode(folder)?.state else {
        throw .contended
      }
      var pass: Handover = Handover(core: core, progress: progress, folder: folder, share: share)
      if isRefused || fittingVersion != marked.version {
        let cost: HandoverCost = try await pass.cost(from: top, record)
        if isRefused || cost.byteCount > cost.freeByteCount {
          progress.addTotal(inodes: cost.fileCount, bytes: cost.byteCount)
          return (cost, share.manager)
        }
        fittingVersion = marked.version
      }
      do throws(FilesystemError) {
        try await pass.walk(from: top)
        // A folder that is in constant use must not keep the task running.
        if pass.mayHaveMissedFiles, passCount < Self.passesMax { continue }
        if try await pass.finish(unlessChangedSince: marked.version) { break }
      } catch {
        guard case .sector(.quotaExceeded) = error else { throw error }
        isRefused = true
      }
    }
    return nil
  }

  private init(core: Filesystem, progress: TaskProgress, folder: FileID, share: Share) {
    (self.core, self.progress, self.folder, self.share, self.start) = (core, progress, folder, share, core.now())
  }

  /// Without a quota, the result is empty, and costs no walk.
  private func cost(from top: InodeState, _ record: InodeRecord) async throws(FilesystemError) -> HandoverCost {
    let free: UInt64 = try await HandoverCost.freeByteCount(of: self.share.manager, at: self.folder, in: self.core)
    var cost: HandoverCost = HandoverCost(freeByteCount: free)
    if free == .max { return cost }
    if Self.isPlain(record.attributes.part), record.attributes.part.rules.owner != self.share.manager {
      cost.add(record)
    }
    var pass: Handover = self
    pass.cost = cost
    try await pass.walk(from: top)
    return pass.cost ?? cost
  }

  private mutating func walk(from top: InodeState) async throws(FilesystemError) {
    var waiting: [InodeState] = [top]
    while let directory = waiting.popLast() {
      var scan: DirectoryScan = DirectoryScan(directory)
      while directory.key != nil, let page = try await self.core.nextPage(of: &scan) {
        if page.known.record.content.part.modified.nanoseconds >= self.start { self.mayHaveMissedFiles = true }
        let entries: [DirectoryEntry] = page.entries.filter { $0.fileID.generation == self.folder.generation }
        for first in stride(from: 0, to: entries.count, by: Self.filesPerCommitMax) {
          try await self.progress.throttle(bytes: 0)
          let names: [PathComponent] = entries[first...].prefix(Self.filesPerCommitMax).map(\.name)
          for entry in try await self.take(names, in: directory) {
            waiting.append(try await self.core.state(of: entry))
          }
        }
      }
    }
  }

  /// - Returns: the directories to enter next.
  private mutating func take(
    _ names: [PathComponent], in directory: InodeState
  ) async throws(FilesystemError) -> [DirectoryEntry] {
    do throws(FilesystemError) {
      return try await Retry.onConflict { () throws(FilesystemError) -> [DirectoryEntry]? in
        try await self.attemptToTake(names, in: directory)
      }
    } catch {
      guard case .notFound = error else { throw error }
      return []
    }
  }

  /// - Returns: the directories to enter next; nil after a conflict.
  private mutating func attemptToTake(
    _ names: [PathComponent], in directory: InodeState
  ) async throws(FilesystemError) -> [DirectoryEntry]? {
    var edit: Edit = self.newEdit()
    try await edit.openDirectory(directory)
    guard try await self.requireInShare(directory.fileID, &edit) else { return [] }
    var directories: [DirectoryEntry] = []
    var (count, byteCount): (Int, UInt64) = (0, 0)
    var cost: HandoverCost? = self.cost
    for name in names {
      guard var entry = try await edit.entry(name, in: directory) else {
        self.mayHaveMissedFiles = true
        continue
      }
      // The file can also be moved between the reads of its entry and its record.
      if try await edit.intactDraft(entry.fileID)?.currentLinks?.parents.contains(directory.fileID) == false {
        self.mayHaveMissedFiles = true
      }
      guard let record = try await self.recordIfIncluded(entry, in: directory, &edit) else { continue }
      if entry.type == .directory { directories.append(entry) }
      guard record.attributes.part.rules.owner != self.share.manager else { continue }
      if cost != nil {
        cost?.add(record)
        continue
      }
      // The commit signs these attributes anew.
      try await self.core.verify(record)
      let wasCompromised: Bool = entry.isMarkedCompromised
      try await CrossingEffect(newOwner: self.share.manager).apply(to: &entry, &edit)
      if entry.isMarkedCompromised != wasCompromised { try await edit.update(entry, in: directory) }
      (count, byteCount) = (count + 1, byteCount + record.countedByteCount)
    }
    if count > 0, try await self.core.commit(&edit) == nil { return nil }
    self.progress.addCompleted(inodes: count, bytes: byteCount)
    self.cost = cost
    return directories
  }

  /// Whether a directory is still in the share. If so, the commit fails should it leave before.
  private func requireInShare(_ directory: FileID, _ edit: inout Edit) async throws(FilesystemError) -> Bool {
    var next: FileID = directory
    for _ in 0...SectorLimits.ancestorsMax {
      guard next.generation == self.folder.generation, let record = try await edit.requireUnchanged(next) else { break }
      if let share = record.attributes.part.share { return next == self.folder && share == self.share }
      guard let parent = record.links.part.parents.first else { break }
      next = parent
    }
    return false
  }

  /// Nil for an entry that keeps its owner, together with everything below it.
  private func recordIfIncluded(
    _ entry: DirectoryEntry, in directory: InodeState, _ edit: inout Edit
  ) async throws(FilesystemError) -> InodeRecord? {
    guard entry.type != .credential, entry.fileID.generation == self.folder.generation,
      let record = try await edit.intactDraft(entry.fileID)?.old, case let file = record.attributes.part,
      record.links.part.parents == [directory.fileID], record.links.part.pending == nil, file.share == nil,
      Self.isPlain(file)
    else { return nil }
    guard let name = TrashName(entry.name) else { return record }
    // The manager could not delete a closed item. In one that was kept outside shares, owners still decide the access.
    let manager: CallerIdentity = .principal(self.share.manager)
    let parent: AttributesPart = try edit.originalRecord(of: directory).attributes.part
    guard !name.isCondemned, let note = KeptNote(of: name, file, try await edit.extendedAttributes(of: entry)),
      note.wasShared,
      note.isOpen(file, in: parent, .inside(self.share, for: manager), to: manager)
    else { return nil }
    return record
  }

  /// The owner of a delegated or key-isolated directory controls more than its space.
  private static func isPlain(_ file: AttributesPart) -> Bool { file.servedByGeneration == nil && !file.isCutOff }

  /// Clears the folder's mark. Returns false if more files may have entered the folder since the pass began.
  private func finish(unlessChangedSince version: Version) async throws(FilesystemError) -> Bool {
    try await Retry.onConflict { () throws(FilesystemError) -> Bool? in
      var edit: Edit = self.newEdit()
      guard let record = try await edit.originalRecord(self.folder), record.attributes.part.version == version else {
        return false
      }
      try await self.core.verify(record)
      try await edit.changeAttributes(of: self.folder) { folder in
        folder.share?.isHandingOver = false
        if Self.isPlain(folder) { folder.rules.owner = self.share.manager }
      }
      return try await self.core.commit(&edit) == nil ? nil : true
    }
  }

  /// The edit displaces no trash: no user has written anything, and the move may be undone in a moment.
  private func newEdit() -> Edit {
    var edit: Edit = Edit(self.core, caller: .principal(self.core.identity.path))
    edit.roomRequest = RoomRequest(writer: nil, reach: .nothing)
    return edit
  }
}
