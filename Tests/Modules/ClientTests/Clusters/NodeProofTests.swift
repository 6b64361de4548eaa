// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import Foundation
import GRPCCore
import SwiftProtobuf
import Synchronization
import TestDomains
import TestSupport
import Testing
import Transport
import Trust

@testable import BlocktreeClient
@testable import ClientFixtures

@Suite("The proofs of nodes", .timeLimit(.minutes(5)))
struct NodeProofTests {
  @Test("A storage-only node gets no private call, but answers for its status")
  func storageOnly() async throws {
    try await MockCluster.run(2, storageOnly: [0]) { cluster in
      cluster.state.withLock { ($0.leader, $0.readingFollowers) = (1, [0]) }
      try await cluster.withClient(knowing: [0, 1]) { client in _ = try await client.stat("/") }
      try await cluster.withClient(knowing: [0]) { client in
        let error = await #expect(throws: BlocktreeError.self) { try await client.stat("/") }
        #expect(error?.isKeylessNode == true)
        _ = try await client.readMembers(of: .root)
      }
      #expect(cluster.state.withLock { $0.statMembers } == [1])
    }
  }

  @Test("A node that shows another key's credential is refused")
  func otherKey() async throws {
    try await MockCluster.run(1) { cluster in
      let other = try cluster.domain.principal(.process, "/node1", services: [.sector, .filesystem])
      cluster.state.withLock { $0.shownCredentials[0] = other.file.bytes }
      try await cluster.withClient(knowing: [0]) { client in
        let error = await #expect(throws: BlocktreeError.self) { try await client.stat("/") }
        #expect(error?.reason == .nodeRefused && error?.metadata["cause"] == "unproven")
      }
      #expect(cluster.state.withLock { $0.statMembers.isEmpty })
    }
  }

  @Test("A client learns of a revocation from another node before its first call, and remembers it")
  func revoked() async throws {
    try await MockCluster.run(2) { cluster in
      let revocation = try cluster.revocation(of: 0)
      cluster.state.withLock { ($0.leader, $0.readingFollowers, $0.statements) = (1, [0], [1: [revocation]]) }
      try await cluster.withProfile([0, 1]) { profile in
        try await withClient(profile) { client in _ = try await client.stat("/") }
        try await withClient(profile.starting(from: ["\(cluster.members[0].address)"])) { client in
          let error = await #expect(throws: BlocktreeError.self) { try await client.stat("/") }
          #expect(error?.metadata["cause"] == "revoked")
        }
      }
      #expect(cluster.state.withLock { $0.statMembers } == [1])
    }
  }

  @Test("A revocation closes the connection to its node")
  func closes() async throws {
    try await MockCluster.run(1) { cluster in
      try await cluster.withClient(knowing: [0]) { client in
        _ = try await client.stat("/")
        let connection = try #require(client.core.defaultCluster.openConnection)
        client.core.shared.trust.learn([try cluster.revocation(of: 0)])
        #expect(!connection.isUsable)
      }
    }
  }

  @Test("A profile in use needs no further proof")
  func saved() async throws {
    try await MockCluster.run(1) { cluster in
      try await cluster.withProfile([0]) { profile in
        try await withClient(profile) { client in _ = try await client.stat("/") }
        let counts = cluster.state.withLock { $0.proofCallCounts }
        try await withClient(profile) { client in _ = try await client.stat("/") }
        #expect(cluster.state.withLock { $0.proofCallCounts } == counts)
      }
    }
  }

  @Test("Paths outside a site are found in requests that the client passes on")
  func passedOn() throws {
    func foreign(_ request: some SwiftProtobuf.Message, _ method: MethodDescriptor) throws -> String? {
      try RequestPaths.firstPath(outside: path("/site"), in: request.serializedBytes(), of: method)?.description
    }
    var rename = Blocktree_V1_RenameRequest()
    (rename.from, rename.to) = ("/site/a", "/site/b")
    #expect(try foreign(rename, Blocktree_V1_FilesystemService.Method.Rename.descriptor) == nil)
    rename.to = "/site-b/x"
    var session = Blocktree_V1_FilesystemServiceSessionRequest()
    session.operations = [.with { $0.rename = rename }]
    #expect(try foreign(session, Blocktree_V1_FilesystemService.Method.Session.descriptor) == "/site-b/x")
    let write = Blocktree_V1_WriteRequest.with { $0.header.openFile = "/node1@5f1c0e9b22d1a7c4.42" }
    #expect(try foreign(write, Blocktree_V1_FilesystemService.Method.Write.descriptor) == "/node1")
    let find = Blocktree_V1_FindRequest.with { $0.scope = "/" }
    #expect(try foreign(find, Blocktree_V1_DiscoveryService.Method.Find.descriptor) == nil)
  }
}
