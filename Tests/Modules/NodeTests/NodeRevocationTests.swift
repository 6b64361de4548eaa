// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import DaemonClusters
import EmbeddedClusters
import GRPCCore
import SwiftProtobuf
import TestSupport
import Testing
import Transport
import Trust

@testable import BlocktreeClient

@Suite("Revoking nodes", .timeLimit(.minutes(5)))
struct NodeRevocationTests {
  /// Adds the credential of a gateway that never runs.
  private func addNode(_ path: String, replaces: Bool = false, _ owner: Client) async throws {
    _ = try await owner.issueCredential(
      .process(services: ["filesystem"]), at: path, request: Profile.credentialRequest(for: PrincipalKeys()),
      replaces: replaces)
  }

  /// The paths that the cluster's proof revokes.
  private func revoked(_ owner: Client) async throws -> [String] {
    var trust = NodeTrust(root: owner.profile.root)
    let news = try await owner.cluster.cluster.call(timeout: nil) { connection, options in
      NodeTrust.News(try await connection.discovery.getNodeProof(.init(), options: options).news)
    }
    trust.learn(news)
    return trust.revokedSerials.keys.sorted().map(\.description)
  }

  @Test("a revocation is passed on once its node is removed or has other keys, and not before")
  func withRemoval() async throws {
    try await EmbeddedCluster.with(1) { cluster in
      try await cluster.withClient { owner in
        for path in ["/a", "/b", "/c"] { try await self.addNode(path, owner) }
        let prepared = await owner.prepareRevocation(of: "/c")
        #expect(prepared.count == 1)
        try await owner.removeCredential("/a")
        try await self.addNode("/b", replaces: true, owner)
        let (revoked, unrevoked) = (try await self.revoked(owner), try await owner.cluster.unrevokedKeys())
        #expect(revoked == ["/a", "/b"] && unrevoked.isEmpty)
      }
    }
  }

  @Test("a node that was removed without a revocation is reported until it is revoked; a program is not")
  func afterwards() async throws {
    try await EmbeddedCluster.with(1) { cluster in
      try await cluster.withClient { owner in
        try await self.addNode("/a", owner)
        _ = try await owner.issueCredential(
          .process(services: ["shop"]), at: "/shop", request: Profile.credentialRequest(for: PrincipalKeys()))
        for path in ["/a", "/shop"] { try await owner.removeCredentialFile(path) }
        let keys = try await owner.cluster.unrevokedKeys()
        #expect(keys.map(\.path.description) == ["/a"])
        let wrong = keys.map { UnrevokedKey(path: $0.path, keyID: $0.keyID, serial: .max, removed: $0.removed) }
        let refusal = await #expect(throws: BlocktreeError.self) { try await owner.cluster.revoke(wrong) }
        #expect(refusal?.code == .invalidArgument)
        try await owner.cluster.revoke(keys)
        let (revoked, unrevoked) = (try await self.revoked(owner), try await owner.cluster.unrevokedKeys())
        #expect(revoked == ["/a"] && unrevoked.isEmpty)
      }
    }
  }
}
