// SPDX-License-Identifier: Apache-2.0

import Raft
import Replication
import SectorStore
import TestSupport
import Testing

/// A Raft group with all its members in this process.
final class ReplicaGroup: Sendable {
  let network: TestNetwork
  let members: [TestMember]

  /// - Parameter spare: Number of additional members that are in no membership yet.
  init(_ count: Int, spare: Int = 0, seed: UInt64 = 1, _ settings: TestMember.Settings = .init()) async throws {
    let network = TestNetwork(seed: seed)
    let members = try (1...UInt64(count + spare)).map {
      try TestMember($0, seed: seed, network: network, settings: settings)
    }
    self.network = network
    self.members = members
    let membership = try #require(Membership(voters: members.prefix(count).map(\.id)))
    for member in members {
      try await member.found(membership, hasStoreVersion: settings.hasStoreVersion)
      try member.start()
    }
    try #require(network.start())
  }

  /// Stops all members as a crash would, then the network.
  func stop() {
    for member in self.members { member.kill() }
    self.network.stop()
  }

  func member(_ id: MemberID) throws -> TestMember { try #require(self.members.first { $0.id == id }) }
  var ids: [MemberID] { self.members.map(\.id) }
  func isolate(_ member: TestMember) { self.network.isolate(member.id, from: self.ids) }

  /// Waits until one of these members leads and has applied the entries of earlier terms.
  func leader(of members: [TestMember]? = nil) async throws -> TestMember {
    let members = members ?? self.members
    try await eventually("somebody leads") { members.contains(where: \.isLeading) }
    // Pick the latest term: an earlier leader may not know yet that it was replaced.
    let leaders = members.compactMap { member in member.life?.driver.readyLeadingTerm.map { (term: $0, member: member) }
    }
    guard let leader = leaders.max(by: { $0.term < $1.term }) else { return try await self.leader(of: members) }
    return leader.member
  }

  func others(than member: TestMember) -> [TestMember] { self.members.filter { $0.id != member.id } }

  /// Sends a change to the current leader, and repeats it until it is certainly applied.
  ///
  /// - Returns: The change's index, or a later one if its leader was replaced before it could answer.
  @discardableResult
  func commit(_ change: Change, of members: [TestMember]? = nil) async throws -> StoreLogIndex {
    var mayBeApplied = false
    while true {
      guard let driver = try await self.leader(of: members).life?.driver else { continue }
      do throws(StoreError) {
        let pending = try driver.propose(change)
        driver.flush()
        return try await pending.waitUntilApplied()
      } catch {
        switch error {
        case .invalidChange(.versionNotHigher) where mayBeApplied: return StoreLogIndex(driver.appliedIndex)
        case .leadershipLost, .closed: mayBeApplied = true
        case .notLeader, .queueFull: break
        default: throw error
        }
        await pause()
      }
    }
  }

  /// Sends a snapshot of the leader to each member that needs one. Returns the number of snapshots.
  func serveSnapshots() async throws -> Int {
    var count = 0
    for donor in self.members {
      guard let life = donor.life else { continue }
      for id in life.driver.takeSnapshotRequests().keys {
        guard let member = self.members.first(where: { $0.id == id }), member.life != nil,
          let snapshot = try? await life.store.snapshot(keepsLog: true)
        else {
          life.driver.snapshotTransferEnded(for: id, through: nil)
          continue
        }
        defer { snapshot.close() }
        let index = try member.install(snapshot)
        life.driver.snapshotTransferEnded(for: id, through: index)
        if index != nil { count += 1 }
      }
    }
    return count
  }

  /// Waits until all of these members have applied the same entries.
  func settle(_ members: [TestMember]? = nil) async throws {
    let members = members ?? self.members
    try await eventually("all agree") {
      let statuses = members.compactMap { $0.life?.driver.status }
      let applied = Set(members.compactMap { $0.life?.driver.appliedIndex })
      return statuses.count == members.count && applied.count == 1
        && statuses.allSatisfy { $0.last.index.rawValue == applied.first }
        && statuses.contains { $0.leadership.role == .leader }
    }
  }

  /// Expects that all of these members store exactly the same bytes.
  func expectEqual(_ members: [TestMember]? = nil) async throws {
    try await self.settle(members)
    var first: [SnapshotItem]?
    for member in members ?? self.members {
      let items = try await contents(of: try member.alive().store)
      if let first {
        #expect(items.count == first.count)
        let difference = zip(items, first).first { $0 != $1 }
        if let difference { Issue.record("\(member.id.rawValue) differs: \(difference)") }
      } else {
        first = items
      }
    }
  }
}

/// All contents of a store, in a deterministic order.
func contents(of store: SectorStore) async throws -> [SnapshotItem] {
  let snapshot = try await store.snapshot()
  defer { snapshot.close() }
  var items: [SnapshotItem] = []
  var cursor: SnapshotCursor?
  repeat {
    let page = try snapshot.items(after: cursor, byteCountMax: 1 << 20)
    items += page.items
    cursor = page.next
  } while cursor != nil
  return items
}

func pause() async { try? await Task.sleep(for: .milliseconds(5)) }

/// A change that writes an inode's record, and blocks that are filled with one byte each.
func put(
  _ inode: UInt64, _ version: UInt64, _ bytes: [UInt8] = [], blocks: [UInt64: UInt8] = [:]
) -> Change {
  var change = Change()
  change.records = [.put(StoredRecord(inode: inode, version: version, bytes: bytes))]
  for (index, byte) in blocks.sorted(by: { $0.key < $1.key }) {
    change.blocks.append(
      BlockRangeWrite(
        inode: inode, level: 0, index: index, bytes: [UInt8](repeating: byte, count: 4_096), blockSize: 4_096))
  }
  return change
}

/// A change that writes an inode's record only if it has version `expecting`; nil requires that no record exists.
func put(_ inode: UInt64, _ version: UInt64, _ bytes: [UInt8] = [], expecting: UInt64?) -> Change {
  var change = put(inode, version, bytes)
  change.conditions = [.init(inode: inode, version: expecting)]
  return change
}
