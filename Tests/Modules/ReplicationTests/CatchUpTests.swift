// SPDX-License-Identifier: Apache-2.0

import Raft
import Replication
import SectorStore
import StoreSimulation
import TestSupport
import Testing

@Suite("Members that catch up", .timeLimit(.minutes(15)))
struct CatchUpTests {
  /// A change of 64 KiB.
  private func large(_ inode: UInt64) -> Change {
    var change = put(inode, 1)
    change.blocks = [
      BlockRangeWrite(
        inode: inode, level: 0, index: 0, bytes: [UInt8](repeating: UInt8(truncatingIfNeeded: inode), count: 64 << 10),
        blockSize: 4_096)
    ]
    return change
  }

  /// Commits more than a driver keeps in memory, so that only the newest entries are still there.
  private func writeLarge(_ group: ReplicaGroup, _ members: [TestMember], _ inodes: ClosedRange<UInt64>) async throws {
    let leader = try await group.leader(of: members)
    let driver = try leader.alive().driver
    var pending: [PendingChange] = []
    for inode in inodes {
      pending.append(try driver.propose(self.large(inode)))
      driver.flush()
      if pending.count == 16 {
        for change in pending { _ = try await change.waitUntilApplied() }
        pending = []
      }
    }
    for change in pending { _ = try await change.waitUntilApplied() }
  }

  /// Settings with which the log keeps all entries.
  private var withoutCheckpoints: TestMember.Settings {
    var settings = TestMember.Settings()
    settings.store = { $0.checkpointThresholdBytes = 1 << 30 }
    return settings
  }

  @Test("A returning follower gets entries from the leader's disk, in order")
  func fromDisk() async throws {
    let group = try await ReplicaGroup(3, self.withoutCheckpoints)
    defer { group.stop() }
    let leader = try await group.leader()
    let away = try #require(group.others(than: leader).first)
    let others = group.members.filter { $0.id != away.id }
    group.isolate(away)
    try await self.writeLarge(group, others, 1...320)
    // Appends arrive in order, so each one begins at or before the end of the previous ones.
    var end = try away.alive().driver.status.last.index.rawValue
    let sentBefore = group.network.appends(to: away.id).count
    group.network.heal()
    // New entries come from memory meanwhile.
    for inode in UInt64(1_000)...1_030 { try await group.commit(put(inode, 1), of: others) }
    try await group.expectEqual()
    #expect(try leader.alive().driver.takeSnapshotRequests().isEmpty)
    let sent = group.network.appends(to: away.id).dropFirst(sentBefore)
    #expect(!sent.isEmpty)
    // On a busy machine another leader may be elected, which starts at the end of its own log.
    var term = sent.first?.term
    for append in sent {
      if append.term == term { #expect(append.after.rawValue <= end) }
      term = append.term
      end = max(end, append.after.rawValue + UInt64(append.count))
    }
  }

  @Test("A leader that has caught up itself keeps to the size limit of messages")
  func afterRestart() async throws {
    let group = try await ReplicaGroup(3, self.withoutCheckpoints)
    defer { group.stop() }
    let leader = try await group.leader()
    let away = try #require(group.others(than: leader).first)
    let others = group.members.filter { $0.id != away.id }
    away.kill()
    try await self.writeLarge(group, others, 1...60)
    for member in others { member.kill() }
    for member in others { try member.start() }
    try await group.commit(put(1_000, 1), of: others)
    try away.start()
    try await group.expectEqual()
    // The entries that the log had at the start count with their blocks.
    #expect(group.network.largestAppend <= 1 << 20)
  }

  @Test("After orderly restarts, a follower gets entries whose blocks were replaced, and no snapshot")
  func orderlyRestarts() async throws {
    var settings = TestMember.Settings()
    settings.store = { $0.retainedEntriesMin = 100 }
    let group = try await ReplicaGroup(3, settings)
    defer { group.stop() }
    let away = try #require(group.others(than: try await group.leader()).first)
    let others = group.others(than: away)
    try await away.stopInOrder()
    for version in UInt64(1)...6 {
      // Too large for the log, so only the slots have these bytes.
      var change = put(1, version)
      let bytes = [UInt8](repeating: UInt8(version), count: 128 << 10)
      change.blocks = [BlockRangeWrite(inode: 1, level: 0, index: 0, bytes: bytes, blockSize: 4_096)]
      try await group.commit(change, of: others)
      guard version % 2 == 0 else { continue }
      for member in others { try await member.stopInOrder() }
      for member in others { try member.start() }
    }
    let last = try await group.commit(put(2, 1), of: others)
    try away.start()
    var snapshotCount = 0
    try await eventually("the follower has caught up") {
      snapshotCount += try await group.serveSnapshots()
      return try away.alive().store.appliedIndex >= last
    }
    #expect(snapshotCount == 0)
    try await group.expectEqual()
  }

  @Test("A follower that needs dropped entries requests a snapshot, then continues after it")
  func snapshot() async throws {
    let group = try await ReplicaGroup(3)
    defer { group.stop() }
    let leader = try await group.leader()
    let away = try #require(group.others(than: leader).first)
    let others = group.members.filter { $0.id != away.id }
    try await group.commit(put(1, 1, blocks: [0: 1]))
    group.isolate(away)
    for number in UInt64(2)...20 {
      try await group.commit(put(number, 1, blocks: [number: 1]), of: others)
      if number % 8 == 0 { for member in others { try await member.alive().store.checkpoint() } }
    }
    let end = try leader.alive().store.entriesRetainedAfter
    #expect(end > StoreLogIndex(1))
    group.network.heal()
    try await eventually("somebody asks for a snapshot") {
      try group.members.contains { try $0.alive().driver.status.members.contains { $0.replication == .snapshot } }
    }
    #expect(try await group.serveSnapshots() == 1)
    try await group.commit(put(30, 1))
    try await group.expectEqual()
    // The member has the log after the snapshot like all others, and restarts with it.
    away.kill(losesPower: true)
    try away.start()
    try await group.commit(put(31, 1))
    try await group.expectEqual()
  }

  @Test("A follower requests a snapshot again if the first one did not arrive")
  func snapshotFails() async throws {
    let group = try await ReplicaGroup(3)
    defer { group.stop() }
    let leader = try await group.leader()
    let away = try #require(group.others(than: leader).first)
    let others = group.members.filter { $0.id != away.id }
    group.isolate(away)
    for number in UInt64(2)...20 {
      try await group.commit(put(number, 1), of: others)
      if number % 8 == 0 { for member in others { try await member.alive().store.checkpoint() } }
    }
    group.network.heal()
    for _ in 0..<3 {
      try await eventually("a snapshot is asked for") {
        try group.members.contains { member in
          let driver = try member.alive().driver
          let requests = driver.takeSnapshotRequests()
          guard requests[away.id] != nil else { return false }
          driver.snapshotTransferEnded(for: away.id, through: nil)
          return true
        }
      }
    }
    try await eventually("a snapshot is under way") {
      try group.members.contains { try $0.alive().driver.status.members.contains { $0.replication == .snapshot } }
    }
    #expect(try await group.serveSnapshots() == 1)
    try await group.expectEqual()
  }
}
