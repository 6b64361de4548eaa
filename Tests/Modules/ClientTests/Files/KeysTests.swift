// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import Foundation
import Synchronization
import TestDomains
import Testing

@testable import ClientFixtures

@Suite("Changing keys and permissions", .timeLimit(.minutes(15)))
struct KeysTests {
  /// Runs the root cluster and the cluster of the delegated directory /site-b.
  private func withTwoClusters(
    _ body: (_ root: MockCluster, _ site: MockCluster) async throws -> Void
  ) async throws {
    let domain = try TestDomain()
    try await MockCluster.run(1, of: domain) { root in
      try await MockCluster.run(1, in: "/site-b", of: domain) { site in
        root.redirect(to: site) { $0.hasPrefix("/site-b/") }
        site.redirect(to: root) { !($0 + "/").hasPrefix("/site-b/") || $0 == "/site-b" }
        try await body(root, site)
      }
    }
  }

  private func changes(_ cluster: MockCluster) -> [String] { cluster.state.withLock { $0.changes } }

  @Test("Each change is numbered and goes once to the cluster of the directory above")
  func places() async throws {
    try await self.withTwoClusters { root, site in
      for (known, other) in [(root, site), (site, root)] {
        try await known.withClient(knowing: [0]) { client in
          try await client.grant("/site-b", to: "/ann", permission: 5, withKey: true)
          try await client.grant("/site-b/x", to: "/people", isGroup: true, permission: 4)
          let revoked = try await client.revoke("/site-b/x", from: "/ann")
          #expect(revoked.task == nil)
          let rekeyed = try await client.rekey("/site-b/x/y")
          #expect(rekeyed.task?.kind == .rekey && rekeyed.task?.state == .running && rekeyed.task?.isOver == false)
          try await client.setCutOff("/site-b", true)
          #expect(try await client.drain("/site-b").kind == .drain)
          #expect(try await client.drain("/site-b", cancelling: true).state == .cancelled)
        }
        _ = other
        #expect(
          self.changes(root) == [
            "/site-b: grant /ann 5 false true, numbered", "/site-b: cut off true, numbered", "/site-b: drain false",
            "/site-b: drain true",
          ])
        #expect(
          self.changes(site) == [
            "/site-b/x: grant /people 4 true false, numbered", "/site-b/x: revoke /ann false, numbered",
            "/site-b/x/y: rekey, numbered",
          ])
        for cluster in [root, site] { cluster.state.withLock { $0.changes = [] } }
      }
    }
  }

  @Test("Tasks of the clusters above and at the path are listed, each once")
  func tasks() async throws {
    try await self.withTwoClusters { root, site in
      root.state.withLock { $0.tasks = [MockCluster.task(.drain, "/site-b", .waiting)] }
      site.state.withLock {
        $0.tasks = [
          MockCluster.task(.rekey, "/site-b/x", .finished), MockCluster.task(.drain, "/site-b", .waiting),
        ]
      }
      try await root.withClient(knowing: [0]) { client in
        // A request shows which cluster serves the path. Any program that waits for a task has made one.
        try await client.makeDirectory("/site-b/d")
        let tasks = try await client.tasks(at: "/site-b")
        #expect(tasks.map(\.path) == ["/site-b", "/site-b/x"])
        #expect(tasks.map(\.isOver) == [false, true])
        let first = try #require(tasks.first)
        #expect(try await client.task(first)?.state == .waiting)
        // A cluster can also have tasks for the whole directory that it serves.
        root.state.withLock { $0.tasks = [] }
        #expect(try await client.task(first)?.state == .waiting)
        site.state.withLock { $0.tasks = [] }
        #expect(try await client.task(first) == nil)
      }
    }
  }

  @Test("A task in an unknown state is a malformed answer")
  func unknownState() async throws {
    try await MockCluster.run(1) { cluster in
      cluster.state.withLock { $0.tasks = [MockCluster.task(.rekey, "/x", .unspecified)] }
      try await cluster.withClient(knowing: [0]) { client in
        let error = await #expect(throws: BlocktreeError.self) { _ = try await client.tasks() }
        #expect(error?.reason == .malformedAnswer)
      }
    }
  }

  @Test("A change waits while its cluster is frozen for a drain, and is then made at the new place")
  func frozen() async throws {
    try await self.withTwoClusters { root, site in
      site.state.withLock { $0.frozenCount = 3 }
      root.redirect(to: site) { _ in false }
      site.state.withLock { state in
        // The cluster is retired after the freeze, and the cluster above serves everything.
        state.redirect = { [processes = root.processes] _ in .init(directory: "/", processes: processes) }
      }
      try await site.withClient(knowing: [0]) { client in
        try await client.makeDirectory("/site-b/x")
        try await client.rekey("/site-b/x")
      }
      #expect(site.state.withLock { $0.frozenCount } == 0)
      #expect(root.state.withLock { $0.files.keys.sorted() } == ["/site-b/x"])
      #expect(self.changes(root) == ["/site-b/x: rekey, numbered"] && self.changes(site) == [])
    }
  }
}
