// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import EmbeddedClusters
import Node
import TestSupport
import Testing
import Trust

@Suite("The recovery of the owner", .needsMake, .timeLimit(.minutes(10)))
struct OwnerRecoveryTests {
  @Test("a site keeps the credential of a person who has just got the root directory")
  func ownerAtSite() async throws {
    try await EmbeddedCluster.with { cluster in
      try await withClient(Profile(contentsOf: cluster.profileDirectory)) { owner in
        try await owner.makeDirectory("/site")
        try await cluster.add(to: "/site")
        try await owner.makeDirectory("/site/people")
        _ = try await cluster.addUser("/site/people/ida")
        try await owner.setAttributes("/", AttributeChanges(owner: "/site/people/ida"))
        let error = await #expect(throws: BlocktreeError.self) { try await owner.removeCredential("/site/people/ida") }
        #expect(error?.reason?.rawValue == "LAST_OWNER")
      }
    }
  }

  @Test("the root key and an address make a new owner, and lock out only the former one")
  func recovery() async throws {
    try await EmbeddedCluster.with { cluster in
      let (ann, lost) = (try await cluster.addUser("/ann"), try Profile(contentsOf: cluster.profileDirectory))
      _ = try await withClient(lost) { try await $0.write([1], to: "/note") }
      let directory = cluster.profileDirectory + "-new"
      let recovery = try OwnerProfileRecovery(rootKey: cluster.directory(0).rootKey, addressesFrom: directory)
      let address = try #require(cluster.knownAddress(of: 0))
      try await withClient(recovery.profile.starting(from: [address])) { client in
        let taken = await #expect(throws: BlocktreeError.self) {
          try await recovery.run(as: "/ann", into: directory, client)
        }
        #expect(taken?.code == .alreadyExists)
        let reset = try await recovery.run(as: nil, into: directory, client).reset.get()
        #expect(reset.nodes.map(\.path.description) == [cluster.path(of: 0)] && reset.unlistedSites.isEmpty)
        #expect(reset.nodes.allSatisfy { $0.end > reset.serial })
      }
      let refusal = await #expect(throws: BlocktreeError.self) { try await withClient(lost) { try await $0.stat("/") } }
      #expect(refusal?.reason == .credentialRefused)
      #expect(try await withClient(ann) { try await $0.readAll("/note").bytes } == [1])
      _ = try await withClient(Profile(contentsOf: directory)) {
        try await $0.issueCredential(.user, at: "/bob", request: Profile.makeKeysAndRequest(at: directory + "-bob"))
      }
    }
  }
}
