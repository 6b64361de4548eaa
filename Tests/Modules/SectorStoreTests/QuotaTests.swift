// SPDX-License-Identifier: Apache-2.0

import StoreSimulation
import TestSupport
import Testing

@testable import SectorStore

@Suite("Limits on space")
struct QuotaTests {
  private static let sector: UInt64 = 4_096
  private static let top: UInt64 = 2

  // MARK: Records

  /// Appends a field of a protobuf message.
  private static func append(_ number: UInt64, _ value: UInt64, to message: inout [UInt8]) {
    self.append(varint: number << 3, to: &message)
    self.append(varint: value, to: &message)
  }

  private static func append(_ number: UInt64, _ value: [UInt8], to message: inout [UInt8]) {
    self.append(varint: number << 3 | 2, to: &message)
    self.append(varint: UInt64(value.count), to: &message)
    message += value
  }

  private static func append(varint: UInt64, to message: inout [UInt8]) {
    var rest = varint
    while rest >= 0x80 {
      message.append(UInt8(rest & 0x7f) | 0x80)
      rest >>= 7
    }
    message.append(UInt8(rest))
  }

  /// A serialized inode record with the fields that count.
  private static func record(
    isDirectory: Bool = false, sectorCount: UInt64 = 0, holeCount: UInt64 = 0, owner: String = "/ann"
  ) -> [UInt8] {
    var (content, attributes): ([UInt8], [UInt8]) = ([], [])
    // The last sector is not full.
    self.append(3, sectorCount * self.sector - min(sectorCount, 1), to: &content)
    self.append(4, self.sector, to: &content)
    self.append(18, holeCount, to: &content)
    self.append(3, isDirectory ? 2 : 1, to: &attributes)
    self.append(5, Array(owner.utf8), to: &attributes)
    var record: [UInt8] = []
    for (number, body) in [(UInt64(3), content), (4, attributes)] {
      var part: [UInt8] = []
      self.append(1, body, to: &part)
      self.append(2, [UInt8](repeating: 7, count: 70), to: &part)
      self.append(number, part, to: &record)
    }
    return record
  }

  private static func put(
    _ inode: UInt64, version: UInt64 = 1, in parents: [UInt64], isDirectory: Bool = false, sectorCount: UInt64 = 0,
    owner: String = "/ann"
  ) -> RecordChange {
    .put(
      StoredRecord(
        inode: inode, version: version,
        bytes: self.record(isDirectory: isDirectory, sectorCount: sectorCount, owner: owner), parents: parents))
  }

  private static func change(_ records: RecordChange...) -> Change {
    var change = Change(term: 1)
    change.records = records
    return change
  }

  private static func change(_ command: QuotaCommand) -> Change {
    var change = Change(term: 1)
    change.facts = [command.fact]
    return change
  }

  /// Sets limits and counts everything.
  private static func limit(_ store: SectorStore, _ quotas: [Quota]) async throws {
    for quota in quotas { _ = try await store.commit(self.change(.set(quota))) }
    _ = try await store.commit(self.change(.count(after: 0, through: 256, isLast: true)))
  }

  private static func used(_ store: SectorStore, _ scope: QuotaScope) throws -> UInt64 {
    try #require(try store.quotas().first { $0.scope == scope }).used / self.sector
  }

  @Test("A record counts with its stored sectors, and with one at least")
  func usage() {
    #expect(RecordUsage(record: Self.record(sectorCount: 5, holeCount: 2)).byteCount == 3 * Self.sector)
    #expect(RecordUsage(record: Self.record()).byteCount == Self.sector)
    #expect(RecordUsage(record: Self.record(isDirectory: true, sectorCount: 9)).byteCount == Self.sector)
    #expect(RecordUsage(record: Self.record(isDirectory: true)).isDirectory)
    #expect(RecordUsage(record: Self.record(owner: "/bob")).owner == Array("/bob".utf8))
    // Malformed bytes count as nothing, and do not crash.
    let whole = Self.record(sectorCount: 300)
    for count in whole.indices { _ = RecordUsage(record: Array(whole.prefix(count))) }
    #expect(RecordUsage(record: [0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff]).byteCount == 0)
  }

  @Test("Limits and commands survive their encoding, and malformed ones are refused")
  func encoding() {
    for scope in [QuotaScope.store, .directory(7), .owner(Array("/ann".utf8))] {
      let quota = Quota(scope, path: Array("/ann".utf8), limit: 9)
      #expect(Quota(bytes: quota.bytes) == quota)
      #expect(Quota(bytes: quota.bytes.prefix(12)) == nil)
      for command in [QuotaCommand.set(quota), .remove(scope)] {
        #expect(QuotaCommand(bytes: command.fact.value) == command)
      }
    }
    let count = QuotaCommand.count(after: 5, through: 9, isLast: false)
    #expect(QuotaCommand(bytes: count.fact.value) == count)
    let tooMany = QuotaCommand.count(after: 0, through: QuotaCommand.inodesPerCountCommandMax + 1, isLast: false)
    #expect(QuotaCommand(bytes: tooMany.fact.value) == nil)
    #expect(QuotaCommand(bytes: []) == nil && QuotaCommand(bytes: [9]) == nil)
  }

  // MARK: Refusals

  @Test("A change that would exceed a limit has no effect, and one that frees space is never refused")
  func refusal() async throws {
    let bench = try Bench()
    let store = bench.store
    defer { store.stopWithoutCheckpoint() }
    _ = try await store.commit(
      Self.change(
        Self.put(2, in: [], isDirectory: true), Self.put(3, in: [2], isDirectory: true),
        Self.put(4, in: [3], sectorCount: 3)))
    try await Self.limit(store, [Quota(.directory(3), path: Array("/a".utf8), limit: 5 * Self.sector)])
    #expect(try Self.used(store, .directory(3)) == 3)
    let refused = Self.change(Self.put(5, in: [3], sectorCount: 3))
    do {
      _ = try await store.commit(refused)
      Issue.record("the limit was ignored")
    } catch {
      guard case .quotaExceeded(let quota, let growth) = error else { throw error }
      #expect(quota.path == Array("/a".utf8) && quota.used == 6 * Self.sector && growth == 3 * Self.sector)
    }
    #expect(try store.record(5) == nil)
    #expect(try Self.used(store, .directory(3)) == 3)
    // Elsewhere, there is space, and up to the limit, too.
    _ = try await store.commit(Self.change(Self.put(6, in: [2], sectorCount: 30)))
    _ = try await store.commit(Self.change(Self.put(5, in: [3], sectorCount: 2)))
    // A lower limit keeps what is there, and lets files shrink.
    _ = try await store.commit(Self.change(.set(Quota(.directory(3), path: Array("/a".utf8), limit: 1))))
    _ = try await store.commit(Self.change(Self.put(4, version: 2, in: [3], sectorCount: 2)))
    _ = try await store.commit(Self.change(.remove(inode: 5)))
    #expect(try Self.used(store, .directory(3)) == 2)
    _ = try await store.commit(Self.change(.remove(.directory(3))))
    #expect(try store.quotas().isEmpty && store.facts(prefix: Quota.factPrefix).isEmpty)
    _ = try await store.commit(refused)
  }

  @Test("The limit of a directory ends with the directory")
  func removedDirectory() async throws {
    let bench = try Bench()
    let store = bench.store
    defer { store.stopWithoutCheckpoint() }
    _ = try await store.commit(
      Self.change(
        Self.put(2, in: [], isDirectory: true), Self.put(3, in: [2], isDirectory: true),
        Self.put(4, in: [3], isDirectory: true)))
    try await Self.limit(store, [2, 4].map { Quota(.directory($0), path: [], limit: 1 << 40) })
    _ = try await store.commit(Self.change(.remove(inode: 4)))
    #expect(try store.quotas().map(\.scope) == [.directory(2)])
    #expect(try Self.used(store, .directory(2)) == 1)
    #expect(try store.facts(prefix: Quota.factPrefix).count == 1)
  }

  @Test("A limit applies only after everything was counted, and counts changes meanwhile")
  func counting() async throws {
    let bench = try Bench()
    let store = bench.store
    defer { store.stopWithoutCheckpoint() }
    _ = try await store.commit(Self.change(Self.put(2, in: [], isDirectory: true)))
    for inode in UInt64(10)..<20 { _ = try await store.commit(Self.change(Self.put(inode, in: [2], sectorCount: 2))) }
    _ = try await store.commit(Self.change(.set(Quota(.directory(2), path: [], limit: 1))))
    _ = try await store.commit(Self.change(.count(after: 0, through: 14, isLast: false)))
    #expect(try Self.used(store, .directory(2)) == 10)
    #expect(store.hasUncountedQuotas)
    // One inode was counted, the other was not.
    for inode in [UInt64(10), 19] {
      _ = try await store.commit(Self.change(Self.put(inode, version: 2, in: [2], sectorCount: 5)))
    }
    #expect(try Self.used(store, .directory(2)) == 13)
    // A repeated step changes nothing.
    _ = try await store.commit(Self.change(.count(after: 0, through: 14, isLast: false)))
    _ = try await store.commit(Self.change(.count(after: 14, through: 19, isLast: true)))
    #expect(try Self.used(store, .directory(2)) == 26)
    #expect(!store.hasUncountedQuotas)
    await #expect(throws: StoreError.self) { try await store.commit(Self.change(Self.put(20, in: [2]))) }
  }

  @Test("A directory with very many files cannot be moved into a limit")
  func largeMove() async throws {
    let bench = try Bench()
    let store = bench.store
    defer { store.stopWithoutCheckpoint() }
    _ = try await store.commit(
      Self.change(
        Self.put(2, in: [], isDirectory: true), Self.put(3, in: [2], isDirectory: true),
        Self.put(4, in: [2], isDirectory: true)))
    let countMax = QuotaAccounting<LiveState>.movedInodesMax
    for first in stride(from: 10, through: 10 + countMax, by: 500) {
      var change = Change(term: 1)
      change.records = (first..<min(first + 500, 11 + countMax)).map { Self.put(UInt64($0), in: [4]) }
      _ = try await store.commit(change)
    }
    try await Self.limit(store, [Quota(.directory(3), path: [], limit: 1 << 40)])
    let move = Self.change(Self.put(4, version: 2, in: [3], isDirectory: true))
    await #expect(throws: StoreError.quotaMoveTooLarge(inodesMax: countMax)) { try await store.commit(move) }
    _ = try await store.commit(Self.change(.remove(inode: 10)))
    _ = try await store.commit(move)
    #expect(try Self.used(store, .directory(3)) == UInt64(countMax) + 1)
  }

  // MARK: Any changes

  private struct Inode {
    var version: UInt64 = 1
    var parents: [UInt64]
    var isDirectory: Bool
    var sectorCount: UInt64 = 0
    var owner = "/ann"
  }

  /// The directories above an inode.
  private static func ancestors(_ inode: UInt64, _ tree: [UInt64: Inode]) -> Set<UInt64> {
    var found: Set<UInt64> = []
    for parent in tree[inode]?.parents ?? [] { found.formUnion(self.ancestors(parent, tree).union([parent])) }
    return found
  }

  private static func expectExactCounts(_ store: SectorStore, _ tree: [UInt64: Inode], _ seed: UInt64) throws {
    for quota in try store.quotas() {
      let expected = tree.reduce(UInt64(0)) { sum, item -> UInt64 in
        let isCovered =
          switch quota.scope {
          case .store: true
          case .directory(let directory): self.ancestors(item.key, tree).contains(directory)
          case .owner(let owner): Array(item.value.owner.utf8) == owner
          }
        return sum + (isCovered ? max(item.value.isDirectory ? 1 : item.value.sectorCount, 1) : 0)
      }
      #expect(quota.used / self.sector == expected, "seed \(seed), \(quota.scope)")
    }
  }

  @Test("The counts are exact after any changes, also after crashes", arguments: UInt64(1)...12)
  func anyChanges(seed: UInt64) async throws {
    var random = SeededRandom(seed: seed)
    let bench = try Bench(seed: seed)
    var store = bench.store
    defer { store.stopWithoutCheckpoint() }
    var tree: [UInt64: Inode] = [Self.top: Inode(parents: [], isDirectory: true)]
    _ = try await store.commit(Self.change(Self.put(Self.top, in: [], isDirectory: true)))
    for inode in UInt64(3)...6 {
      tree[inode] = Inode(parents: [inode == 6 ? 5 : Self.top], isDirectory: true)
      _ = try await store.commit(Self.change(Self.put(inode, in: tree[inode]?.parents ?? [], isDirectory: true)))
    }
    try await Self.limit(
      store,
      [
        Quota(.store, path: [], limit: 1 << 40),
        Quota(.owner(Array("/bob".utf8)), path: Array("/bob".utf8), limit: 1 << 40),
      ] + [3, 5, 6].map { Quota(.directory($0), path: [], limit: 1 << 40) })
    var nextInode: UInt64 = 10
    for step in 0..<150 {
      let directories = tree.filter(\.value.isDirectory).keys.sorted()
      let files = tree.filter { !$0.value.isDirectory }.keys.sorted()
      let parent = directories.randomElement(using: &random) ?? Self.top
      var (inode, new): (UInt64, Inode?) = (nextInode, Inode(parents: [parent], isDirectory: false))
      let kind = Int.random(in: 0..<8, using: &random)
      if kind < 3 {
        new?.sectorCount = UInt64.random(in: 0..<9, using: &random)
        new?.isDirectory = kind == 0
        nextInode += 1
      } else if kind == 3, let moved = directories.filter({ $0 > 6 }).randomElement(using: &random) {
        guard moved != parent, !Self.ancestors(parent, tree).contains(moved) else { continue }
        (inode, new) = (moved, tree[moved])
        new?.parents = [parent]
      } else {
        guard let file = files.randomElement(using: &random) else { continue }
        (inode, new) = (file, tree[file])
        switch kind {
        case 4: new?.sectorCount = UInt64.random(in: 0..<9, using: &random)
        case 5: new?.owner = ["/ann", "/bob"].randomElement(using: &random) ?? ""
        case 6:
          let former = new?.parents ?? []
          new?.parents = Set([parent] + former.prefix(1)).sorted()
        default: new = nil
        }
      }
      if let changed = new {
        let version = (tree[inode]?.version ?? 0) + 1
        new?.version = version
        _ = try await store.commit(
          Self.change(
            Self.put(
              inode, version: version, in: changed.parents, isDirectory: changed.isDirectory,
              sectorCount: changed.sectorCount, owner: changed.owner)))
      } else {
        _ = try await store.commit(Self.change(.remove(inode: inode)))
      }
      tree[inode] = new
      if step % 40 == 20 { try await store.checkpoint() }
      if step % 50 == 49 {
        store.stopWithoutCheckpoint()
        store = try SectorStore.open(at: Bench.directory, files: bench.disk, index: bench.index)
      }
      try Self.expectExactCounts(store, tree, seed)
    }
    // A new count gives the same.
    for quota in try store.quotas() {
      _ = try await store.commit(Self.change(.remove(quota.scope)))
      try await Self.limit(store, [Quota(quota.scope, path: quota.path, limit: quota.limit)])
    }
    try Self.expectExactCounts(store, tree, seed)
  }
}
