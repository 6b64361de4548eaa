// SPDX-License-Identifier: Apache-2.0

import Foundation
import Inodes
import Raft
import Replication
import SectorStore
import Sectors
import TestClusters
import TestDomains
import TestSupport
import Testing
import Trust

@Suite("A group that lost its majority", .timeLimit(.minutes(15)))
struct SectorRecoveryTests {
  /// The store of one of three members after the loss, with entries that may not be committed.
  private final class Survivor: Sendable {
    let domain: InhabitedDomain
    private let scratch: Scratch
    let member: UInt64

    private var directory: String { self.scratch.path + "/store" }

    init() async throws {
      let test = try await InProcessCluster()
      self.domain = test.domain
      self.scratch = try Scratch()
      let store = try test.group.store
      self.member = try #require(store.configuration.presetMemberID)
      _ = try await test.makeFile()
      try await test.group.store.close()
      // The store's log then adds two voters that never answered.
      try FileManager.default.copyItem(atPath: test.directory + "/store", toPath: self.directory)
      let reopened = try self.open(appliesLog: true)
      var change = Change(term: 5)
      let membership = try #require(Membership(voters: [MemberID(self.member), MemberID(1), MemberID(2)]))
      change.facts = [SectorStore.membershipFact(membership.bytes)]
      _ = try await reopened.commit(change)
      try await reopened.checkpoint()
      // This entry is in the log, and the other members may or may not have it.
      var last = Change(term: 5)
      last.facts = [.init(key: "last", value: [1])]
      _ = try await reopened.commit(last)
      reopened.stopWithoutCheckpoint()
    }

    func open(appliesLog: Bool) throws -> SectorStore {
      try SectorStore.open(at: self.directory, InProcessCluster.configuration(), appliesLog: appliesLog)
    }

    func group(_ store: SectorStore) async throws -> SectorCluster {
      try await SectorCluster(
        store: store, generation: .root, sectorSize: store.configuration.sectorSize,
        member: .init(credential: self.domain.node.credential, key: self.domain.node.key),
        verifier: self.domain.verifier, signatures: SignatureCache(), now: presentTime)
    }

    func warrant(_ incarnation: UInt64, member: UInt64? = nil, process: String = "/node1") throws -> RecoveryWarrant {
      try self.domain.warrant(incarnation, process: process, member: member ?? self.member)
    }

    func refound(_ warrant: RecoveryWarrant) async throws {
      let store = try self.open(appliesLog: true)
      defer { store.stopWithoutCheckpoint() }
      try await ClusterRecovery.makeStoreSoleMember(store, as: path("/node1"), term: 1 << 20, warrant: warrant)
    }
  }

  @Test("A restored root cluster skips the generations that it may have allocated after its backup")
  func skipsGenerations() async throws {
    let survivor: Survivor = try await Survivor()
    let store: SectorStore = try survivor.open(appliesLog: true)
    defer { withExtendedLifetime(survivor) { store.stopWithoutCheckpoint() } }
    try await UnservedStore.skipLostNumbers(in: store, term: 6)
    let bytes: [UInt8] = try store.fact("superblock.next-generation") ?? []
    let next: UInt64 = bytes.reduce(0) { $0 << 8 | UInt64($1) }
    #expect(next > 1_000)
  }

  @Test("A recovery forgets the positions that the former members have acknowledged")
  func forgetsPositions() async throws {
    let survivor: Survivor = try await Survivor()
    let store: SectorStore = try survivor.open(appliesLog: true)
    defer { withExtendedLifetime(survivor) { store.stopWithoutCheckpoint() } }
    let fact = Change.Fact(key: "member.acknowledged", value: [UInt8](repeating: 1, count: 24))
    try await UnservedStore.write([fact], to: store, term: 6)
    #expect(try store.fact(fact.key) != nil)
    try await ClusterRecovery.makeStoreSoleMember(store, as: path("/node1"), term: 1 << 20, warrant: nil)
    #expect(try store.fact(fact.key) == nil)
  }

  @Test("A member accepts only a recovery warrant that the root principal signed for it")
  func accepts() async throws {
    let survivor = try await Survivor()
    let store = try survivor.open(appliesLog: false)
    defer { store.stopWithoutCheckpoint() }
    let group = try await survivor.group(store)
    defer { group.replica.stop() }
    #expect(group.replica.leader == nil && group.incarnation == .first)

    let good = try survivor.warrant(2)
    #expect(try ClusterRecovery(group).verifyRecoveryWarrant(good.bytes) == good)
    #expect(try ClusterRecovery(group).verifyRecoveryWarrant(survivor.warrant(9).bytes)?.incarnation == 9)
    func refusal(_ bytes: [UInt8]) -> RecoveryError? {
      do throws(RecoveryError) {
        _ = try ClusterRecovery(group).verifyRecoveryWarrant(bytes)
        return nil
      } catch {
        return error
      }
    }
    #expect(refusal([]) == .malformed)
    #expect(refusal([UInt8](repeating: 1, count: RecoveryWarrant.byteCountMax + 1)) == .malformed)
    var forged = good.bytes
    forged[forged.count - 1] ^= 1
    #expect(refusal(forged) == .badSignature)
    let stranger = try TestDomain().warrant(2, process: "/node1", member: survivor.member)
    #expect(refusal(stranger.bytes) == .badSignature)
    let elsewhere = try survivor.domain.warrant(2, generation: 2, process: "/node1", member: survivor.member)
    #expect(refusal(elsewhere.bytes) == .wrongGeneration(1))
    #expect(refusal(try survivor.warrant(2, member: 1).bytes) == .refused(.wrongMember))
    #expect(refusal(try survivor.warrant(2, process: "/node2").bytes) == .refused(.wrongMember))
  }

  @Test("The group continues with one member and its whole log, in the next incarnation")
  func refounds() async throws {
    let survivor = try await Survivor()
    let warrant = try survivor.warrant(2)
    try await survivor.refound(warrant)

    let store = try survivor.open(appliesLog: false)
    defer { store.stopWithoutCheckpoint() }
    let group = try await survivor.group(store)
    defer { group.replica.stop() }
    #expect(group.incarnation.warrant == warrant)
    #expect(group.replica.status.membership.members == [MemberID(survivor.member)])
    #expect(try store.fact("last") == [1])
    #expect(try await group.record(.rootDirectory) != nil)
    #expect(try await group.allocateInodes(1) > 0)
    #expect(ClusterStatus(of: group).incarnation.number == GroupIncarnation(2))
    #expect(group.replica.status.leadership.term.rawValue > 1 << 20)

    // Repeating the same warrant changes nothing. Another one is refused while the cluster has a leader or had one in
    // this incarnation.
    #expect(try ClusterRecovery(group).verifyRecoveryWarrant(warrant.bytes) == nil)
    #expect(throws: RecoveryError.refused(.leaderKnown)) {
      _ = try ClusterRecovery(group).verifyRecoveryWarrant(survivor.warrant(3).bytes)
    }
    #expect(throws: RecoveryError.refused(.notNewer)) {
      _ = try ClusterRecovery(group).verifyRecoveryWarrant(
        survivor.domain.warrant(2, process: "/node1", member: survivor.member, time: 7).bytes)
    }
  }

  @Test("A crash leaves the old or the new incarnation, and repeating the recovery is safe")
  func crash() async throws {
    let survivor = try await Survivor()
    let warrant = try survivor.warrant(2)
    for _ in 0..<2 {
      try await survivor.refound(warrant)
      let store = try survivor.open(appliesLog: false)
      #expect(try ClusterIncarnation(of: store, root: survivor.domain.root).warrant == warrant)
      store.stopWithoutCheckpoint()
    }
    let store = try survivor.open(appliesLog: false)
    defer { store.stopWithoutCheckpoint() }
    let group = try await survivor.group(store)
    defer { group.replica.stop() }
    #expect(group.replica.status.membership.members == [MemberID(survivor.member)])
    #expect(try await group.allocateInodes(1) > 0)
  }

  @Test("A store with a forged warrant does not open")
  func forgedFact() async throws {
    let survivor = try await Survivor()
    try await survivor.refound(try TestDomain().warrant(2, process: "/node1", member: survivor.member))
    let store = try survivor.open(appliesLog: false)
    defer { store.stopWithoutCheckpoint() }
    await #expect(throws: SectorError.dataLoss(nil, place: .store("fact group.incarnation"))) {
      _ = try await survivor.group(store)
    }
  }
}

@Suite("The only process of a domain", .timeLimit(.minutes(15)))
struct LastProcessTests {
  @Test("The last process that stores the domain cannot be removed")
  func removal() async throws {
    let test = try await InProcessCluster()
    let node = file(InProcessCluster.Inodes.node)
    var removal = Commit()
    removal.removals = [node]
    let refused = await outcome { try await test.group.perform(removal, by: test.domain.node.credential) }
    #expect(refused == .lastProcess)
    // Removing a user does not change that.
    var other = Commit()
    other.removals = [file(InProcessCluster.Inodes.bob)]
    _ = try await test.group.perform(other, by: test.domain.node.credential)
    // A process without the sector mark does not count.
    try await self.add("/helper", services: [.filesystem], to: test)
    #expect(await outcome { try await test.group.perform(removal, by: test.domain.node.credential) } == .lastProcess)
    // With a second storage process, one of them can be removed, but not both at once.
    let second = try await self.add("/node2", services: [.sector], to: test)
    var both = removal
    both.removals.append(second)
    #expect(await outcome { try await test.group.perform(both, by: test.domain.node.credential) } == .lastProcess)
    try test.group.members.setRelayCheck { _, _ in true }
    let needed = await outcome { try await test.group.perform(removal, by: test.domain.node.credential) }
    #expect(try needed == .onlyRelay(test.group.memberPath))
    var back = Commit()
    back.removals = [second]
    _ = try await test.group.perform(back, by: test.domain.node.credential)
    #expect(await outcome { try await test.group.perform(removal, by: test.domain.node.credential) } == .lastProcess)
  }

  @discardableResult
  private func add(_ text: String, services: [Service], to test: InProcessCluster) async throws -> FileID {
    let principal = try test.domain.principal(.process, text, services: services)
    let rules = AccessRules(owner: test.domain.ann.path, group: .root, mode: Mode(truncating: 0o755))
    var inode = TestInode(try await test.number(), type: .credential, rules: rules)
    inode.credential = principal.file.bytes
    var commit = Commit()
    commit.records = [try inode.next(by: test.domain.node)]
    _ = try await test.group.perform(commit, by: test.domain.node.credential)
    return inode.fileID
  }

  private func outcome(_ body: () async throws -> some Any) async -> SectorError? {
    do {
      _ = try await body()
      return nil
    } catch {
      return error as? SectorError
    }
  }
}
