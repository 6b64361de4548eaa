// SPDX-License-Identifier: Apache-2.0

import Raft
import Replication
import SectorStore
import StoreSimulation
import Synchronization
import TestSupport
import Testing

@Suite("A group of one member", .timeLimit(.minutes(15)))
struct OneReplicaTests {
  private func makeMember(_ settings: TestMember.Settings = .init()) throws -> (TestMember, TestNetwork) {
    let network = TestNetwork(seed: 1)
    return (try TestMember(1, seed: 1, network: network, settings: settings), network)
  }

  private func commit(_ change: Change, _ member: TestMember) async throws -> StoreLogIndex {
    let driver = try member.alive().driver
    let pending = try driver.propose(change)
    driver.flush()
    return try await pending.waitUntilApplied()
  }

  @Test("A single member leads, and answers a change when it is durable and applied")
  func leads() async throws {
    let (member, _) = try self.makeMember()
    defer { member.kill() }
    try await member.bootstrap(facts: [.init(key: "made", value: [1])])
    try await eventually("it leads") { member.isLeading }
    let life = try member.alive()
    let (store, driver) = (life.store, life.driver)
    #expect(try store.fact("made") == [1])
    let index = try await self.commit(put(5, 1, [7], blocks: [0: 9]), member)
    #expect(driver.appliedIndex >= index.rawValue)
    #expect(try store.record(5)?.bytes == [7])
    try await driver.catchUpForRead()
    await #expect(throws: StoreError.conditionFailed(inode: 5, current: 1)) {
      try await self.commit(put(5, 2, expecting: nil), member)
    }
  }

  @Test("Entries after the highest possible index are refused")
  func impossibleIndex() async throws {
    let violations = Mutex<[Violation]>([])
    var settings = TestMember.Settings()
    settings.violated = { _, violation in violations.withLock { $0.append(violation) } }
    let (member, _) = try self.makeMember(settings)
    defer { member.kill() }
    try await member.bootstrap()
    try await eventually("it leads") { member.isLeading }
    let driver = try member.alive().driver
    let (term, change) = (driver.hardState.term, put(5, 1))
    let message = Message(
      incarnation: GroupIncarnation(1), term: term,
      body: .append(
        after: LogPosition(index: Raft.LogIndex(.max), term: term),
        entries: [EntryHeader(term: term, kind: .command, byteCount: change.byteCount)], commit: .zero))
    driver.receive(message, payloads: [.change(change)], from: MemberID(2))
    #expect(violations.withLock { $0 } == [Violation(kind: .indexBeyondLimit, member: MemberID(2))])
    _ = try await self.commit(change, member)
  }

  @Test("Acknowledged changes survive a crash, and the next term is later", arguments: [false, true])
  func crash(losesPower: Bool) async throws {
    let (member, _) = try self.makeMember()
    defer { member.kill() }
    try await member.bootstrap(facts: [.init(key: "made", value: [1])])
    try await eventually("it leads") { member.isLeading }
    var term: UInt64 = 0
    for life in UInt64(1)...4 {
      for number in UInt64(1)...20 {
        _ = try await self.commit(put(life * 100 + number, 1, [UInt8(life)], blocks: [3: UInt8(number)]), member)
      }
      let before = try #require(try member.alive().driver.readyLeadingTerm)
      #expect(before > term)
      term = before
      member.kill(losesPower: losesPower)
      try member.start()
      try await eventually("it leads again") { member.isLeading }
    }
    let store = try member.alive().store
    #expect(try store.fact("made") == [1])
    for life in UInt64(1)...4 {
      for number in UInt64(1)...20 {
        #expect(try store.record(life * 100 + number)?.bytes == [UInt8(life)])
        let blocks = try store.readBlocksSynchronously(
          inode: life * 100 + number, level: 0, indexes: 3..<4, version: nil)
        #expect(blocks[3]?.first == UInt8(number))
      }
    }
    let membership = try store.membership().flatMap { Membership(bytes: $0.bytes) }
    #expect(membership == Membership(voters: [member.id]))
  }

  @Test("A member knows its group after a restart, even after an early crash", arguments: 1...12)
  func membershipSurvives(operations: Int) async throws {
    let (member, _) = try self.makeMember()
    defer { member.kill() }
    // Once the member has taken part in anything, its store must never look like that of a new group again.
    try await member.bootstrap()
    member.disk.losePower(afterOperations: operations)
    _ = try? member.alive().driver.propose(put(1, 1))
    try? member.alive().driver.flush()
    try await eventually("the power is gone, or nothing more happens") { member.disk.isOff || member.isLeading }
    member.kill(losesPower: true)
    try member.start()
    try await eventually("it leads") { member.isLeading }
  }

  @Test("A member continues when a full disk has space again")
  func fullDisk() async throws {
    let (member, _) = try self.makeMember()
    defer { member.kill() }
    try await member.bootstrap()
    try await eventually("it leads") { member.isLeading }
    _ = try await self.commit(put(1, 1), member)
    let driver = try member.alive().driver
    member.disk.limitCapacity(member.disk.usedBytes)
    // A change with blocks is refused before it reaches the log.
    var sectors: [UInt64: UInt8] = [:]
    for index in UInt64(0)..<200 { sectors[index] = 1 }
    await #expect(throws: StoreError.noSpace) { try await self.commit(put(2, 1, blocks: sectors), member) }
    // Changes without blocks continue until the log is full, too.
    var pending: [PendingChange] = []
    var number: UInt64 = 100
    try await eventually("the disk is full") {
      guard driver.status.isWritable else { return true }
      number += 1
      let change = put(number, 1, [UInt8](repeating: 1, count: 20_000))
      if let change = try? driver.propose(change) { pending.append(change) }
      driver.flush()
      return false
    }
    #expect(throws: StoreError.noSpace) { try driver.propose(put(3, 1)) }
    // Reads still work.
    try await driver.catchUpForRead()
    member.disk.limitCapacity(1 << 30)
    for change in pending { _ = try await change.waitUntilApplied() }
    try await eventually("it takes changes again") { driver.status.isWritable }
    _ = try await self.commit(put(3, 1), member)
    _ = try await self.commit(put(2, 1, blocks: sectors), member)
  }

  @Test("A member continues after an overwrite has found no space", arguments: [SimulatedDisk.Target.data, .log])
  func fullCopyOnWriteDisk(_ target: SimulatedDisk.Target) async throws {
    let (member, _) = try self.makeMember()
    defer { member.kill() }
    try await member.bootstrap()
    try await eventually("it leads") { member.isLeading }
    _ = try await self.commit(put(1, 1, blocks: [0: 1]), member)
    let life = try member.alive()
    member.disk.refuseWrites(target)
    _ = try life.driver.propose(put(2, 1, blocks: [0: 2]))
    life.driver.flush()
    try await eventually("it cannot write") { !life.driver.status.isWritable }
    member.disk.refuseWrites(nil)
    try await eventually("the change is applied") { try life.store.record(2) != nil }
    try await eventually("it takes changes again") { life.driver.status.isWritable }
  }

  @Test("Files can be removed on a full disk, using a reserve that only removals and starts may use")
  func removalOnFullDisk() async throws {
    let (member, _) = try self.makeMember(.init(store: { $0.diskReserveBytes = 4 << 20 }))
    defer { member.kill() }
    try await member.bootstrap()
    try await eventually("it leads") { member.isLeading }
    #expect(try member.alive().store.diskSpaceStatus.reserveBytes == 4 << 20)
    var files: [UInt64] = []
    func add(_ count: Int) async throws {
      let sectors = Dictionary(uniqueKeysWithValues: (0..<UInt64(count)).map { ($0, UInt8(7)) })
      _ = try await self.commit(put(UInt64(files.count + 2), 1, blocks: sectors), member)
      files.append(UInt64(files.count + 2))
    }
    for _ in 0..<20 { try await add(16) }
    member.disk.limitCapacity(member.disk.usedBytes)
    // Free space within the store's files is used first.
    var refusal: StoreError?
    while refusal == nil, files.count < 5_000 { do { try await add(1) } catch { refusal = error as? StoreError } }
    #expect(refusal == .noSpace)
    #expect(try member.alive().store.diskSpaceStatus.reserveBytes >= 2 << 20)

    var version: UInt64 = 0
    func remove(_ file: UInt64) async throws {
      version += 1
      // Removing a file also rewrites its directory.
      var change = put(1, version, blocks: [0: UInt8(truncatingIfNeeded: version), 1: 1])
      change.records.append(.remove(inode: file))
      change.callerData = Change.nonGrowingMark
      _ = try await self.commit(change, member)
    }
    for file in files[..<(files.count / 2)] { try await remove(file) }
    for losesPower in [false, true] {
      member.kill(losesPower: losesPower)
      try member.start()
      try await eventually("it leads again") { member.isLeading }
      try await member.alive().driver.catchUpForRead()
      #expect(try member.alive().store.record(files[0]) == nil)
      #expect(try member.alive().store.record(files[files.count - 1])?.version == 1)
      try await remove(files[files.count / 2 + (losesPower ? 1 : 0)])
    }
    for file in files[(files.count / 2 + 2)...] { try await remove(file) }

    // The removed files make room for new ones, although the disk has not grown.
    let store = try member.alive().store
    try await eventually("there is room again") {
      store.requestReserveRefill()
      return !store.diskSpaceStatus.refusesGrowingChanges
    }
    // New files are refused until a checkpoint has freed the space.
    while (try? await add(16)) == nil { await pause() }
    member.disk.limitCapacity(1 << 30)
    try await eventually("the reserve is whole again") {
      store.requestReserveRefill()
      return store.diskSpaceStatus.reserveBytes == 4 << 20
    }
  }
  @Test("Removed files refill the reserve when other programs have filled the disk, also after a restart")
  func reserveFromRemovedFiles() async throws {
    let (member, _) = try self.makeMember(.init(store: { $0.diskReserveBytes = 4 << 20 }))
    defer { member.kill() }
    try await member.bootstrap()
    try await eventually("it leads") { member.isLeading }
    func add(_ file: UInt64, _ count: Int) async throws {
      let sectors = Dictionary(uniqueKeysWithValues: (0..<UInt64(count)).map { ($0, UInt8(file)) })
      _ = try await self.commit(put(file, 1, blocks: sectors), member)
    }
    for file in UInt64(1)...24 { try await add(file, 64) }

    // Other programs have taken all free space, including the reserve.
    member.kill()
    for name in member.disk.names(TestMember.directory) where name.hasPrefix("reserve-") {
      try member.disk.remove(TestMember.directory + "/" + name)
    }
    try member.disk.syncDirectory(TestMember.directory)
    member.disk.limitCapacity(member.disk.usedBytes)
    try member.start()
    try await eventually("it leads again") { member.isLeading }
    #expect(try member.alive().store.diskSpaceStatus.refusesGrowingChanges)
    await #expect(throws: StoreError.noSpace) { try await add(30, 16) }

    for file in UInt64(1)...20 {
      var change = Change()
      change.records = [.remove(inode: file)]
      _ = try await self.commit(change, member)
    }
    var next: UInt64 = 30
    for losesPower in [false, true] {
      let store = try member.alive().store
      try await eventually("the reserve is there again") {
        store.requestReserveRefill()
        return store.diskSpaceStatus.reserveBytes >= 3 << 20 && !store.diskSpaceStatus.refusesGrowingChanges
      }
      try await add(next, 16)
      next += 1
      member.kill(losesPower: losesPower)
      try member.start()
      try await eventually("it leads again") { member.isLeading }
    }
    // On a larger disk, free slots get their space back.
    member.disk.limitCapacity(1 << 30)
    for file in next..<next + 20 { try await add(file, 64) }
    let store = try member.alive().store
    for file in [21, 24, 30, 31, next, next + 19] {
      #expect(try store.readBlocksSynchronously(inode: file, level: 0, indexes: 0..<1)[0]?.first == UInt8(file))
    }
  }
}
