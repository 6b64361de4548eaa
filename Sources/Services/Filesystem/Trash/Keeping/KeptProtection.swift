// SPDX-License-Identifier: Apache-2.0

internal import Inodes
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
