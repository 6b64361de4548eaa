// SPDX-License-Identifier: Apache-2.0

internal import SnapshotItems

/// Gives a ``PartialStore`` all rows that the receiver has, in steps of limited work: first those of an interrupted
/// import, then those of the base. An unusable block becomes a hole, so that its group differs from the sender's.
struct ImportPreparation: Sendable {
  /// The groups of an interrupted import through this position have their slots again.
  private var claimedThrough: SnapshotCursor = SnapshotItemKind.record.lastCursor

  /// A step reads this many times as many bytes of blocks as of rows.
  private static let blockBytesPerRowByte: Int = 16

  /// Does the next step. Returns false if none was left.
  mutating func advance(_ store: inout PartialStore) throws(StoreError) -> Bool {
    if self.claimedThrough != SnapshotItemKind.blocks.lastCursor {
      try self.claimSlots(&store)
    } else if let base = store.base, store.copiedThrough != .end {
      try Self.copyRows(of: base, to: &store)
    } else {
      return false
    }
    try store.flush()
    return true
  }

  private mutating func claimSlots(_ store: inout PartialStore) throws(StoreError) {
    let window = try store.window(after: self.claimedThrough)
    let inherited = try self.groups(of: store.base, in: window)
    self.claimedThrough = window.through
    var groups: [(key: BlockGroupKey, group: BlockGroup, received: [Int])] = []
    var slots: [(slot: UInt64, level: UInt8)] = []
    var readBytes = 0
    for case .group(let key, let group) in window.rows {
      let old = inherited[key] ?? .empty
      let received = group.pointers.indices.filter { group[$0].slot != nil && group[$0] != old[$0] }
      guard !received.isEmpty || store.base?.mayBeDamaged(key) == true else { continue }
      groups.append((key, group, received))
      slots += received.compactMap { group[$0].slot.map { ($0, key.level) } }
      if store.base != nil { readBytes += group.pointers.count * store.configuration.blockSize(level: key.level) }
      if readBytes >= RowWindow.costMax * Self.blockBytesPerRowByte {
        self.claimedThrough = key.rowCursor
        break
      }
    }
    var wereFree = try store.slots.claim(slots)[...]
    for (key, group, received) in groups {
      var claimed = group
      for position in received where wereFree.popFirst() != true { claimed[position] = .hole }
      // The base may have used a slot and freed it again since the interruption.
      let intact = store.base == nil ? claimed : Self.intactPart(of: claimed, store.slots.files(level: key.level))
      if intact != group { store.put(intact, key: key, replacing: claimed) }
    }
  }

  /// The groups of the base that have the keys of the window's rows.
  private func groups(of base: DifferenceBase?, in window: RowWindow) throws(StoreError) -> [BlockGroupKey: BlockGroup]
  {
    guard let base, let last = window.rows.last?.cursor else { return [:] }
    let cursors = Set(window.rows.map(\.cursor))
    var groups: [BlockGroupKey: BlockGroup] = [:]
    var position = self.claimedThrough
    while position < last {
      let next = try RowWindow(base.snapshot.rows, after: position, skipsDamage: true)
      for case .group(let key, let group) in next.rows where cursors.contains(key.rowCursor) { groups[key] = group }
      position = next.through
    }
    return groups
  }

  private static func copyRows(of base: DifferenceBase, to store: inout PartialStore) throws(StoreError) {
    let window = try RowWindow(base.snapshot.rows, after: store.copiedThrough, skipsDamage: true) { row in
      guard case .group(let key, _) = row, base.mayBeDamaged(key) else { return row.byteCount }
      return row.byteCount + row.blockByteCount(base.store.configuration) / Self.blockBytesPerRowByte
    }
    for row in window.rows {
      if case .group(let key, let group) = row {
        store.put(
          base.mayBeDamaged(key) ? Self.intactPart(of: group, store.slots.files(level: key.level)) : group, key: key)
      } else {
        store.put(row.comparedItem)
      }
    }
    store.copiedThrough = window.through
  }

  private static func intactPart(of group: BlockGroup, _ files: DataFiles) -> BlockGroup {
    let positions = group.pointers.indices.filter { group[$0].slot != nil }
    var intact = group
    for number in files.damagedPositions(positions.map { group[$0] }) { intact[positions[number]] = .hole }
    return intact
  }
}
