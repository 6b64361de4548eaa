// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import DaemonClusters
import EmbeddedClusters
import Foundation
import SwiftProtobuf
import Synchronization
import TestSupport
import Testing

@Suite("Holders of held files", .needsMake, .timeLimit(.minutes(15)), .timed)
struct HeldFileTests {
  /// A `HoldLock` call with content, as the local endpoint serves it.
  private final class Holder: Sendable {
    private let responses = Mutex<[Blocktree_V1_HoldLockResponse]>([])
    private let task = Mutex<Task<Void, any Error>?>(nil)

    var last: Blocktree_V1_HoldLockResponse? { self.responses.withLock { $0.last } }

    init(_ path: String, _ text: String, _ client: Client, waitMs: UInt32? = nil, shared: Bool = false) throws {
      var request = Blocktree_V1_HoldLockRequest.with {
        ($0.path, $0.content, $0.shared) = (path, Data(text.utf8), shared)
      }
      if let waitMs { request.waitMs = waitMs }
      let unsent = Mutex<[UInt8]?>(try request.serializedBytes())
      let call = ByteCall(
        timeout: nil, next: { unsent.withLock { $0.take() } },
        answered: { bytes in
          let response = try Blocktree_V1_HoldLockResponse(serializedBytes: bytes)
          self.responses.withLock { $0.append(response) }
        })
      let task = Task { try await RoutedAPI(client).call(Blocktree_V1_LockService.Method.HoldLock.descriptor, call) }
      self.task.withLock { $0 = task }
    }

    /// Waits until the last response promises time, and returns its token.
    @discardableResult
    func granted() async throws -> UInt64 {
      try await eventually("the lock is granted") { self.last?.validMs ?? 0 > 0 }
      return try #require(self.last).token
    }

    func end() async throws { try await self.task.withLock { $0 }?.value }

    func cancel() async {
      self.task.withLock { $0 }?.cancel()
      try? await self.end()
    }
  }

  private final class Tokens: Sendable {
    let all = Mutex<[UInt64]>([])
  }

  private static func text(_ path: String, _ client: Client) async throws -> String {
    String(decoding: try await client.readAll(path).bytes, as: UTF8.self)
  }

  @Test("two users take turns with one name, also in a sticky directory, and the file ends with its call")
  func election() async throws {
    try await EmbeddedCluster.with { cluster in
      let profiles = (try await cluster.addUser("/ann"), try await cluster.addUser("/bob"))
      try await cluster.withClient { owner in
        try await owner.makeDirectory("/app", mode: 0o1777)
        try await owner.grant("/app", to: "/", isGroup: true, permission: 7)
        try await withClient(profiles.0) { ann in
          try await withClient(profiles.1) { bob in
            let first = try Holder("/app/leader", "ann", ann)
            let token = try await first.granted()
            #expect(try await Self.text("/app/leader", bob) == "ann")
            await expectError("LOCKED") { try await Holder("/app/leader", "bob", bob, waitMs: 0).end() }
            await expectError("WRONG_TYPE") { try await ann.rename("/app/leader", to: "/app/other") }
            let second = try Holder("/app/leader", "bob", bob)
            await first.cancel()
            #expect(try await second.granted() > token)
            #expect(try await Self.text("/app/leader", ann) == "bob")
            await second.cancel()
            #expect(try await !ann.exists("/app/leader"))
          }
        }
      }
    }
  }

  @Test("eight candidates hold a name one after the other")
  func candidates() async throws {
    try await EmbeddedCluster.with { cluster in
      try await cluster.withClient { client in
        let tokens = Tokens()
        try await withThrowingDiscardingTaskGroup { group in
          for number in 0..<8 {
            group.addTask {
              try await client.withHeldFile("/leader", content: Array("\(number)".utf8)) { file in
                tokens.all.withLock { $0.append(file.token) }
                let text = try await Self.text("/leader", client)
                #expect(text == "\(number)" && file.isValid)
                #expect(tokens.all.withLock { $0.last } == file.token)
              }
            }
          }
        }
        let all = tokens.all.withLock { $0 }
        #expect(all.count == 8 && all == Set(all).sorted())
      }
    }
  }

  @Test("an ordinary file, a shared lock and too much content are refused, and a removal withdraws the holder")
  func refusals() async throws {
    try await EmbeddedCluster.with { cluster in
      try await cluster.withClient { client in
        try await client.writeBytes([1], to: "/plain")
        await expectError("ALREADY_EXISTS") { try await Holder("/plain", "a", client).end() }
        await expectError("INVALID_REQUEST") { try await Holder("/new", "a", client, shared: true).end() }
        await expectError("TOO_LARGE") { try await Holder("/new", String(repeating: "a", count: 65_537), client).end() }
        let holder = try Holder("/entry", "a", client)
        try await holder.granted()
        await expectError("second holder") { try await client.withLockedFile("/entry", .exclusive) { _ in } }
        try await client.withHeldFile("/changed", content: []) { _ in
          var changes = AttributeChanges()
          changes.mode = 0o600
          _ = try await client.setAttributes("/changed", changes)
        }
        await expectError("NOT_FOUND") { try await client.stat("/changed") }
        try await client.remove("/entry")
        await expectError("FENCED") {
          try await client.withHeldFile("/other", content: []) { _ in
            try await client.remove("/other")
            try await Task.sleep(for: .seconds(600))
          }
        }
        await expectError("FENCED") {
          try await client.withHeldFile("/brief", content: []) { _ in try await client.remove("/brief") }
        }
        await expectError("FENCED") { try await holder.end() }
        #expect(holder.last?.validMs == 0)
      }
    }
  }

  @Test("a transaction can require and remove a held file, but neither replace nor rename it")
  func transactions() async throws {
    try await EmbeddedCluster.with { cluster in
      try await cluster.withClient { client in
        try await client.makeDirectory("/app")
        try await client.setAttributes("/app", AttributeChanges(trash: .kept(seconds: 3_600)))
        try await client.writeBytes([1], to: "/app/plain")
        let holder = try Holder("/app/job", "claimed", client)
        let token = try await holder.granted()
        let refused: [(inout FileTransaction) -> Void] = [
          { $0.write([2], to: "job") }, { $0.rename("job", to: "new") }, { $0.rename("plain", to: "job") },
        ]
        for addStep in refused {
          var change = client.transaction(in: "/app")
          addStep(&change)
          await expectError("WRONG_TYPE") { try await change.commit() }
        }
        var change = client.transaction(in: "/app")
        change.requireLock("job", token: token)
        change.remove("job")
        change.write([3], to: "done")
        _ = try await change.commit()
        #expect(try await client.readFiles(in: "/app").files.map(\.path) == ["done", "plain"])
        #expect(try await client.trash(of: "/app").isEmpty)
        await holder.cancel()
      }
    }
  }

  @Test("a holder promises no time during an outage, and then resumes with its file and token", arguments: [1, 3])
  func outage(nodeCount: Int) async throws {
    try await EmbeddedCluster.with { cluster in
      if nodeCount > 1 { try await cluster.add(nodeCount - 1, to: "/") }
      try await cluster.settle()
      let leader = try await cluster.leader()
      let stopped = nodeCount == 1 ? [leader] : cluster.members.filter { $0 != leader }
      try await cluster.withClient { client in
        let holder = try Holder("/entry", "a", client)
        let token = try await holder.granted()
        let file = try await client.stat("/entry").id
        try await client.withHeldFile("/other", content: []) { other in
          for node in stopped { await cluster.stop(node) }
          try await eventually("the holders stop") { holder.last?.validMs == 0 && !other.isValid }
          // Let the leases end, too.
          try await Task.sleep(for: Client.lockSafetyMargin * 2)
          #expect(holder.last?.validMs == 0 && !other.isValid)
          try await withThrowingDiscardingTaskGroup { group in
            for node in stopped { group.addTask { try await cluster.start(node) } }
          }
          try await eventually("the holder resumes") { other.isValid }
        }
        #expect(try await holder.granted() == token)
        #expect(try await client.stat("/entry").id == file)
        await holder.cancel()
      }
    }
  }
}
