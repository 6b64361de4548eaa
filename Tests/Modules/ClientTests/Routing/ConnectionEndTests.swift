// SPDX-License-Identifier: Apache-2.0

import Synchronization
import TestSupport
import Testing
import Transport

@testable import BlocktreeClient
@testable import ClientFixtures

@Suite("Pending calls when a connection ends", .timeLimit(.minutes(15)))
struct ConnectionEndTests {
  @Test("An operation is applied once if its connection breaks")
  func broken() async throws {
    try await MockCluster.run(1) { cluster in
      try await cluster.withClient(knowing: [0]) { client in
        try await client.makeDirectory("/first")
        let connection = try #require(client.core.shared.pool.connections.first)
        try await withThrowingTaskGroup(of: Void.self) { group in
          for number in 0..<200 { group.addTask { try await client.makeDirectory("/many\(number)") } }
          connection.close()
          try await group.waitForAll()
        }
        #expect(cluster.state.withLock { $0.appliedCount } == 201)
      }
    }
  }

  @Test("A process that shuts down answers pending calls, and new ones go to another process at once")
  func ending() async throws {
    try await MockCluster.run(2) { cluster in
      try await cluster.withClient(knowing: [0, 1]) { client in
        try await client.makeDirectory("/first")
        cluster.state.withLock { $0.held = ("/slow", 0) }
        async let slow = client.makeDirectory("/slow")
        try await eventually { cluster.state.withLock { $0.held?.count == 1 } }
        cluster.members[0].leave()
        try await eventually { client.core.shared.pool.connections.allSatisfy { !$0.isUsable } }
        cluster.state.withLock { $0.leader = 1 }
        for number in 0..<20 { try await client.makeDirectory("/new\(number)") }
        // The client did not repeat the pending call.
        let askedCount = cluster.state.withLock { state in
          defer { state.held = nil }
          return state.held?.count
        }
        #expect(askedCount == 1)
        _ = try await slow
        #expect(cluster.state.withLock { $0.appliedCount } == 22)
      }
    }
  }
}
