// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import Foundation
import Routes
import SwiftProtobuf
import Synchronization
import TestDomains
import TestSupport
import Testing
import Trust

@testable import ClientFixtures

@Suite("Cached lookups of a client", .timeLimit(.minutes(15)))
struct RememberedFindTests {
  private static func found(
    _ directory: String, _ names: [String], for milliseconds: UInt32 = 30_000, isStale: Bool = false
  ) -> Blocktree_V1_FoundProcesses {
    .with { found in
      found.directory = names.isEmpty ? "" : directory
      found.processes = names.map { name in
        .with {
          $0.path = "\(directory == "/" ? "" : directory)/\(name)"
          $0.services = ["filesystem", "sector"]
          $0.addresses = ["10.0.0.1:1", "[::1]:2"]
        }
      }
      found.lifetimeMs = milliseconds
      found.isStale = isStale
    }
  }

  /// Runs a cluster and a client. `count` returns the number of queries so far.
  private func withClient(
    in directory: String = "/", _ answer: @escaping @Sendable (Blocktree_V1_FindRequest) -> Blocktree_V1_FoundProcesses,
    _ body: (_ client: Client, _ clock: TestClock, _ count: () -> Int) async throws -> Void
  ) async throws {
    let clock = TestClock()
    try await MockCluster.run(1, in: directory) { cluster in
      let asked = Self.answer(cluster, answer)
      try await cluster.withProfile([0]) { profile in
        try await BlocktreeClient.withClient(profile, now: clock.now) { client in
          try await body(client, clock) { asked.count }
        }
      }
    }
  }

  private final class Counter: Sendable {
    private let value = Atomic(0)

    var count: Int { self.value.load(ordering: .relaxed) }
    func add() { self.value.add(1, ordering: .relaxed) }
  }

  private static func answer(
    _ cluster: MockCluster, _ answer: @escaping @Sendable (Blocktree_V1_FindRequest) -> Blocktree_V1_FoundProcesses
  ) -> Counter {
    let asked = Counter()
    cluster.state.withLock { state in
      state.findings = { request in
        asked.add()
        return .with { $0.found = answer(request) }
      }
    }
    return asked
  }

  @Test("A cached result needs no message, and has the remaining lifetime")
  func warm() async throws {
    try await self.withClient({ _ in Self.found("/home", ["nas1", "nas2"]) }) { client, clock, count in
      let cold = try await client.find(.contained, service: "sector", scope: "/home")
      clock.advance(by: .seconds(12))
      let warm = try await client.find(.contained, service: "sector", scope: "/home")
      #expect(count() == 1)
      #expect(warm.found.directory == cold.found.directory && warm.found.processes == cold.found.processes)
      #expect(warm.found.processes.map(\.path) == ["/home/nas1", "/home/nas2"])
      #expect(warm.found.lifetime == .seconds(18))
      #expect(
        warm.steps == [FindStep(directory: "/home", process: nil, event: .remembered(lifetime: .seconds(18)))])
      // Other services, directories and kinds of lookup are not cached yet.
      _ = try await client.find(.contained, service: "filesystem", scope: "/home")
      _ = try await client.find(.contained, service: nil, scope: "/home")
      #expect(count() == 3)
    }
  }

  @Test("A result expires after 30 seconds at most, even if the answer permits more")
  func expiry() async throws {
    for (said, seconds) in [(UInt32(10_000), 10), (UInt32.max, 30)] {
      try await self.withClient({ _ in Self.found("/", ["node1"], for: said) }) { client, clock, count in
        for (pause, expected) in [(Duration.zero, 1), (.seconds(seconds) - .nanoseconds(1), 1), (.nanoseconds(1), 2)] {
          clock.advance(by: pause)
          _ = try await client.find(.nearest, service: "sector", scope: "/home/x")
          #expect(count() == expected, "\(said) ms, after \(pause) more")
        }
      }
    }
  }

  @Test("An empty result is cached for two seconds")
  func negative() async throws {
    for kind in [BlocktreeClient.FindKind.contained, .nearest] {
      try await self.withClient({ _ in Self.found("/", []) }) { client, clock, count in
        for (pause, expected) in [(Duration.zero, 1), (.milliseconds(1999), 1), (.milliseconds(1), 2)] {
          clock.advance(by: pause)
          let result = try await client.find(kind, service: "relay", scope: "/home")
          #expect(result.found.processes.isEmpty && result.found.directory == nil)
          #expect(count() == expected, "\(kind), after \(pause) more")
        }
      }
    }
  }

  @Test("A caller can refresh a result, which is then cached for others")
  func refresh() async throws {
    let names = Mutex(["node1"])
    try await self.withClient({ _ in Self.found("/", names.withLock { $0 }) }) { client, _, count in
      _ = try await client.find(.contained, service: nil, scope: "/")
      names.withLock { $0 = ["node2"] }
      let fresh = try await client.find(.contained, service: nil, scope: "/", refresh: true)
      let next = try await client.find(.contained, service: nil, scope: "/")
      #expect(count() == 2)
      #expect([fresh, next].map { $0.found.processes.map(\.path) } == [["/node2"], ["/node2"]])
    }
  }

  @Test("A result from a possibly outdated copy is not cached")
  func stale() async throws {
    try await self.withClient({ _ in Self.found("/", ["node1"], isStale: true) }) { client, _, count in
      for _ in 0..<2 { _ = try await client.find(.contained, service: nil, scope: "/") }
      #expect(count() == 2)
    }
  }

  @Test("A result from processes below the scope is not cached")
  func offTheWay() async throws {
    try await self.withClient(in: "/site-b", { Self.found($0.scope, ["evil"]) }) { client, _, count in
      for scope in ["/", "/"] { _ = try await client.find(.contained, service: nil, scope: scope) }
      #expect(count() == 2)
      for _ in 0..<2 { _ = try await client.find(.contained, service: nil, scope: "/site-b/x") }
      #expect(count() == 3)
    }
  }

  @Test("Concurrent equal lookups share one query")
  func coalescing() async throws {
    let slow: @Sendable (Blocktree_V1_FindRequest) -> Blocktree_V1_FoundProcesses = { _ in
      Thread.sleep(forTimeInterval: 0.2)
      return Self.found("/", ["node1"])
    }
    try await self.withClient(slow) { client, _, count in
      try await withThrowingTaskGroup(of: String?.self) { group in
        for _ in 0..<50 {
          group.addTask { try await client.find(.contained, service: nil, scope: "/").found.processes.first?.path }
        }
        for try await path in group { #expect(path == "/node1") }
      }
      #expect(count() == 1)
    }
  }

  @Test("Waiting callers get the result even if the first caller is cancelled")
  func cancelledLeader() async throws {
    let slow: @Sendable (Blocktree_V1_FindRequest) -> Blocktree_V1_FoundProcesses = { _ in
      Thread.sleep(forTimeInterval: 0.3)
      return Self.found("/", ["node1"])
    }
    try await self.withClient(slow) { client, _, count in
      let first = Task { try await client.find(.contained, service: nil, scope: "/") }
      try await eventually("the first query has arrived") { count() > 0 }
      async let second = client.find(.contained, service: nil, scope: "/")
      try await Task.sleep(for: .milliseconds(50))
      first.cancel()
      #expect(try await second.found.processes.map(\.path) == ["/node1"])
    }
  }

  @Test("A process that cannot be reached is looked up again, because it may have moved")
  func movedProcess() async throws {
    let domain = try TestDomain()
    try await MockCluster.run(1, of: domain) { root in
      try await MockCluster.run(1, in: "/site-b", of: domain) { site in
        let address = "\(site.members[0].address)"
        await site.members[0].end()
        let asked = Self.answer(root) { _ in
          var found = Self.found("/site-b", ["node1"])
          found.processes[0].addresses = [address]
          return found
        }
        try await root.withClient(knowing: [0]) { client in
          for count in 1...2 {
            let error = await #expect(throws: BlocktreeError.self) {
              try await client.connections(of: "/site-b/node1")
            }
            #expect(error?.reason == .peerUnreachable)
            #expect(asked.count == count)
          }
        }
      }
    }
  }

  @Test("A result is dropped when a process of the directory is unreachable")
  func failedDelivery() async throws {
    let domain = try TestDomain()
    let clock = TestClock()
    try await MockCluster.run(1, of: domain) { root in
      try await MockCluster.run(1, in: "/site-b", of: domain) { site in
        root.redirect(to: site) { $0.hasPrefix("/site-b/") }
        let asked = Self.answer(root) { Self.found($0.scope, ["node1"]) }
        try await root.withProfile([0]) { profile in
          let configuration = ClientConfiguration(
            timeout: .seconds(300), connectionPatience: .milliseconds(200), reconnectionPatience: .milliseconds(200))
          try await BlocktreeClient.withClient(profile, configuration: configuration, now: clock.now) { client in
            func find(_ scope: String) async throws -> Int {
              _ = try await client.find(.contained, service: nil, scope: scope)
              return asked.count
            }
            try await client.makeDirectory("/site-b/x")
            for (scope, count) in [("/site-b", 1), ("/other", 2), ("/site-b", 2)] {
              #expect(try await find(scope) == count)
            }
            await site.members[0].end()
            await #expect(throws: BlocktreeError.self) { try await client.stat("/site-b/x") }
            for (scope, count) in [("/site-b", 3), ("/other", 3), ("/site-b", 3)] {
              #expect(try await find(scope) == count)
            }
          }
        }
      }
    }
  }
}
