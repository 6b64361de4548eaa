// SPDX-License-Identifier: Apache-2.0

import SectorStore
import StoreSimulation
import TestSupport
import Testing

/// A store, and the directory in which it receives differences. Both are on a simulated disk, or on real files.
private final class Peer {
  let disk: SimulatedDisk
  let root: String
  let files: any FileLayer
  private(set) var store: SectorStore
  private let scratch: Scratch?
  private let indexes: (old: SimulatedIndex, new: SimulatedIndex)?

  init(seed: UInt64 = 1, isReal: Bool = false, sectorSize: Int = 4_096) throws {
    var configuration = PowerLossRun.configuration()
    configuration.sectorSize = sectorSize
    configuration.batchBytesMax = 64 << 10
    configuration.removedBlockGroupsPerStepMax = 1
    self.disk = SimulatedDisk(seed: seed)
    self.scratch = isReal ? try Scratch() : nil
    self.root = self.scratch?.path ?? ""
    self.files = isReal ? HostFiles() : self.disk
    self.indexes = isReal ? nil : (SimulatedIndex(disk: self.disk), SimulatedIndex(disk: self.disk))
    try SectorStore.create(at: self.root + "/old", configuration, files: self.files)
    self.store = try SectorStore.open(
      at: self.root + "/old", configuration, files: self.files, index: self.indexes?.old)
  }

  deinit { self.store.stopWithoutCheckpoint() }

  var hasNewStore: Bool { SectorStore.exists(at: self.root + "/new", files: self.files) }

  /// Loses power, and opens the new store if it exists.
  func restart() throws {
    self.store.stopWithoutCheckpoint()
    self.disk.restart()
    self.store = try SectorStore.open(
      at: self.root + (self.hasNewStore ? "/new" : "/old"), self.store.configuration, files: self.files,
      index: self.hasNewStore ? self.indexes?.new : self.indexes?.old)
  }

  /// The content id is the first byte of the records that `write` makes.
  func begin(
    _ snapshot: StoreSnapshot, usesBase: Bool = true, incarnation: UInt8 = 0
  ) async throws -> StoreFromDifferencesBuilder {
    try StoreFromDifferencesBuilder.beginOrResume(
      at: self.root + "/new", self.store.configuration, index: snapshot.index, term: snapshot.term,
      incarnation: [incarnation], base: usesBase ? await DifferenceBase(self.store) : nil,
      contentID: { $0.bytes.count == 200 ? [$0.bytes[0]] : [] }, files: self.files, storeIndex: self.indexes?.new)
  }

  /// Becomes equal to the sender, and returns the bytes that were exchanged.
  @discardableResult
  func catchUp(with sender: Peer, usesBase: Bool = true) async throws -> Int {
    let snapshot = try await sender.store.snapshot()
    let builder = try await self.begin(snapshot, usesBase: usesBase)
    let byteCount = try builder.exchange(with: snapshot)
    try builder.finish()
    try self.restart()
    #expect(try await self.fingerprint() == sender.fingerprint())
    return byteCount
  }

  /// A checksum of all rows and blocks.
  func fingerprint() async throws -> UInt64 {
    let snapshot = try await self.store.snapshot()
    return try snapshot.items(byteCountMax: .max).items.reduce(snapshot.index.rawValue) {
      Checksum.of($1.encoded(), seed: $0)
    }
  }

  /// Writes the same blocks to each file.
  func write(
    _ inodes: some Sequence<UInt64>, version: UInt64 = 1, content: UInt8 = 0, at first: UInt64 = 0, bytes: [UInt8]
  ) async throws {
    var change = Change(term: 1)
    for inode in inodes {
      change.records.append(.put(StoredRecord(inode: inode, version: version, bytes: pattern(UInt64(content), 200))))
      change.blocks.append(
        BlockRangeWrite(
          inode: inode, level: 0, index: first, bytes: bytes, blockSize: self.store.configuration.sectorSize))
    }
    _ = try await self.store.commit(change)
  }
}

extension StoreFromDifferencesBuilder {
  /// Exchanges messages until the import is complete, or `byteCountMax` is reached. Returns their size.
  @discardableResult
  fileprivate func exchange(
    with snapshot: StoreSnapshot, byteCountMax: Int = .max, lostGroups: Set<BlockGroupKey> = []
  ) throws -> Int {
    var (requests, byteCount) = (try self.nextRequests()[...], 0)
    while byteCount < byteCountMax, let request = requests.popFirst() {
      let answer = try #require(try DifferenceSource(snapshot).answer(request, lostGroups: lostGroups))
      byteCount += request.count + answer.count
      try self.add(answer)
      requests += try self.nextRequests()
    }
    return byteCount
  }
}

@Suite("A store that is built from differences")
struct DifferenceTests {
  @Test("The receiver keeps sending while it counts the rows of a large index")
  func signsOfLife() async throws {
    let (sender, receiver) = (try Peer(), try Peer())
    for inode: UInt64 in 1...250 {
      var change = Change(term: 1)
      change.records = [.put(StoredRecord(inode: inode, version: 1, bytes: [UInt8](repeating: 1, count: 20_000)))]
      _ = try await sender.store.commit(change)
    }
    let snapshot = try await sender.store.snapshot()
    let builder = try await receiver.begin(snapshot, usesBase: false)
    var requests: [[UInt8]] = []
    while let request = try builder.nextRequests().first {
      requests.append(request)
      try builder.add(try #require(try DifferenceSource(snapshot).answer(request)))
    }
    // The first request is a sign of life, too.
    #expect(requests.reversed().prefix { $0 == requests.first }.count == 2)
    try builder.finish()
  }

  @Test("A power loss leaves the old state or the new one, and the import continues", arguments: [true, false])
  func powerLoss(usesBase: Bool) async throws {
    for seed in Seeds.random(usually(8, soak: 100), quick: 2) {
      let (sender, receiver) = (try Peer(), try Peer(seed: seed))
      var (maker, random) = (ChangeMaker(seed: seed), SeededRandom(seed: seed))
      for _ in 0..<random.number(0...15) {
        let change = maker.next()
        for member in [sender, receiver] { _ = try await member.store.commit(change) }
      }
      let old = try await receiver.fingerprint()
      var operationsMax = 40
      while !receiver.hasNewStore {
        for _ in 0..<random.number(0...6) { _ = try await sender.store.commit(maker.next()) }
        let snapshot = try await sender.store.snapshot()
        operationsMax += 10
        receiver.disk.losePower(afterOperations: random.number(10...operationsMax))
        var isFinished = false
        do {
          let builder = try await receiver.begin(snapshot, usesBase: usesBase)
          try builder.exchange(with: snapshot)
          try builder.finish()
          isFinished = true
        } catch {
          try #require(receiver.disk.isOff, "\(error), BLOCKTREE_SEED=\(seed)")
        }
        try receiver.restart()
        let expected = isFinished || receiver.hasNewStore ? try await sender.fingerprint() : old
        try #require(try await receiver.fingerprint() == expected, "BLOCKTREE_SEED=\(seed)")
      }
    }
  }

  @Test("Rows that the sender lacks are removed, while the base goes on changing")
  func olderSender() async throws {
    for seed in Seeds.random(usually(1, soak: 20)) {
      let (sender, receiver) = (try Peer(isReal: true), try Peer(isReal: true))
      var maker = ChangeMaker(seed: seed)
      for number in 0..<40 {
        let change = maker.next()
        for member in number < 15 ? [sender, receiver] : [receiver] { _ = try await member.store.commit(change) }
      }
      let snapshot = try await sender.store.snapshot()
      do {
        let builder = try await receiver.begin(snapshot)
        try builder.exchange(with: snapshot)
        try builder.finish()
      }
      for _ in 0..<4 {
        for _ in 0..<10 { _ = try await receiver.store.commit(maker.next()) }
        try await receiver.store.checkpoint()
      }
      #expect(maker.model.differences(receiver.store, inodes: 1...12) == [], "BLOCKTREE_SEED=\(seed)")
      try receiver.restart()
      #expect(try await receiver.fingerprint() == sender.fingerprint(), "BLOCKTREE_SEED=\(seed)")
    }
  }

  @Test("Scattered changes cost little more than their blocks, also with more rows than fit into an answer")
  func scatteredChanges() async throws {
    let (sender, receiver) = (try Peer(isReal: true), try Peer(isReal: true))
    for member in [sender, receiver] {
      for first in stride(from: UInt64(1), to: 9_000, by: 90) {
        var change = Change(term: 1)
        change.records = (first..<first + 90).map { .put(StoredRecord(inode: $0, version: 1, bytes: pattern(0, 200))) }
        _ = try member.store.enqueue(change)
      }
      try await member.write([7], version: 2, bytes: pattern(1, 2 << 20))
    }
    try await sender.write([7, 3_000, 6_000, 9_000], version: 3, at: 100, bytes: pattern(2, 4_096))
    #expect(try await receiver.catchUp(with: sender) < 64 << 10)
    try await Peer(isReal: true).catchUp(with: sender, usesBase: false)
  }

  @Test("An interrupted import continues with a newer snapshot", arguments: [true, false])
  func resumption(usesBase: Bool) async throws {
    let (sender, receiver) = (
      try Peer(isReal: true, sectorSize: 32 << 10), try Peer(isReal: true, sectorSize: 32 << 10)
    )
    try await sender.write(1...3, bytes: pattern(1, 2 << 20))
    let snapshot = try await sender.store.snapshot()
    try await receiver.begin(snapshot, usesBase: usesBase, incarnation: 1).exchange(with: snapshot)
    // The progress of another incarnation does not count.
    #expect(
      try await receiver.begin(snapshot, usesBase: usesBase).exchange(with: snapshot, byteCountMax: 4 << 20) > 4 << 20)
    try receiver.restart()
    // The base can overwrite the slots of an interrupted import.
    if usesBase { try Rot.flip(receiver.root + "/old/data/sectors-000001", at: 0) }
    try await sender.write([1], version: 2, at: 40, bytes: pattern(2, 32 << 10))
    #expect(try await receiver.catchUp(with: sender, usesBase: usesBase) < 2 << 20 + 70 << 10)
  }

  @Test("Blocks with equal checksums are told apart", arguments: [true, false])
  func checksumCollision(isInodeReused: Bool) async throws {
    let blocks = [39_604, 79_569].map { pattern($0, 4_096) }
    try #require(Set(blocks.map { UInt32(truncatingIfNeeded: Checksum.of($0)) }).count == 1)
    let (sender, receiver) = (try Peer(), try Peer())
    try await receiver.write([1], bytes: blocks[0])
    try await sender.write([1], version: isInodeReused ? 1 : 2, content: isInodeReused ? 1 : 0, bytes: blocks[1])
    try await receiver.catchUp(with: sender)
  }

  @Test("Damaged blocks and rows of the base are fetched")
  func damagedBase() async throws {
    let (sender, receiver) = (try Peer(isReal: true), try Peer(isReal: true))
    for member in [sender, receiver] {
      try await member.write([1], bytes: pattern(1, 128 << 10))
      try await member.write([2], content: 77, bytes: pattern(2, 4_096))
    }
    try await receiver.store.close()
    let index = receiver.root + "/old/index.sqlite"
    for offset in try Rot.find(pattern(77, 200), in: index) { try Rot.flip(index, at: offset) }
    try Rot.flip(receiver.root + "/old/data/sectors-000000", at: 5_000)
    try receiver.restart()
    #expect(try await ScrubPass(receiver.store).damaged.count == 2)
    #expect(try await receiver.catchUp(with: sender) < 3 * 4_096)
  }

  @Test("A block that the sender has lost is kept if the receiver has it, and is damaged otherwise")
  func lostBlocks() async throws {
    let (sender, receiver) = (try Peer(), try Peer())
    for member in [sender, receiver] { try await member.write([1], bytes: pattern(1, 4_096)) }
    try await sender.write([1], version: 2, at: 1, bytes: pattern(2, 8_192))
    let snapshot = try await sender.store.snapshot()
    for offset in [0, 4_096] { sender.disk.flip("/old/data/sectors-000000", at: offset) }
    let builder = try await receiver.begin(snapshot)
    try builder.exchange(with: snapshot, lostGroups: [BlockGroupKey(inode: 1, level: 0, group: 0)])
    try builder.finish()
    try receiver.restart()
    #expect(try await ScrubPass(receiver.store).damaged == [.block(inode: 1, level: 0, index: 1)])
  }

  @Test("A full disk is reported with the missing space, and a tenth more than the difference is enough")
  func fullDisk() async throws {
    let (sender, receiver) = (try Peer(isReal: true), try Peer())
    for member in [sender, receiver] { try await member.write([1], bytes: pattern(1, 2 << 20)) }
    try await sender.write([2], bytes: pattern(2, 4 << 20))
    let (snapshot, used) = (try await sender.store.snapshot(), receiver.disk.usedBytes)
    receiver.disk.limitCapacity(used + 3 << 19)
    let builder = try await receiver.begin(snapshot)
    #expect(throws: SnapshotImportError.store(.noSpace)) { try builder.exchange(with: snapshot) }
    #expect(builder.progress.missingByteCount >> 18 == 12)
    receiver.disk.limitCapacity(used + (4 << 20) * 11 / 10)
    #expect(try await receiver.catchUp(with: sender) >> 18 == 12)
  }

  @Test("Changed messages with a right checksum end the exchange cleanly, and leave the base intact")
  func changedMessages() async throws {
    let (sender, receiver) = (try Peer(), try Peer())
    for member in [sender, receiver] { try await member.write(1...2, bytes: pattern(1, 8_192)) }
    let old = try await receiver.fingerprint()
    for (round, seed) in Seeds.random(usually(60, soak: 1_000)).enumerated() {
      var random = SeededRandom(seed: seed)
      try await sender.write([2], version: UInt64(round + 2), bytes: pattern(seed, 4_096))
      let snapshot = try await sender.store.snapshot()
      func changed(_ message: [UInt8]) -> [UInt8] {
        guard message.count > 8, random.chance(20) else { return message }
        var body = Array(message.dropLast(8))
        let offset = random.number(0...min(body.count - 1, 60))
        if random.chance(25) { body.removeSubrange(offset...) } else { body[offset] = UInt8(random.number(0...255)) }
        return body + pattern(Checksum.of(body, seed: snapshot.index.rawValue), 8)
      }
      let builder = try await receiver.begin(snapshot)
      defer { builder.releaseDirectory() }
      while let request = try? builder.nextRequests().first,
        let answer = try DifferenceSource(snapshot).answer(changed(request))
      {
        try? builder.add(changed(answer))
      }
    }
    #expect(try await receiver.fingerprint() == old)
    try await receiver.catchUp(with: sender)
  }
}
