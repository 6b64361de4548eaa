// SPDX-License-Identifier: Apache-2.0

import Inodes
import Raft
import Replication
import SectorStore
import Sectors
import Synchronization
import TestClusters
import TestDomains
import TestSupport
import Testing
import Trust

/// A cluster of two voters in this process. Their messages are dropped until ``connect()`` is called.
struct MemberPair: Sendable {
  let members: [SectorCluster]
  private let network: Network

  private struct Envelope: Sendable {
    let message: Raft.Message
    let payloads: [LogPayload?]
    let recipient: MemberID
  }

  private final class Network: ReplicaTransport {
    let isConnected = Mutex(false)
    let queue = AsyncStream.makeStream(of: Envelope.self)

    func send(_ message: Raft.Message, payloads: [LogPayload?], to member: MemberID) {
      guard self.isConnected.withLock({ $0 }) else { return }
      self.queue.continuation.yield(Envelope(message: message, payloads: payloads, recipient: member))
    }

    func flush() {}
  }

  /// Turns two stores with the same contents into the voters of one cluster.
  ///
  /// - Parameter term: the present term of both stores.
  static func join(_ directories: [String], term: UInt64) async throws {
    let stores = try directories.map { try SectorStore.open(at: $0, InProcessCluster.configuration()) }
    let voters = try stores.map { MemberID(try #require($0.configuration.presetMemberID)) }
    var change = Change(term: term)
    change.facts = [SectorStore.membershipFact(try #require(Membership(voters: voters)).bytes)]
    for store in stores {
      _ = try await store.commit(change)
      try await store.checkpoint()
      try await store.close()
    }
  }

  /// Runs the members while `body` runs. Then they crash, without a checkpoint.
  static func with<Result>(
    _ directories: [String], in domain: InhabitedDomain, _ body: (MemberPair) async throws -> Result
  ) async throws -> Result {
    let network = Network()
    var members: [SectorCluster] = []
    defer {
      for member in members {
        member.replica.stop()
        member.store.stopWithoutCheckpoint()
      }
    }
    for directory in directories {
      let store = try SectorStore.open(at: directory, InProcessCluster.configuration(), appliesLog: false)
      members.append(
        try await SectorCluster(
          store: store, generation: .root, sectorSize: store.configuration.sectorSize,
          member: .init(credential: domain.node.credential, key: domain.node.key), verifier: domain.verifier,
          signatures: SignatureCache(), now: presentTime, transport: network))
    }
    let pair = MemberPair(members: members, network: network)
    return try await withThrowingTaskGroup(of: Void.self) { tasks in
      tasks.addTask { await pair.deliverMessages() }
      defer { tasks.cancelAll() }
      return try await body(pair)
    }
  }

  func connect() { self.network.isConnected.withLock { $0 = true } }

  private func deliverMessages() async {
    let (first, second) = (self.members[0].replica, self.members[1].replica)
    for await envelope in self.network.queue.stream {
      let (sender, recipient) = envelope.recipient == first.member ? (second, first) : (first, second)
      recipient.receive(envelope.message, payloads: envelope.payloads, from: sender.member)
    }
  }
}
