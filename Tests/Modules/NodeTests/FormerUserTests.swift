// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import DaemonClusters
import EmbeddedClusters
import Testing
import Trust

@testable import BlocktreeClient

@Suite("The path of a removed user", .timeLimit(.minutes(5)))
struct FormerUserTests {
  @Test("the library gives it to a new user only on request, and refuses an invitation at once")
  func reuse() async throws {
    try await EmbeddedCluster.with(1) { cluster in
      try await cluster.withClient { owner in
        _ = try await owner.issueCredential(.user, at: "/ann", request: Profile.credentialRequest(for: PrincipalKeys()))
        try await owner.removeCredential("/ann")
        let request = try Profile.credentialRequest(for: PrincipalKeys())
        let error = await #expect(throws: BlocktreeError.self) {
          try await owner.issueCredential(.user, at: "/ann", request: request)
        }
        #expect(error?.reason == .formerPrincipal)

        struct Opened: Error {}
        let refusal = await #expect(throws: BlocktreeError.self) {
          try await owner.invite(.init(.user, at: "/ann", lifetime: .seconds(60))) { _ in throw Opened() }
        }
        #expect(refusal?.reason == .formerPrincipal)
        let bob = try await cluster.addUser("/bob")
        let answer = try await withClient(bob) { try await $0.credentialAnswer(at: "/ann") }
        #expect(!answer.hasFormerUser_p, "only operators learn of removed users")

        _ = try await owner.issueCredential(.user, at: "/ann", request: request, replaces: true)
      }
    }
  }
}
