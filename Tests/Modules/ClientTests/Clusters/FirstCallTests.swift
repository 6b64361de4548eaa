// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import GRPCCore
import NIOCore
import SwiftProtobuf
import Synchronization
import TestSupport
import Testing
import Transport
import Trust

@testable import BlocktreeClient
@testable import ClientFixtures

@Suite("The waits at the start and the end of a program", .timeLimit(.minutes(5)))
struct FirstCallTests {
  private let configuration = ClientConfiguration(
    timeout: .seconds(3_600), connectionPatience: .zero, reconnectionPatience: .seconds(3_600))

  private func makeDirectory(
    _ client: Client, tolerance: Duration, beforeSending: (NodeConnection) -> Void = { _ in }
  ) async throws {
    _ = try await client.core.performRouted("/new", timeout: nil, isMutation: true) { attempt in
      try await attempt.callWithOperationID(asFirst: FirstChange(attempt.cluster, tolerance: tolerance)) {
        id, connection, options in
        beforeSending(connection)
        return try await connection.filesystem.makeDirectory(
          .with { ($0.path, $0.operation) = ("/new", id ?? .init()) }, options: options)
      }
    }
  }

  @Test("The first call does not wait for the server's verdict", arguments: [false, true], [false, true])
  func early(isChange: Bool, isRefused: Bool) async throws {
    try await MockCluster.run(1) { cluster in
      cluster.state.withLock { ($0.holdsHandshakes, $0.refusing) = (true, isRefused ? [0] : []) }
      defer { cluster.state.withLock { $0.holdsHandshakes = false } }
      try await cluster.withClient(knowing: [0], configuration: self.configuration) { client in
        async let error: BlocktreeError? = {
          do {
            _ = try await isChange ? client.makeDirectory("/new") : client.stat("/")
            return nil
          } catch { return try #require(error as? BlocktreeError) }
        }()
        try await eventually { client.core.defaultCluster.pendingCalls.snapshot.isWaiting }
        cluster.state.withLock { $0.holdsHandshakes = false }
        let failure = try await error
        #expect(isRefused ? failure?.reason == .credentialRefused : failure == nil)
        if !isRefused { #expect(client.core.defaultCluster.pendingCalls.snapshot.endedCount == (isChange ? 2 : 1)) }
      }
    }
  }

  @Test("An early change has an unknown outcome, unless the connection was refused", arguments: [false, true])
  func outcome(isRefused: Bool) async throws {
    try await MockCluster.run(1) { cluster in
      cluster.state.withLock { ($0.holdsHandshakes, $0.refusing) = (true, [0]) }
      defer { cluster.state.withLock { $0.holdsHandshakes = false } }
      try await cluster.withClient(knowing: [0], configuration: self.configuration) { client in
        var state = ClusterCallState(sendsEarly: true, isMutation: true)
        _ = try? await client.core.defaultCluster.call(timeout: nil, &state, isRepeatable: { false }) { connection, _ in
          if isRefused { cluster.state.withLock { $0.holdsHandshakes = false } } else { connection.close() }
          await connection.run()
          throw RPCError(code: .unavailable, message: "Stream unexpectedly closed.")
        }
        #expect(state.mayHaveTakenEffect == !isRefused)
      }
    }
  }

  @Test("A connection closes without an answer of the server")
  func close() async throws {
    try await MockCluster.run(1) { cluster in
      try await cluster.withClient(knowing: [0]) { client in
        _ = try await client.stat("/")
        let connection = try #require(client.core.defaultCluster.openConnection)
        cluster.members[0].freeze()
        // Timers of one event loop fire in order.
        try await client.eventLoop.flatSubmit {
          connection.close()
          return client.eventLoop.scheduleTask(in: .milliseconds(1)) {}.futureResult
        }.get()
        #expect(await connection.sentAndReceivedByteCountIfOpen == nil)
      }
    }
  }

  @Test("The members are read while the program runs")
  func members() async throws {
    try await MockCluster.run(1) { cluster in
      try await cluster.withProfile([0]) { profile in
        let client = try Client(profile)
        // Run only the pool, so that there is no periodic read.
        async let _: Void = client.core.shared.pool.run()
        try await client.core.checkingMembers {
          _ = try await client.stat("/")
          try await eventually { cluster.state.withLock { $0.statusCallCount > 0 } }
        }
        #expect(cluster.state.withLock { $0.statusCallCount } == 1)
      }
    }
  }

  @Test("A quick member performs the first change with two calls, and without a second connection", arguments: [0, 1])
  func forwarded(leader: Int) async throws {
    try await MockCluster.run(2) { cluster in
      cluster.state.withLock { ($0.leader, $0.forwards) = (leader, true) }
      try await cluster.withClient(knowing: [0], configuration: self.configuration) { client in
        try await self.makeDirectory(client, tolerance: .seconds(3_600))
        #expect(client.core.defaultCluster.pendingCalls.snapshot.endedCount == 2)
        #expect(cluster.state.withLock { $0.declinations == [0, 0] && $0.sessions.count == 1 })
        #expect(!cluster.members[1].isConnected)
      }
    }
  }

  @Test("The first change goes to the leader if the member lags, or cannot forward it", arguments: [false, true])
  func notForwarded(lags: Bool) async throws {
    try await MockCluster.run(2) { cluster in
      cluster.state.withLock { ($0.leader, $0.forwards, $0.lagging) = (1, lags, [0]) }
      defer { cluster.state.withLock { $0.lagging = [] } }
      try await cluster.withClient(knowing: [0], configuration: self.configuration) { client in
        var asked: [String] = []
        try await self.makeDirectory(client, tolerance: .zero) { asked.append("\($0.peer.path)") }
        #expect(asked == ["/node2"])
      }
    }
  }
}
