// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import Foundation
import Routes
import SwiftProtobuf
import Synchronization
import TestDomains
import TestSupport
import Testing
import Trust

@testable import BlocktreeClient
@testable import ClientFixtures

@Suite("A client whose remembered site declines its calls", .timeLimit(.minutes(15)))
struct RouteCheckTests {
  /// Runs the root cluster, the cluster of /site, and a client that knows both and has made a change at the site.
  private func withSite(
    _ body: (_ root: MockCluster, _ site: MockCluster, Client) async throws -> Void
  ) async throws {
    try await MockCluster.run(1) { root in
      try await MockCluster.run(1, in: "/site", of: root.domain) { site in
        root.redirect(to: site) { $0.hasPrefix("/site/") }
        try await withDirectory { directory in
          try root.domain.makeProfile(
            at: "\(directory)/profile", path: "/ann", authority: nil,
            processes: (site.members + root.members).map { .init(path: $0.path, addresses: ["\($0.address)"]) })
          try await withClient(Profile(contentsOf: "\(directory)/profile")) { client in
            var client: Client = client
            client.timeout = .seconds(300)
            try await client.makeDirectory("/site/first")
            try await body(root, site, client)
          }
        }
      }
    }
  }

  private func asked(_ cluster: MockCluster) -> [String] { cluster.state.withLock { $0.askedPaths } }
  private func files(_ cluster: MockCluster) -> [String] { cluster.state.withLock { $0.files.keys.sorted() } }

  @Test(
    "The parent serves a former site's path, and later calls skip that site",
    arguments: ["NOT_SERVING", "PEER_UNREACHABLE", "NOT_LEADER"])
  func removed(_ reason: String) async throws {
    try await self.withSite { root, site, client in
      root.state.withLock { $0.redirect = nil }
      site.state.withLock { $0.refusal = Declined(reason: reason) }
      _ = try await client.stat("/site/first")
      let count: Int = self.asked(site).count
      try await client.makeDirectory("/site/second")
      #expect(self.files(root) == ["/site/second"] && self.asked(site).count == count)
    }
  }

  @Test("A change goes to the parent if the removed node says that it has done nothing")
  func refusedChange() async throws {
    try await self.withSite { root, site, client in
      root.state.withLock { $0.redirect = nil }
      site.state.withLock { $0.refusal = Declined(reason: "NOT_SERVING", cause: "REMOVED") }
      try await client.makeDirectory("/site/second")
      #expect(self.files(root) == ["/site/second"] && self.files(site) == ["/site/first"])
    }
  }

  @Test("A change that the site may have made stays there, but the next one goes to the parent")
  func uncertainChange() async throws {
    try await self.withSite { root, site, client in
      root.state.withLock { $0.redirect = nil }
      site.state.withLock { $0.refusal = Declined(reason: "NOT_SERVING") }
      async let change = client.makeDirectory("/site/second")
      try await eventually("the route is withdrawn") {
        client.core.next(RouteSearch(path("/site/third")), .files)?.step.directory == .root
      }
      try await client.makeDirectory("/site/third")
      site.state.withLock { $0.refusal = nil }
      _ = try await change
      #expect(self.files(root) == ["/site/third"] && self.files(site) == ["/site/first", "/site/second"])
    }
  }

  @Test("While the site exists, the call waits for it", arguments: ["/site", "/site/first"])
  func restarting(_ target: String) async throws {
    try await self.withSite { root, site, client in
      let count: Int = self.asked(root).count
      site.state.withLock { ($0.refusal, $0.infos[target]) = (Declined(reason: "NOT_SERVING"), Self.marked) }
      async let info = client.stat(target)
      try await eventually("the client has asked the parent") { self.asked(root).count > count }
      site.state.withLock { $0.refusal = nil }
      let size: UInt64 = try await info.size
      #expect(size == Self.marked.size)
    }
  }

  private static var marked: Blocktree_V1_FileInfo { MockCluster.info(.init(inode: 9, bytes: [1, 2, 3])) }

  @Test("A withdrawn directory of the profile is the last resort, until a redirect names it again")
  func withdrawn() {
    let (site, now) = (path("/site"), RouteTime(nanoseconds: 1))
    var routes: ClientRoutes = ClientRoutes([site, .root])
    routes.withdraw(site)
    #expect(routes.directories(above: site, now).fresh == [.root])
    #expect(routes.directories(above: site, now).expired == [site])
    routes.learn(site, for: .zero, now)
    #expect(routes.directories(above: site, now).fresh == [site, .root])
  }
}
