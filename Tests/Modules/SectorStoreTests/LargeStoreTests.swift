// SPDX-License-Identifier: Apache-2.0

import Foundation
import StoreSimulation
import TestSupport
import Testing

@testable import SectorStore

@Suite("Costs that must not grow with the store")
struct LargeStoreTests {
  private static let slotsPerGiB = 1 << 18

  private static func fullPool(gib: Int) -> SlotPool {
    var (pool, runs) = (SlotPool(), [SlotRun]())
    pool.grow(to: gib * self.slotsPerGiB)
    _ = pool.allocate(pool.capacity, into: &runs)
    return pool
  }

  /// The words for an average allocation, in a pool with tiny holes everywhere and 200 larger ones.
  private static func wordsPerAllocation(gib: Int) throws -> Double {
    var (pool, random) = (self.fullPool(gib: gib), SeededRandom(seed: 1))
    let spacing = pool.capacity / 512 / 200 * 512
    try pool.release(stride(from: 0, to: pool.capacity, by: 512).map { SlotRun(first: UInt64($0), count: 2) })
    try pool.release((0..<200).map { SlotRun(first: UInt64($0 * spacing + 100), count: random.number(3...300)) })
    pool.indexFreeRuns()
    let before = pool.examinedWordCount
    var runs: [SlotRun] = []
    for number in 0..<1_000 {
      let count = number % 10 == 0 ? 256 : random.number(1...16)
      if pool.allocate(count, mayScatter: false, into: &runs) { continue }
      if count == 256 { pool.grow(to: pool.capacity + count) }
      #expect(pool.allocate(count, into: &runs))
    }
    return Double(pool.examinedWordCount - before) / 1_000
  }

  @Test("An allocation in a fragmented terabyte costs about as much as in a gigabyte")
  func allocation() throws {
    let (small, large) = (try Self.wordsPerAllocation(gib: 1), try Self.wordsPerAllocation(gib: 1_000))
    print("words for an allocation: \(small) in 1 GiB, \(large) in 1,000 GiB")
    #expect(large < 1.5 * small && small < 64)
  }

  @Test("A full disk finds free slots at the far end of a large pool at once")
  func withdrawal() throws {
    var pool = Self.fullPool(gib: 100)
    try pool.release([SlotRun(first: 500, count: 100)])
    pool.indexFreeRuns()
    let before = pool.examinedWordCount
    let count = pool.withdrawFreeSlots(.max, from: 0..<pool.capacity, length: 16) { _ in true }
    #expect(count == 80 && pool.examinedWordCount - before < 200)
  }

  @Test("A run is found whenever one exists, also across regions", arguments: Seeds.random(4, quick: 1))
  func findsRuns(seed: UInt64) throws {
    var (pool, random) = (SlotPool(), SeededRandom(seed: seed))
    var (isFree, used): ([Bool], [SlotRun]) = ([], [])
    for _ in 0..<600 {
      var runs: [SlotRun] = []
      let count = random.number(1...128)
      var (length, longest) = (0, 0)
      for free in isFree {
        length = free ? length + 1 : 0
        longest = max(longest, length)
      }
      let isFound = pool.allocate(count, mayScatter: false, into: &runs)
      #expect(isFound == (longest >= count) && runs.map(\.count) == (isFound ? [count] : []), "BLOCKTREE_SEED=\(seed)")
      if !isFound { pool.grow(to: pool.capacity + 150) }
      isFree += repeatElement(true, count: pool.capacity - isFree.count)
      for run in runs { for slot in 0..<run.count { #expect(exchange(&isFree[Int(run.first) + slot], with: false)) } }
      used += runs
      guard !used.isEmpty, random.bool() else { continue }
      let freed = used.remove(at: random.number(0...used.count - 1))
      try pool.release([freed])
      for slot in 0..<freed.count { isFree[Int(freed.first) + slot] = true }
    }
  }

  @Test(
    "A large file avoids small holes, unless they are many or the disk is nearly full",
    arguments: [(300, true, true), (300, false, false), (700, true, false)])
  func contiguity(holeCount: Int, hasRoom: Bool, isContiguous: Bool) async throws {
    let bench = try Bench()
    defer { bench.store.stopWithoutCheckpoint() }
    let inodes = (0..<UInt64(2 * holeCount)).map { 1_000 + $0 }
    for inode in inodes { _ = try await bench.store.commit(Bench.put(inode, 1, [0: 1])) }
    var removal = Change(term: 1)
    removal.records = inodes.filter { $0 % 2 == 0 }.map { .remove(inode: $0) }
    _ = try await bench.store.commit(removal)
    try await bench.settle()
    bench.disk.limitCapacity(bench.disk.usedBytes + (hasRoom ? 100 << 20 : 4 << 20))
    let capacity = bench.store.sectors.totalSlotCount
    var large = Bench.put(1, 1)
    large.blocks = [
      BlockRangeWrite(inode: 1, level: 0, index: 0, bytes: [UInt8](repeating: 2, count: 1 << 20), blockSize: 4_096)
    ]
    _ = try await bench.store.commit(large)
    let slots = try (0..<4).flatMap {
      try bench.store.live.blockGroup(BlockGroupKey(inode: 1, level: 0, group: $0))?.pointers.compactMap(\.slot) ?? []
    }
    #expect(slots.count == 256 && zip(slots, slots.dropFirst()).allSatisfy { $1 == $0 + 1 } == isContiguous)
    #expect((bench.store.sectors.totalSlotCount > capacity) == isContiguous)
  }

  @Test("Sectors are counted in pages, whether they are in the index or still in memory")
  func sectorCount() async throws {
    let store = try Bench { $0.removedBlockGroupsPerStepMax = 2 }.store
    defer { store.stopWithoutCheckpoint() }
    _ = try await store.commit(Bench.put(1, 1, [0: 1, 64: 1, 128: 1, 192: 1, 256: 1, 1_000: 1]))
    try await store.checkpoint()
    _ = try await store.commit(Bench.put(1, 2, [65: 1, 500: 1]))
    #expect(try store.sectorCount(of: 1, before: 1_000, adding: [0, 1]) == 8)
  }

  @Test("A scrub reads each block from the disk once, cached or not", arguments: [false, true], [false, true])
  func scrub(isCached: Bool, hasDirectReads: Bool) throws {
    func bytesFromDisk(_ body: () throws -> Void) rethrows -> Int {
      func count() -> Int {
        let text = (try? String(contentsOfFile: "/proc/thread-self/io", encoding: .utf8)) ?? ""
        return text.firstMatch(of: /read_bytes: (\d+)/).flatMap { Int($0.1) } ?? 0
      }
      let before = count()
      try body()
      return count() - before
    }
    let (scratch, size) = (try Scratch(), 16 << 20)
    let layer: any FileLayer = hasDirectReads ? HostFiles() : BlockDiscardingFiles(store: "/elsewhere")
    let files = try DataFiles(
      files: layer, directory: scratch.path, prefix: "sectors", slotBytes: 4_096, fileBytes: size,
      growthBytes: size)
    try files.grow(by: 1, reserved: 0)
    let file = try #require(files.locationWithRemainingSlots(of: 0)).file
    try file.writeAll([UInt8](repeating: 7, count: size), at: 0)
    try file.sync()
    file.dropPageCache(byteCount: 0, at: 0)
    // This is 0 on a filesystem in memory.
    let plain = try bytesFromDisk { _ = try file.readUpTo(count: size, at: 0) }
    if !isCached { file.dropPageCache(byteCount: 0, at: 0) }
    let checksum = [UInt8](repeating: 7, count: 4_096).withUnsafeBytes(Checksum.ofBlock)
    let scrubbed = bytesFromDisk {
      for first in stride(from: UInt64(0), to: 4_096, by: 64) {
        #expect(files.damagedPositions((first..<first + 64).map { BlockPointer(slot: $0, checksum: checksum) }) == [])
      }
    }
    #expect(scrubbed < size * 6 / 5)
    #expect(scrubbed >= min(plain, size))
  }

  @Test("Salvage accepts the page that SQLite leaves unused in an index above 1 GiB")
  func lockPage() throws {
    let scratch = try Scratch()
    try SQLiteIndex(path: scratch.path + "/index.sqlite").close()
    let file = try HostFiles().open(scratch.path + "/index.sqlite", create: false)
    func encoded(_ numbers: [Int]) -> [UInt8] {
      numbers.flatMap { withUnsafeBytes(of: UInt32($0).bigEndian, Array.init) }
    }
    // Add free pages, which need no disk space.
    let free = (Int(try file.size()) / 4_096 + 1...262_200).filter { $0 != 262_145 }
    try file.writeAll([0], at: 262_200 * 4_096 - 1)
    var trunk = 0
    for start in stride(from: 0, to: free.count, by: 1_000) {
      let leaves = free[start...].prefix(1_000).dropFirst()
      try file.writeAll(encoded([trunk, leaves.count] + leaves), at: UInt64(free[start] - 1) * 4_096)
      trunk = free[start]
    }
    try file.writeAll(encoded([trunk, free.count]), at: 32)
    var remains = IndexRemains(try IndexPages(in: scratch.path))
    try remains.forEachRow { _ in }
    #expect(remains.isIntact)
  }
}
