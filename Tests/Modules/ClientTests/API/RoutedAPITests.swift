// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import GRPCCore
import SwiftProtobuf
import Synchronization
import TestSupport
import Testing

@testable import ClientFixtures

@Suite("The API as one server", .timeLimit(.minutes(15)))
struct RoutedAPITests {
  private enum Failure: Error {
    case answer
    case request
  }

  private final class Flag: Sendable {
    let isSet = Mutex(false)
  }

  /// Makes a call with one request, and returns its responses.
  private func call(_ name: String, _ request: some SwiftProtobuf.Message, _ client: Client) async throws -> [[UInt8]] {
    let unsent = Mutex<[UInt8]?>(try request.serializedBytes())
    let responses = Mutex<[[UInt8]]>([])
    try await RoutedAPI(client).call(
      try #require(SchemaCall.named(name)).descriptor,
      ByteCall(
        timeout: nil, next: { unsent.withLock { $0.take() } },
        answered: { response in responses.withLock { $0.append(response) } }))
    return responses.withLock { $0 }
  }

  @Test("After a lost answer, a read is repeated, but neither a change nor a call about actors")
  func lostAnswers() async throws {
    try await MockCluster.run { cluster in
      let found = Blocktree_V1_FindResponse.with {
        $0.found.directory = "/"
        $0.found.processes = cluster.members.map { member in
          .with { ($0.path, $0.addresses) = (member.path, ["\(member.address)"]) }
        }
      }
      cluster.state.withLock { $0.findings = { _ in found } }
      try await cluster.withClient { client in
        let requests: [(name: String, message: any SwiftProtobuf.Message, isRepeated: Bool)] = [
          ("SectorService/FindOperation", Blocktree_V1_FindOperationRequest(), true),
          ("RelayService/ListHosts", Blocktree_V1_ListHostsRequest.with { $0.scope = "/" }, true),
          ("SectorService/Commit", Blocktree_V1_CommitRequest(), false),
          ("RelayService/WatchActors", Blocktree_V1_WatchActorsRequest(), false),
        ]
        for (name, message, isRepeated) in requests {
          cluster.state.withLock { $0.lostCallCount = 1 }
          do {
            let responses = try await self.call("blocktree.v1.\(name)", message, client)
            #expect(isRepeated && responses.count == 1, "\(name)")
          } catch let error as BlocktreeError {
            #expect(!isRepeated && error.code == .unavailable, "\(name): \(error)")
          }
          #expect(cluster.state.withLock { $0.lostCallCount } == 0, "\(name)")
        }
      }
    }
  }

  @Test("A transaction goes to the leader, and gets an operation id")
  func transaction() async throws {
    try await MockCluster.run { cluster in
      try await cluster.withClient(knowing: [1]) { client in
        let request = Blocktree_V1_TransactRequest.with { $0.directory = "/bank" }
        _ = try await self.call("blocktree.v1.FilesystemService/Transact", request, client)
        #expect(cluster.state.withLock { $0.changes } == ["/bank: transact, numbered"])
      }
    }
  }

  @Test("The health check knows LockService, which nodes do not have")
  func lockHealth() async throws {
    try await MockCluster.run(1) { cluster in
      try await cluster.withClient(knowing: [0]) { client in
        let request = Grpc_Health_V1_HealthCheckRequest.with { $0.service = "blocktree.v1.LockService" }
        let responses = try await self.call("grpc.health.v1.Health/Check", request, client)
        #expect(try responses.map { try Grpc_Health_V1_HealthCheckResponse(serializedBytes: $0).status } == [.serving])
      }
    }
  }

  @Test("The first error of the caller's own code is reported, not a later one that it may have caused")
  func errors() async throws {
    try await MockCluster.run(1) { cluster in
      try await cluster.withClient(knowing: [0]) { client in
        let requestCount = Mutex(0)
        let failure = Flag()
        await #expect(throws: Failure.answer) {
          try await RoutedAPI(client).call(
            Blocktree_V1_FilesystemService.Method.Session.descriptor,
            ByteCall(
              timeout: nil,
              next: {
                let isFirst = requestCount.withLock { count in
                  count += 1
                  return count == 1
                }
                if isFirst { return [] }
                // A separate task is not cancelled with this one.
                try await Task { try await eventually { failure.isSet.withLock(\.self) } }.value
                throw Failure.request
              },
              answered: { _ in
                failure.isSet.withLock { $0 = true }
                throw Failure.answer
              }))
        }
      }
    }
  }
}
