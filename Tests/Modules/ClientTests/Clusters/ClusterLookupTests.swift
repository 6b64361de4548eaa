// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import Foundation
import GRPCCore
import SwiftProtobuf
import Synchronization
import TestDomains
import TestSupport
import Testing
import Trust

@testable import BlocktreeClient
@testable import ClientFixtures

@Suite("Finding a site that declines queries", .timeLimit(.minutes(15)))
struct ClusterLookupTests {
  /// Runs the root cluster, which serves all files, and two storage-only nodes in /site.
  private func withSite(_ body: (_ root: MockCluster, _ site: MockCluster) async throws -> Void) async throws {
    try await MockCluster.run(1) { root in
      try await MockCluster.run(2, in: "/site", of: root.domain) { site in
        let redirect: Blocktree_V1_FindResponse = .with {
          ($0.redirect.directory, $0.redirect.lifetimeMs) = ("/site", 30_000)
          $0.redirect.processes = site.members.map { member in
            .with { ($0.path, $0.addresses) = (member.path, ["\(member.address)"]) }
          }
        }
        root.state.withLock { state in
          state.findings = { _ in redirect }
          state.infos = ["/site": Self.directory(servedBy: 7), "/site/work": Self.directory(servedBy: 0)]
        }
        site.state.withLock { $0.refusal = Declined(reason: "NOT_SERVING") }
        try await body(root, site)
      }
    }
  }

  private static func directory(servedBy generation: UInt64) -> Blocktree_V1_FileInfo {
    var info: Blocktree_V1_FileInfo = MockCluster.info(.init(inode: 2, bytes: []), isDirectory: true)
    info.servedByGeneration = generation
    return info
  }

  @Test("The site is found, also if one of its nodes is down")
  func found() async throws {
    try await self.withSite { root, site in
      await site.members[1].end()
      try await root.withClient(knowing: [0]) { client in
        // The second lookup starts at the remembered site.
        for target in ["/site/work", "/site/work/file"] {
          let cluster: ClusterClient = try await client.cluster(serving: target)
          #expect(cluster.home == path("/site"))
        }
      }
    }
  }

  @Test("No cluster is guessed if stat fails, or shows a deeper site", arguments: [false, true])
  func unconfirmed(statFails: Bool) async throws {
    try await self.withSite { root, site in
      root.state.withLock { state in
        state.infos["/site/work"] = Self.directory(servedBy: statFails ? 0 : 8)
        // A malformed answer fails only the stat.
        if statFails { state.infos["/site/work"]?.contentToken = "!" }
      }
      try await root.withClient(knowing: [0]) { client in
        async let cluster = client.cluster(serving: "/site/work")
        try await eventually("the client has called stat") {
          root.state.withLock { $0.askedPaths.contains("/site/work") }
        }
        site.state.withLock { $0.refusal = Declined(reason: "PERMISSION_DENIED", code: .permissionDenied) }
        do {
          let home: TreePath = try await cluster.home
          Issue.record("the lookup has named \(home)")
        } catch let error as BlocktreeError {
          #expect(error.reason == .permissionDenied)
        }
      }
    }
  }

  @Test("A sealed read needs no stat to find the site that stores its file")
  func sealed() async throws {
    try await self.withSite { root, site in
      let store: SealedStore = try SealedStore(of: root.domain, generation: 7, in: "/site")
      site.state.withLock { $0.sealed = store }
      try await root.withClient(knowing: [0]) { client in
        let file: FileID = FileID(generation: 7, inode: 4)
        let sectors: SectorClient = try await client.sectors(storing: file, at: "/site/work/file")
        #expect(sectors.home == path("/site"))
      }
      #expect(root.state.withLock { $0.askedPaths }.isEmpty)
    }
  }
}
