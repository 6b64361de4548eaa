// SPDX-License-Identifier: Apache-2.0

import Raft
import Replication
import SectorStore
import Synchronization
import TestSupport
import Testing

@Suite("The entry with the store's version", .timeLimit(.minutes(15)))
struct VersionEntryTests {
  @Test("A leader records the version by itself, before any other change", arguments: [1, 3], [false, true])
  func first(memberCount: Int, hasWriter: Bool) async throws {
    let keys = Mutex<[MemberID: [String]]>([:])
    var settings = TestMember.Settings()
    settings.hasStoreVersion = false
    settings.applied = { member, entries in
      keys.withLock { $0[member, default: []] += entries.flatMap(\.facts).map(\.key) }
    }
    let group = try await ReplicaGroup(memberCount, settings)
    defer { group.stop() }
    var change = Change()
    change.facts = [.init(key: "other", value: [1])]
    // Propose as early as a leader accepts entries, which is before it has applied its first one.
    while hasWriter, !group.members.contains(where: { (try? $0.alive().driver.propose(change)) != nil }) {
      await Task.yield()
    }
    for member in group.members {
      try await eventually("the version is applied") { try member.alive().store.version() == StoreVersion.current }
    }
    try await group.commit(change)
    try await group.settle()
    for member in group.members {
      let applied = keys.withLock { $0[member.id] ?? [] }.filter { ["other", StoreVersion.fact.key].contains($0) }
      #expect(applied.first == StoreVersion.fact.key && applied.last == "other")
    }
  }

  @Test("A new cluster begins with the version")
  func bootstrap() async throws {
    let member = try TestMember(1, seed: 1, network: TestNetwork(seed: 1), settings: .init())
    defer { member.kill() }
    try await member.bootstrap()
    #expect(try member.alive().store.version() == StoreVersion.current)
  }
}
