// SPDX-License-Identifier: Apache-2.0

import SectorStore
import StoreSimulation
import Synchronization
import Testing

/// Records the store's callbacks to the owner of its log.
final class Owner: LogOwner {
  struct Heard: Sendable {
    var persisted: UInt64 = 0
    var applied: [AppliedEntry] = []
    var compacted = LogIndex.zero
    var isOutOfSpace = false
    var failure: StoreError?
  }

  let heard = Mutex(Heard())
  /// Runs on the writing thread when a write is durable, before the store does anything else.
  let whenPersisted = Mutex<(@Sendable () -> Void)?>(nil)

  func persisted(through id: UInt64) {
    self.whenPersisted.withLock { $0 }?()
    self.heard.withLock { $0.persisted = id }
  }
  func applied(_ entries: [AppliedEntry]) { self.heard.withLock { $0.applied += entries } }
  func compacted(through index: LogIndex) { self.heard.withLock { $0.compacted = index } }
  func ranOutOfSpace() { self.heard.withLock { $0.isOutOfSpace = true } }
  func foundSpace() { self.heard.withLock { $0.isOutOfSpace = false } }
  func stopped(_ error: StoreError) { self.heard.withLock { $0.failure = error } }

  func wait(_ isTrue: (Heard) -> Bool) async throws {
    for _ in 0..<20_000 {
      if self.heard.withLock({ isTrue($0) }) { return }
      try await Task.sleep(for: .milliseconds(1))
    }
    Issue.record("It never happened.")
  }
}

/// A group member's store, where the test plays the part of consensus.
struct Member {
  let disk: SimulatedDisk
  let index: SimulatedIndex
  var store: SectorStore
  var owner = Owner()
  var configuration: StoreConfiguration

  init(_ change: (inout StoreConfiguration) -> Void = { _ in }) throws {
    var configuration = PowerLossRun.configuration()
    configuration.logSegmentBytes = 64 << 10
    configuration.retainedEntriesMin = 0
    change(&configuration)
    self.configuration = configuration
    self.disk = SimulatedDisk(seed: 9)
    self.index = SimulatedIndex(disk: self.disk)
    try SectorStore.create(at: "/store", configuration, files: self.disk)
    self.store = try Self.open(self.disk, self.index, configuration, self.owner)
  }

  private static func open(
    _ disk: SimulatedDisk, _ index: SimulatedIndex, _ configuration: StoreConfiguration, _ owner: Owner
  ) throws -> SectorStore {
    let store = try SectorStore.open(
      at: "/store", configuration, files: disk, appliesLog: false, index: index)
    store.setOwner(owner)
    store.setRetainsEntries(true)
    return store
  }

  /// Restarts after a loss of power.
  mutating func restart() throws {
    self.disk.losePowerNow()
    self.store.stopWithoutCheckpoint()
    self.disk.restart()
    self.owner = Owner()
    self.store = try Self.open(self.disk, self.index, self.configuration, self.owner)
  }

  func write(
    _ id: UInt64, hardState: LogTermAndVote? = nil, truncation: UInt64? = nil, first: UInt64,
    _ entries: [(term: UInt64, payload: LogPayload)]
  ) async throws {
    try self.store.write(
      LogWrite(
        id: id, hardState: hardState, truncation: truncation.map { LogIndex($0) }, firstIndex: LogIndex(first),
        entries: entries.map { .init(term: $0.term, payload: $0.payload) }))
    try await self.owner.wait { $0.persisted >= id }
  }

  func apply(_ index: UInt64) async throws {
    self.store.apply(through: LogIndex(index))
    try await self.owner.wait { ($0.applied.last?.index ?? .zero) >= LogIndex(index) }
  }
}

@Suite("The log of a group's member")
struct GroupLogTests {
  private func put(_ inode: UInt64, _ version: UInt64, _ sectors: [UInt64: UInt8] = [:]) -> LogPayload {
    .change(Bench.put(inode, version, sectors))
  }

  @Test("An entry is durable before it is applied, and invisible to reads until then")
  func order() async throws {
    let member = try Member()
    defer { member.store.stopWithoutCheckpoint() }
    try await member.write(1, first: 1, [(1, .noop), (1, self.put(1, 1, [0: 7])), (1, self.put(2, 1))])
    #expect(try member.store.record(1) == nil)
    try await member.apply(2)
    #expect(try member.store.record(1)?.version == 1)
    #expect(try member.store.record(2) == nil)
    #expect(member.store.appliedIndex == LogIndex(2))
  }

  @Test("A loss of power keeps entries, term and vote, and the entries wait to be applied")
  func restart() async throws {
    var member = try Member()
    defer { member.store.stopWithoutCheckpoint() }
    try await member.write(
      1, hardState: LogTermAndVote(term: 3, vote: 8), first: 1,
      [(3, .noop), (3, self.put(1, 1, [0: 7])), (3, .membership([1, 2, 3]))])
    try await member.apply(1)
    try await member.write(2, hardState: LogTermAndVote(term: 4), first: 4, [])
    try member.restart()
    let log = member.store.recoveredLog
    #expect(log.hardState == LogTermAndVote(term: 4))
    #expect(log.applied == .zero)
    #expect(log.unappliedEntries.map(\.term) == [3, 3, 3])
    #expect(log.unappliedEntries.map(\.kind) == [.noop, .change, .membership([1, 2, 3])])
    #expect(try member.store.record(1) == nil)
    try await member.apply(3)
    #expect(try member.store.record(1)?.version == 1)
    let membership = try member.store.membership()
    #expect(membership?.index == LogIndex(3) && membership?.bytes == [1, 2, 3])
  }

  @Test("Reusing old segments keeps term and vote")
  func recycling() async throws {
    var member = try Member { $0.checkpointThresholdEntries = 20 }
    defer { member.store.stopWithoutCheckpoint() }
    try await member.write(1, hardState: LogTermAndVote(term: 5, vote: 1), first: 1, [(5, .noop)])
    for number in UInt64(1)...200 {
      try await member.write(
        number + 1, first: number + 1, [(5, self.put(number, 1, [0: UInt8(number & 255), 900: 1]))])
      try await member.apply(number + 1)
    }
    try await member.store.checkpoint()
    try await member.owner.wait { $0.compacted > LogIndex(100) }
    try member.restart()
    #expect(member.store.recoveredLog.hardState == LogTermAndVote(term: 5, vote: 1))
    #expect(member.store.recoveredLog.applied > LogIndex(100))
  }

  @Test("Entries of another leader replace conflicting ones, whose space becomes free")
  func truncation() async throws {
    var member = try Member()
    defer { member.store.stopWithoutCheckpoint() }
    try await member.write(1, first: 1, [(1, .noop), (1, self.put(1, 1, [0: 1])), (1, self.put(2, 1, [0: 2, 5: 3]))])
    let usedBefore = member.store.status().sectorSlotsUsed
    try await member.write(
      2, hardState: LogTermAndVote(term: 2), truncation: 2, first: 2, [(2, self.put(1, 1, [0: 9]))])
    #expect(member.store.status().sectorSlotsUsed == usedBefore - 2)
    try member.restart()
    #expect(member.store.recoveredLog.unappliedEntries.map(\.term) == [1, 2])
    try await member.apply(2)
    #expect(try member.store.record(2) == nil)
    let blocks = try member.store.readBlocksSynchronously(inode: 1, level: 0, indexes: 0..<1, version: nil)
    #expect(blocks[0]?.first == 9)
  }

  @Test("An entry that replaces another one is not applied before its blocks can be read")
  func readingAfterTruncation() async throws {
    let member = try Member()
    defer { member.store.stopWithoutCheckpoint() }
    try await member.write(1, first: 1, [(1, self.put(1, 1, [0: 1]))])
    let appliedWhenPersisted = Mutex<LogIndex?>(nil)
    member.owner.whenPersisted.withLock {
      $0 = { [store = member.store] in
        store.apply(through: LogIndex(1))
        appliedWhenPersisted.withLock { $0 = store.appliedIndex }
      }
    }
    try await member.write(2, truncation: 1, first: 1, [(2, self.put(1, 1, [0: 9]))])
    member.owner.whenPersisted.withLock { $0 = nil }
    #expect(appliedWhenPersisted.withLock { $0 } == .zero)
    try await member.apply(1)
    let blocks = try member.store.readBlocksSynchronously(inode: 1, level: 0, indexes: 0..<1, version: nil)
    #expect(blocks[0]?.first == 9)
  }

  @Test("An entry whose conditions fail changes nothing, and its space becomes free")
  func voidEntries() async throws {
    let member = try Member()
    defer { member.store.stopWithoutCheckpoint() }
    var change = Bench.put(1, 2, [0: 5])
    change.conditions = [.init(inode: 1, version: 7)]
    try await member.write(1, first: 1, [(1, self.put(1, 1, [0: 1])), (1, .change(change)), (1, self.put(2, 1))])
    try await member.apply(3)
    let results = member.owner.heard.withLock { $0.applied.map { (try? $0.result.get()) != nil } }
    #expect(results == [true, false, true])
    #expect(try member.store.record(1)?.version == 1)
    // Two checkpoints, because other members may still request the entry with its blocks.
    try await member.store.checkpoint()
    try await member.write(2, first: 4, [(1, .noop)])
    try await member.apply(4)
    try await member.store.checkpoint()
    try await member.write(3, first: 5, [(1, .noop)])
    try await member.apply(5)
    #expect(member.store.status().sectorSlotsUsed == 1)
  }

  @Test("Entries can be read completely until the second checkpoint after them")
  func reading() async throws {
    let member = try Member()
    defer { member.store.stopWithoutCheckpoint() }
    try await member.write(1, first: 1, [(1, .noop), (1, self.put(1, 1, [0: 1, 1: 2])), (1, .noop)])
    try await member.apply(3)
    func read(_ range: ClosedRange<UInt64>) async throws -> [LogIndex: LogPayload] {
      let found = try await member.store.readLogEntries(
        LogIndex(range.lowerBound)...LogIndex(range.upperBound), byteCountMax: 1 << 20)
      return Dictionary(uniqueKeysWithValues: found.map { ($0.index, $0.entry.payload) })
    }
    // The entry's blocks are replaced by newer ones, but still exist.
    try await member.write(2, first: 4, [(1, self.put(1, 2, [0: 8, 1: 9]))])
    try await member.apply(4)
    try await member.store.checkpoint()
    let entries = try await read(1...9)
    #expect(entries.keys.sorted() == (1...4).map { LogIndex($0) })
    guard case .change(let change) = entries[LogIndex(2)] else { throw CancellationError() }
    #expect(change.records == Bench.put(1, 1).records)
    #expect(change.blocks.sorted { $0.firstIndex < $1.firstIndex }.map { $0.bytes.first } == [1, 2])
    try await member.write(3, first: 5, [(1, .noop)])
    try await member.apply(5)
    try await member.store.checkpoint()
    await #expect(throws: StoreError.entriesGone) { try await read(2...3) }
    #expect(try await read(5...5).count == 1)
  }

  @Test("Enough entries are kept for other members, but not all, however small the checkpoints are")
  func retention() async throws {
    for isLimitedByBytes in [false, true] {
      let member = try Member {
        $0.retainedEntriesMin = isLimitedByBytes ? 1_000 : 10
        $0.retainedLogBytesMin = isLimitedByBytes ? 10 * 4_096 : .max
      }
      defer { member.store.stopWithoutCheckpoint() }
      for number in UInt64(1)...30 {
        try await member.write(number, first: number, [(1, self.put(1, number, [0: UInt8(number)]))])
        try await member.apply(number)
        if number % 3 == 0 { try await member.store.checkpoint() }
      }
      // Four checkpoints: the last three have only nine entries, which take less than ten sectors.
      #expect(member.store.entriesRetainedAfter == LogIndex(18))
      let entries = try await member.store.readLogEntries(LogIndex(19)...LogIndex(30), byteCountMax: 1 << 20)
      #expect(entries.count == 12)
    }
  }

  @Test("A write without space keeps its place and continues by itself")
  func fullDisk() async throws {
    let member = try Member { $0.logSegmentBytes = 1 << 20 }
    defer { member.store.stopWithoutCheckpoint() }
    try await member.write(1, first: 1, [(1, self.put(1, 1))])
    member.disk.limitCapacity(1 << 20)
    var sectors: [UInt64: UInt8] = [:]
    for index in UInt64(0)..<1_000 { sectors[index] = 1 }
    let large = LogWrite(
      id: 2, hardState: nil, truncation: nil, firstIndex: LogIndex(2),
      entries: [.init(term: 1, payload: self.put(2, 1, sectors))])
    try member.store.write(large)
    try member.store.write(
      LogWrite(
        id: 3, hardState: nil, truncation: nil, firstIndex: LogIndex(3),
        entries: [.init(term: 1, payload: self.put(3, 1))]))
    try await member.owner.wait { $0.isOutOfSpace }
    #expect(member.owner.heard.withLock { $0.persisted } == 1)
    // Entries that are already in the log can be applied.
    try await member.apply(1)
    member.disk.limitCapacity(1 << 30)
    member.store.retryWrites()
    try await member.owner.wait { $0.persisted == 3 && !$0.isOutOfSpace }
    try await member.apply(3)
    #expect(try member.store.record(3)?.version == 1)
  }

  @Test("A write that found no space is never reported as durable, even together with others")
  func fullDiskBeforeTruncation() async throws {
    var member = try Member()
    defer { member.store.stopWithoutCheckpoint() }
    func write(_ id: UInt64, truncation: UInt64? = nil, _ first: UInt64, _ byte: UInt8) throws {
      var change = Bench.put(first, 1)
      // Large entries, so that few fit into a segment.
      change.callerData = [UInt8](repeating: byte, count: 12_000)
      try member.store.write(
        LogWrite(
          id: id, hardState: LogTermAndVote(term: id), truncation: truncation.map { LogIndex($0) },
          firstIndex: LogIndex(first), entries: [.init(term: id, payload: .change(change))]))
    }
    member.disk.limitCapacity(member.disk.usedBytes)
    var last: UInt64 = 0
    while !member.owner.heard.withLock({ $0.isOutOfSpace }) {
      last += 1
      try write(last, last, 1)
      try await member.owner.wait { $0.persisted == last || $0.isOutOfSpace }
    }
    #expect(member.owner.heard.withLock { $0.persisted } == last - 1)
    // Another leader's entry replaces the waiting one, and both are retried together.
    try write(last + 1, truncation: last, last, 2)
    member.owner.heard.withLock { $0.isOutOfSpace = false }
    member.store.retryWrites()
    try await member.owner.wait { $0.isOutOfSpace }
    #expect(member.owner.heard.withLock { $0.persisted } == last - 1)

    member.disk.limitCapacity(1 << 30)
    member.store.retryWrites()
    try await member.owner.wait { $0.persisted == last + 1 && !$0.isOutOfSpace }
    try member.restart()
    #expect(member.store.recoveredLog.unappliedEntries.map(\.term) == Array(1..<last) + [last + 1])
    #expect(member.store.recoveredLog.hardState == LogTermAndVote(term: last + 1))
  }
}
