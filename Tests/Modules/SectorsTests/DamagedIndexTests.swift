// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import Foundation
import GRPCCore
import Inodes
import SectorStore
import Sectors
import Synchronization
import TestClusters
import TestDomains
import Testing
import Transport
import Trust

@Suite("Requests that meet a damaged index", .timeLimit(.minutes(15)))
struct DamagedIndexTests {
  private static let result = Array("the result of the operation".utf8)

  @Test("A member refuses the request and notes that it needs a new store, and the other members answer")
  func withOtherMembers() async throws {
    try await ThreeMembers.with { cluster in
      let number = try await cluster.leader()
      let (group, owner) = (cluster.members[number].group, cluster.members[number].principal)
      let operation = try await self.commitOperation(in: group, by: owner)
      try await self.damageResult(in: group.store, at: "\(cluster.directory)/\(number + 1)")
      await #expect(throws: SectorError.notServing) { try await group.result(of: operation, by: owner.path) }
      let stored = try await cluster.members[(number + 1) % 3].group.result(of: operation, by: owner.path)
      #expect(stored.map { StoredResult(bytes: $0).result } == Self.result)

      let place = DamagePlace.session(try #require(SessionID(operation.session)))
      #expect(group.store.knownDamage.places == [place])
      #expect(try await group.store.repairLocally(place) == .needsNewStore)
    }
  }

  @Test("The only member of a cluster reports data loss")
  func alone() async throws {
    let test = try await InProcessCluster()
    let (group, owner) = (try test.group, test.member)
    let operation = try await self.commitOperation(in: group, by: owner)
    try await self.damageResult(in: group.store, at: "\(test.directory)/store")
    await #expect(throws: SectorError.dataLoss(nil, place: .store("session"))) {
      try await group.result(of: operation, by: owner.path)
    }
  }

  @Test("A member refuses a backup before its header, so that the client tries another member")
  func backup() async throws {
    try await ThreeMembers.with { cluster in
      let number = try await cluster.leader()
      let (group, owner) = (cluster.members[number].group, cluster.members[number].principal)
      let operation = try await self.commitOperation(in: group, by: owner)
      try await self.damageResult(in: group.store, at: "\(cluster.directory)/\(number + 1)")
      try await TestServer.with(group, as: owner, in: cluster.domain) { server in
        let outcome = await self.failingBackup(from: server, as: owner)
        #expect(outcome.reason == "NOT_SERVING" && !outcome.hasBegun)
      }
      let session = try #require(SessionID(operation.session))
      #expect(group.store.knownDamage.places == [.session(session)])
    }
  }

  @Test("After damage has ended a backup midway, the member refuses the next backups before their headers")
  func longBackup() async throws {
    try await ThreeMembers.with { cluster in
      // Results follow the sectors, which fill the first page.
      for _ in 0...SnapshotLimits.diskBatchByteCount / (64 * 4_096) { _ = try await cluster.writeFile(sectorCount: 64) }
      let number = try await cluster.leader()
      let (group, owner) = (cluster.members[number].group, cluster.members[number].principal)
      _ = try await self.commitOperation(in: group, by: owner)
      try await self.damageResult(in: group.store, at: "\(cluster.directory)/\(number + 1)")
      try await TestServer.with(group, as: owner, in: cluster.domain) { server in
        for isFirst in [true, false, false] {
          let outcome = await self.failingBackup(from: server, as: owner)
          #expect(outcome.reason == "NOT_SERVING" && outcome.hasBegun == isFirst)
        }
      }
    }
  }

  @Test("A backup from the only member of a cluster leaves out a damaged row")
  func backupAlone() async throws {
    try await withService { service in
      let test = service.test
      _ = try await self.commitOperation(in: test.group, by: test.member)
      try await self.damageResult(in: test.group.store, at: "\(test.directory)/store")
      let trailer = try await service.server.call(as: test.domain.ann) { connection in
        try await Blocktree_V1_BackupService.Client(wrapping: connection.connection.client).backup(.init()) {
          try await $0.messages.first { $0.hasTrailer }?.trailer
        }
      }
      #expect(trailer?.resultCount == 0 && trailer?.sessionCount == 1 && trailer?.damagedFiles == [])
      #expect(try test.group.store.knownDamage.places.count == 1)
    }
  }

  private func failingBackup(from server: TestServer, as caller: TestPrincipal) async -> (
    reason: String?, hasBegun: Bool
  ) {
    let hasBegun = Mutex(false)
    let status = await failure {
      try await server.call(as: caller) { connection in
        try await Blocktree_V1_BackupService.Client(wrapping: connection.connection.client).backup(.init()) {
          for try await _ in $0.messages { hasBegun.withLock { $0 = true } }
        }
      }
    }
    return (status.reason, hasBegun.withLock { $0 })
  }

  private func commitOperation(in group: SectorCluster, by owner: TestPrincipal) async throws -> OperationID {
    let operation = OperationID(session: try await group.openSession(owner: owner.path), sequence: 1)
    var inode = TestInode(
      file(try await group.allocateInodes(1)), type: .file,
      rules: AccessRules(owner: owner.path, group: .root, mode: Mode(truncating: 0o644)))
    var commit = try inode.commit(by: owner)
    commit.operations = [.init(id: operation, result: Self.result)]
    _ = try await group.perform(commit, by: owner.credential)
    return operation
  }

  /// Moves the result to the index, and flips a bit of it there.
  private func damageResult(in store: SectorStore, at directory: String) async throws {
    try await store.checkpoint()
    var count = 0
    for name in ["index.sqlite", "index.sqlite-wal"] {
      let handle = try FileHandle(forUpdating: URL(filePath: "\(directory)/\(name)"))
      defer { try? handle.close() }
      for range in [UInt8](try handle.readToEnd() ?? Data()).ranges(of: Self.result) {
        try handle.seek(toOffset: UInt64(range.lowerBound))
        try handle.write(contentsOf: Data([Self.result[0] ^ 1]))
        count += 1
      }
    }
    try #require(count > 0)
  }
}
