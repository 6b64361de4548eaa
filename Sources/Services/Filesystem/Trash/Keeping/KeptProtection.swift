// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import SectorStore
internal import Sectors
internal import Trust

/// Protects items in the trash from changes around them: from new members, and from a shorter trash rule.
///
/// An item that is closed to the person who shortens its rule is *held*: it stores its former time.
struct KeptProtection: Sendable {
  let ledger: TrashLedger

  private var core: Filesystem { self.ledger.filesystem }

  /// Records the present rights for the items that have no note. Call it before a share admits people to a place.
  func addNotes(at place: ResolvedPath) async throws(FilesystemError) {
    try await KeptWalk(ledger: self.ledger).visit(place) { batch throws(FilesystemError) in
      try await batch.mark(batch.items.filter(\.needsNote))
    }
  }

  /// Call it before a file or directory moves.
  ///
  /// - Returns: whether its items get another rule. Then call ``release(at:by:)`` after the move.
  func prepareMove(
    from source: ResolvedPath, to target: ResolvedPath, by caller: CallerIdentity
  ) async throws(FilesystemError) -> Bool {
    guard source.directories != target.directories else { return false }
    for place in [source, target] {
      guard let parent = place.wayRecords.last?.attributes.part,
        place.access.permits([.write, .execute], by: parent, for: caller)
      else { return false }
    }
    if let share = target.access.share, share != source.access.share { try await self.addNotes(at: source) }
    let (old, new): (UInt32?, UInt32?) = (self.seconds(above: source), self.seconds(above: target))
    guard old != new, try await self.ownSeconds(at: source) == nil else { return false }
    try await self.hold(at: source, from: old, to: new, by: caller)
    return true
  }

  /// Whether a file stays in its share and under its rule, so that it can move without ``prepareMove(from:to:by:)``.
  func needsNoPreparation(from source: ResolvedPath, to target: ResolvedPath) -> Bool {
    source.shareLocation?.folder == target.shareLocation?.folder
      && self.seconds(above: source) == self.seconds(above: target)
  }

  /// Call it before a directory gets a rule, and ``release(at:by:)`` afterwards.
  func prepare(_ rule: TrashRule, at place: ResolvedPath, by caller: CallerIdentity) async throws(FilesystemError) {
    let above: UInt32? = self.seconds(above: place)
    let old: UInt32? = try await self.ownSeconds(at: place) ?? above
    // The rule above a delegated directory is unknown here, so it can be the shortest one.
    let isUnknown: Bool = place.path == self.core.home.path && !place.path.isRoot
    try await self.hold(at: place, from: old, to: rule.keptSeconds ?? (isUnknown ? 1 : above), by: caller)
  }

  /// Lets the items that are open to the caller follow their rule again. After a failure, they only stay longer.
  func release(at path: TreePath, by caller: CallerIdentity) async {
    guard let place = try? await self.core.resolvedPath(of: path, for: caller, follow: false) else { return }
    try? await KeptWalk(ledger: self.ledger, stopsAtRules: true).visit(place) { batch throws(FilesystemError) in
      let held: [KeptBatch.Item] = batch.items.filter { $0.values?.hold != nil }
      try await batch.change(self.select(held, of: batch, open: true, to: caller)) {
        entry, edit throws(FilesystemError) in try await Self.setHold(nil, of: entry, &edit)
      }
    }
  }

  private func hold(
    at place: ResolvedPath, from old: UInt32?, to new: UInt32?, by caller: CallerIdentity
  ) async throws(FilesystemError) {
    if let old, let new, old > 0, new >= old { return }
    try await KeptWalk(ledger: self.ledger, stopsAtRules: true).visit(place) { batch throws(FilesystemError) in
      let shortened: [KeptBatch.Item] = batch.items.filter { item in
        item.values?.trash?.applying(to: item.record, in: self.core.home) == nil
          && TrashItem.keptSeconds(of: item.name, under: new, hold: item.values?.hold)
            < TrashItem.keptSeconds(of: item.name, under: old)
      }
      try await batch.change(self.select(shortened, of: batch, open: false, to: caller)) {
        entry, edit throws(FilesystemError) in
        let seconds: UInt32? = TrashName(entry.name).map { TrashItem.keptSeconds(of: $0, under: old) }
        try await Self.setHold(try? TrashRule(keptSeconds: seconds), of: entry, &edit)
      }
    }
  }

  private static func setHold(
    _ hold: TrashRule?, of item: DirectoryEntry, _ edit: inout Edit
  ) async throws(FilesystemError) {
    guard item.key != nil, var values = try await edit.extendedAttributes(of: item) else { return }
    if let new = hold?.keptSeconds, let present = values.hold?.keptSeconds, present >= new { return }
    values.hold = hold
    do throws(FilesystemError) { try await edit.setExtendedAttributes(values, of: item) } catch {
      // An item with full attributes must not block the change.
      guard case .limitReached = error else { throw error }
    }
  }

  private func select(
    _ items: [KeptBatch.Item], of batch: KeptBatch, open: Bool, to caller: CallerIdentity
  ) async throws(FilesystemError) -> [KeptBatch.Item] {
    guard !items.isEmpty, let directory = batch.way.last?.attributes.part else { return [] }
    let above: PathAccess = try await self.core.accessAboveHome(for: caller)
    let standIn: StandIn = StandIn(self.core, for: caller)
    let access: PathAccess = await standIn.entering(batch.way, from: above)
    var selected: [KeptBatch.Item] = []
    for item in items {
      let file: AttributesPart = item.record.attributes.part
      let byNote: Bool? = await standIn.applied(to: item.note)?.isOpen(file, in: directory, access, to: caller)
      if open == (byNote ?? access.permitsRemoving(file, from: directory, for: caller)) { selected.append(item) }
    }
    return selected
  }

  private func seconds(above place: ResolvedPath) -> UInt32? {
    for (directory, record) in zip(place.way, place.wayRecords).reversed()
    where record.fileID != place.found?.state.fileID {
      if let seconds = self.core.info(of: record, key: directory.key).trash?.keptSeconds { return seconds }
    }
    return nil
  }

  private func ownSeconds(at place: ResolvedPath) async throws(FilesystemError) -> UInt32? {
    guard let directory = place.found?.state, directory.type == .directory,
      let record = try await KeptAccess.intactRecord(directory, in: self.core)
    else { return nil }
    return self.core.info(of: record, key: directory.key).trash?.keptSeconds
  }
}

/// Finds a file's versions, or the items below a directory that this cluster serves.
struct KeptWalk: Sendable {
  let ledger: TrashLedger
  /// Whether to leave out subdirectories with a trash rule of their own.
  var stopsAtRules: Bool = false

  private var core: Filesystem { self.ledger.filesystem }

  func visit(
    _ place: ResolvedPath, _ body: (KeptBatch) async throws(FilesystemError) -> Void
  ) async throws(FilesystemError) {
    guard let top = place.found?.state, try self.mayFindItems(below: top.fileID) else { return }
    guard top.type == .directory else {
      if let versions = try await self.versions(at: place) { try await body(versions) }
      return
    }
    var marked: MarkedDirectories?
    if let member = self.core.role.replica(of: self.core.sectors.generation) {
      marked = try? await MarkedDirectories(member.store, within: MarkedDirectories.timeInCallMax)
    }
    var waiting: [(InodeState, [InodeRecord])] = [(top, place.wayRecords.filter { $0.fileID != top.fileID })]
    while let (directory, above) = waiting.popLast() {
      guard directory.key != nil, above.count < TreePath.byteCountMax / 2,
        let record = try await KeptAccess.intactRecord(directory, in: self.core),
        record.attributes.part.servedByGeneration == nil || record.fileID == self.core.home.fileID
      else { continue }
      if self.stopsAtRules, record.fileID != top.fileID, self.core.info(of: record, key: directory.key).trash != nil {
        continue
      }
      let way: [InodeRecord] = above + [record]
      var scan: DirectoryScan = DirectoryScan(directory)
      while let entries = try await self.intactEntries(&scan) {
        try await body(KeptBatch(among: entries, in: directory, below: way, self.core))
        for entry in entries where entry.type == .directory {
          let isStoredHere: Bool = entry.fileID.generation == self.core.sectors.generation
          if isStoredHere, marked?.mustEnter(entry.fileID.inode.rawValue) == false { continue }
          try await WalkStep.begin()
          waiting.append((try await self.core.state(of: entry), way))
        }
      }
    }
  }

  private func mayFindItems(below top: FileID) throws(FilesystemError) -> Bool {
    // The ledger knows nothing of items that the parent cluster has kept in a folder from before the delegation.
    guard self.core.role.stores(top.generation), try self.ledger.record == nil else { return true }
    return try self.ledger.hasChangeReport
  }

  private func versions(at place: ResolvedPath) async throws(FilesystemError) -> KeptBatch? {
    guard let file = place.found?.entry, let parent = place.parentWithinHome else { return nil }
    let entries: [DirectoryEntry] = try await self.core.reading(parent, as: .anonymous) {
      edit throws(FilesystemError) in
      guard let entry = try await edit.entry(file.name, in: parent) else { return [] }
      return try await FileHistory(of: entry, in: parent, &edit).versions.map(\.entry)
    }
    return try await KeptBatch(among: entries, in: parent, below: place.wayRecords, self.core)
  }

  /// A damaged directory must not block changes above it.
  private func intactEntries(_ scan: inout DirectoryScan) async throws(FilesystemError) -> [DirectoryEntry]? {
    do throws(FilesystemError) { return try await self.core.nextPage(of: &scan)?.entries } catch {
      switch error {
      case .dataLoss, .sector(.dataLoss): return nil
      default: throw error
      }
    }
  }
}
