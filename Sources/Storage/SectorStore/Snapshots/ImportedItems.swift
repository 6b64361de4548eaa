// SPDX-License-Identifier: Apache-2.0

/// Reads back the items that an interrupted restore has imported. A failing disk may have been the interruption, so
/// they must be verified before the restore continues.
package struct ImportedItems: Sendable {
  let progress: SnapshotImportProgress
  let index: any StoreIndex
  let sectors: DataFiles
  let nodes: DataFiles

  package var blockByteCount: UInt64 { self.progress.blockByteCount }

  /// Passes each item to `body`, and whether it is an unchanged item of the backup. Blocks the thread.
  ///
  /// - Throws: `damaged`, at the latest after the last item, if the items are not those that were imported.
  package func read(_ body: (SnapshotItem, _ isOriginal: Bool) throws -> Void) throws {
    var tally: ImportTally = ImportTally()
    func pass(_ item: SnapshotItem) throws {
      tally.add(item)
      try body(item, tally.itemCount <= self.progress.originalItemCount)
    }
    let rows: any StoreIndexSnapshot = try self.index.snapshot()
    defer { rows.close() }
    var position: SnapshotCursor?
    while position != .end {
      let window: RowWindow = try RowWindow(rows, after: position)
      position = window.through
      for row in window.rows {
        for outline in try SnapshotOutline.outlines(of: row, after: nil, sectorSize: self.sectors.slotBytes) {
          try pass(try self.addingBlocks(to: outline.item, of: row))
        }
      }
    }
    if self.progress.cursor == .end { try pass(.end(self.progress.counts)) }
    guard tally == self.progress.tally else { throw Self.damage }
  }

  private static let damage: StoreError = .damaged(.index("import"))

  private func addingBlocks(to outline: SnapshotItem, of row: IndexRow) throws(StoreError) -> SnapshotItem {
    guard case .blocks(var blocks) = outline, case .group(_, let group) = row,
      let first = group.pointers.compactMap(\.slot).dropFirst(blocks.earlierGroupBlockCount).first
    else { return outline }
    let files: DataFiles = blocks.key.level == 0 ? self.sectors : self.nodes
    let size: Int = files.slotBytes
    // An import fills consecutive slots.
    while case let done = blocks.bytes.count / size, done < blocks.checksums.count {
      guard let place = files.locationWithRemainingSlots(of: first + UInt64(done)),
        case let count = min(blocks.checksums.count - done, place.slotCount) * size,
        let bytes = try? place.file.readUpTo(count: count, at: place.offset), bytes.count == count
      else { throw Self.damage }
      blocks.bytes += bytes
    }
    // The index does not have the checksums of placeholders. The tally covers all of them.
    blocks.checksums = blocks.checksums.indices.map { number in
      blocks.bytes[number * size..<(number + 1) * size].withUnsafeBytes(Checksum.ofBlock)
    }
    return .blocks(blocks)
  }
}

/// Identifies a sequence of items. Covers the bytes of blocks by their checksums.
struct ImportTally: Hashable, Sendable {
  var itemCount: UInt64 = 0
  var checksum: UInt64 = 0

  mutating func add(_ item: SnapshotItem) {
    var outline: SnapshotItem = item
    if case .blocks(var blocks) = item {
      blocks.bytes = []
      outline = .blocks(blocks)
    }
    self.itemCount += 1
    self.checksum = Checksum.of(outline.encoded(), seed: self.checksum)
  }
}
