// SPDX-License-Identifier: Apache-2.0

import SectorStore
import StoreSimulation
import TestSupport
import Testing

@Suite("Outlines of snapshots")
struct SnapshotOutlineTests {
  private static func outlines(_ snapshot: StoreSnapshot, after cursor: SnapshotCursor?) throws -> [SnapshotOutline] {
    var outlines: [SnapshotOutline] = []
    try SnapshotOutline.forEach(in: snapshot, after: cursor) { outline in
      outlines.append(outline)
      return true
    }
    return outlines
  }

  @Test("A range's digest covers the content id of each listed inode that has a record, and no other")
  func contentIDs() async throws {
    let bench = try Bench { $0.sectorSize = 4_096 }
    defer { bench.store.stopWithoutCheckpoint() }
    for inode in [1, 2, 3, 4, 6, 7, 9] as [UInt64] { _ = try await bench.store.commit(Bench.put(inode, 1)) }
    let snapshot = try await bench.store.snapshot()
    let digest = try SnapshotOutline.rangeDigest(of: [], inodesWithBlocks: [1, 2, 4, 5, 6, 7, 9, 10], in: snapshot) {
      [UInt8($0.inode)]
    }
    // The digest is that of the outlines, followed by the ids.
    let expected = try SnapshotOutline.rangeDigest(of: [[1, 2, 4, 6, 7, 9]], inodesWithBlocks: [], in: snapshot) { _ in
      []
    }
    #expect(digest == expected)
  }

  @Test("Outlines match the items, also within a group, and in a store that has discarded its blocks")
  func matchItems() async throws {
    let bench = try Bench { $0.sectorSize = 65_536 }
    defer { bench.store.stopWithoutCheckpoint() }
    var change = Bench.put(1, 1)
    let bytes = [UInt8](repeating: 7, count: 20 << 16)
    change.blocks = [BlockRangeWrite(inode: 1, level: 0, index: 0, bytes: bytes, blockSize: 65_536)]
    _ = try await bench.store.commit(change)
    let snapshot = try await bench.store.snapshot()
    let items = try snapshot.items(byteCountMax: .max).items
    let outlines = try Self.outlines(snapshot, after: nil)
    #expect(outlines.map(\.blockByteCount).filter { $0 > 0 } == [16 << 16, 4 << 16])
    for (number, (outline, item)) in zip(outlines, items).enumerated() {
      #expect(outline.item.encoded() == Array(item.encoded().dropLast(outline.blockByteCount)))
      #expect(try Self.outlines(snapshot, after: item.cursor).count == items.count - number - 1)
      let byteCount = outlines[...number].reduce(0) { $0 + $1.pageByteCount }
      #expect(try snapshot.items(byteCountMax: byteCount).items.count == number + 1)
    }
    let digests = try [[UInt8(1)], [2]].map { id in
      try SnapshotOutline.rangeDigest(of: [], inodesWithBlocks: [1], in: snapshot) { _ in id }
    }
    #expect(digests[0] != digests[1])

    let scratch = try Scratch()
    let path = "\(scratch.path)/store"
    let (files, configuration) = (BlockDiscardingFiles(store: path), bench.store.configuration)
    let builder = try StoreFromSnapshotBuilder.beginOrResume(
      at: path, configuration, index: snapshot.index, term: snapshot.term, files: files)
    try builder.add(items)
    try builder.finish()
    let copy = try SectorStore.open(at: path, configuration, files: files)
    #expect(try await Self.outlines(copy.snapshot(), after: nil).map(\.item) == outlines.map(\.item))
    try await copy.close()
    #expect(try HostFiles().open("\(scratch.path)/store/data/sectors-000000", create: false).size() == 0)
  }
}
