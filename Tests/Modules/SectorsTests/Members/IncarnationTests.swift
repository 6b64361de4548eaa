// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import Foundation
import NIOPosix
import Raft
import SectorStore
import Sectors
import SwiftProtobuf
import Synchronization
import TestDomains
import TestSupport
import Testing
import Transport
import Trust

/// Collects the reported warrants.
final class Heard: Sendable {
  private let state = Mutex<[RecoveryWarrant]>([])
  var warrants: [RecoveryWarrant] { self.state.withLock { $0 } }
  func note(_ warrant: RecoveryWarrant) { self.state.withLock { $0.append(warrant) } }
}

extension Certifier {
  func warrant(
    _ incarnation: UInt64, generation: UInt64 = 1, process: String = "/servers/2", member: UInt64 = 102,
    time: UInt64 = 1
  ) throws -> RecoveryWarrant {
    try RecoveryWarrant(
      signedBy: self.authority.key, root: self.root, generation: generation, incarnation: incarnation,
      process: path(process), member: member, issuedAtMilliseconds: time)
  }
}

@Suite("Cluster incarnations")
struct IncarnationGuardTests {
  private let domain: TestDomain
  private let heard = Heard()

  init() throws { self.domain = try TestDomain() }

  private func incarnations(_ warrant: RecoveryWarrant?, hasStore: Bool = true) -> IncarnationGuard {
    IncarnationGuard(
      generation: 1, present: ClusterIncarnation(warrant), root: self.domain.root, hasStore: hasStore,
      heard: self.heard.note)
  }

  @Test("The first incarnation needs no proof, and members of the same one accept each other")
  func same() throws {
    let first = self.incarnations(nil)
    try first.check(incarnation: 0, warrant: [])
    try first.check(incarnation: 1, warrant: [])
    let warrant = try self.domain.warrant(2)
    let second = self.incarnations(warrant)
    try second.check(incarnation: 2, warrant: warrant.bytes)
    // The same warrant, signed again.
    try second.check(incarnation: 2, warrant: self.domain.warrant(2).bytes)
    #expect(self.heard.warrants.isEmpty)
  }

  @Test("Proof of a later incarnation is reported once, and the member then refuses all messages")
  func superseded() throws {
    let incarnations = self.incarnations(try self.domain.warrant(2))
    let later = try self.domain.warrant(3)
    for _ in 0..<2 {
      #expect(throws: MemberError.notServing) { try incarnations.check(incarnation: 3, warrant: later.bytes) }
    }
    #expect(throws: MemberError.notServing) { try incarnations.check(incarnation: 1, warrant: []) }
    #expect(self.heard.warrants == [later])
    #expect(incarnations.present.number == GroupIncarnation(2))
  }

  @Test("A member of an earlier incarnation is told the later one and its proof")
  func stale() throws {
    let warrant = try self.domain.warrant(3, time: 5)
    let incarnations = self.incarnations(warrant)
    let stale = MemberError.staleIncarnation(ClusterIncarnation(warrant))
    #expect(throws: stale) { try incarnations.check(incarnation: 1, warrant: []) }
    #expect(throws: stale) { try incarnations.check(incarnation: 2, warrant: self.domain.warrant(2, time: 9).bytes) }
    // An operator may have given the same number to two processes: one of them must yield.
    let other = try self.domain.warrant(3, process: "/servers/3", member: 103, time: 4)
    #expect(throws: stale) { try incarnations.check(incarnation: 3, warrant: other.bytes) }
    #expect(self.heard.warrants.isEmpty)

    // The other process acts on that answer.
    let behind = self.incarnations(other)
    behind.checkRefusal(stale)
    #expect(self.heard.warrants == [warrant])
    #expect(throws: MemberError.notServing) { try behind.check(incarnation: 3, warrant: other.bytes) }
  }

  @Test("A warrant needs the root principal's signature for this generation")
  func forged() throws {
    let incarnations = self.incarnations(nil)
    let stranger = try TestDomain()
    let good = try self.domain.warrant(2).bytes
    var changed = good
    changed[good.count - 1] ^= 1
    #expect(throws: MemberError.invalid(field: "warrant")) { try incarnations.check(incarnation: 2, warrant: []) }
    #expect(throws: MemberError.invalid(field: "incarnation")) { try incarnations.check(incarnation: 3, warrant: good) }
    let claims = [changed, [1, 2, 3], try stranger.warrant(2).bytes, try self.domain.warrant(2, generation: 2).bytes]
    for claim in claims {
      #expect(throws: MemberError.invalid(field: "warrant")) { try incarnations.check(incarnation: 2, warrant: claim) }
    }
    incarnations.checkRefusal(MemberError.staleIncarnation(ClusterIncarnation(try stranger.warrant(2))))
    incarnations.checkRefusal(MemberError.staleIncarnation(.first))
    incarnations.checkRefusal(MemberError.permissionDenied)
    #expect(self.heard.warrants.isEmpty)
    try incarnations.check(incarnation: 1, warrant: [])
  }

  @Test("A process without a store follows the latest incarnation")
  func withoutStore() throws {
    let incarnations = self.incarnations(nil, hasStore: false)
    let (second, third) = (try self.domain.warrant(2), try self.domain.warrant(3))
    try incarnations.check(incarnation: 1, warrant: [])
    try incarnations.check(incarnation: 2, warrant: second.bytes)
    try incarnations.check(incarnation: 3, warrant: third.bytes)
    #expect(throws: MemberError.staleIncarnation(ClusterIncarnation(third))) {
      try incarnations.check(incarnation: 2, warrant: second.bytes)
    }
    #expect(self.heard.warrants == [second, third])
  }
}

@Suite("Members of two incarnations over TLS", .timeLimit(.minutes(15)))
struct IncarnationServiceTests {
  @Test("Members refuse each other's streams, and the earlier one learns why", arguments: [true, false])
  func streams(earlierBegins: Bool) async throws {
    let cluster = try MemberProcesses(2)
    let warrant = try cluster.domain.warrant(2)
    let (heard, inbox) = (Heard(), Inbox())
    let earlier = cluster.incarnations(heard: heard.note)
    let later = cluster.incarnations(ClusterIncarnation(warrant)) { _ in
      Issue.record("The later incarnation does not end.")
    }
    let (begins, serves) = earlierBegins ? (earlier, later) : (later, earlier)
    try await cluster.withServer(2, inbox, incarnations: serves) { address in
      try await cluster.withConnections(1, Inbox(), incarnations: begins) { connections in
        connections.updatePeers(to: [cluster.peer(2, at: address)])
        try await eventually { heard.warrants == [warrant] }
        try await eventually { connections.status.allSatisfy { $0.failure != nil } }
        let reasons = Set(connections.status.compactMap { $0.failure?.reason })
        #expect(reasons.isSubset(of: earlierBegins ? ["STALE_INCARNATION"] : ["NOT_SERVING"]), "\(reasons)")
      }
    }
    #expect(inbox.received.isEmpty)
  }

  @Test("The members do not complete an introduction, and the earlier one learns why", arguments: [true, false])
  func introduce(earlierAsks: Bool) async throws {
    let cluster = try MemberProcesses(2)
    let warrant = try cluster.domain.warrant(2)
    let heard = Heard()
    let earlier = cluster.incarnations(heard: heard.note)
    let later = cluster.incarnations(ClusterIncarnation(warrant))
    try await cluster.withServer(2, Inbox(), incarnations: earlierAsks ? later : earlier) { address in
      try await cluster.withConnections(1, Inbox(), incarnations: earlierAsks ? earlier : later) { connections in
        var own = cluster.identity(1)
        if !earlierAsks {
          own.incarnation = GroupIncarnation(2)
          own.warrant = warrant.bytes
        }
        let path = cluster.processes[1].path
        do {
          _ = try await connections.introduceReturningIdentity(own, to: path, at: [address])
          Issue.record("It was taken for one of the same incarnation.")
        } catch {
          #expect(StatusDetails(describing: error).reason == (earlierAsks ? "STALE_INCARNATION" : "NOT_SERVING"))
          (earlierAsks ? earlier : later).checkRefusal(error)
        }
        #expect(heard.warrants == [warrant])
      }
    }
  }

  @Test("A snapshot from an earlier incarnation is refused, and its sender learns why")
  func snapshot() async throws {
    let cluster = try MemberProcesses(2)
    let donor = try SnapshotDonor(seed: Seeds.random(1)[0])
    try await donor.fill(20)
    let warrant = try cluster.domain.warrant(2)
    let receiver = SnapshotReceiver(
      cluster, 2, directory: donor.target, incarnations: cluster.incarnations(ClusterIncarnation(warrant)))
    try await cluster.withSnapshotServer(2, receiver) { address in
      let snapshot = try await donor.store.snapshot()
      defer { snapshot.close() }
      do {
        try await cluster.send(snapshot, of: donor.store, to: address)
        Issue.record("It was taken.")
      } catch {
        #expect(StatusDetails(describing: error).reason == "STALE_INCARNATION")
        let heard = Heard()
        cluster.incarnations(heard: heard.note).checkRefusal(error)
        #expect(heard.warrants == [warrant])
      }
      #expect(receiver.installed.isEmpty)
      try await cluster.send(snapshot, of: donor.store, incarnation: ClusterIncarnation(warrant), to: address)
      #expect(receiver.installed.count == 1)
    }
  }
}
