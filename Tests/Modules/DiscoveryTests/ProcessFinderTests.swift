// SPDX-License-Identifier: Apache-2.0

import Discovery
import Filesystem
import Routes
import Synchronization
import TestDomains
import TestSupport
import Testing
import Trust

@Suite("Lookups by a process")
struct ProcessFinderTests {
  private func fill(_ tree: TwoClusters) async throws {
    try await tree.makeDirectory("/open")
    try await tree.add(.process, "/open/p1", [.relay])
    try await tree.add(.user, "/ann")
    try await tree.add(.user, "/site/bob")
    try await tree.makeDirectory("/site/deep")
    try await tree.makeDirectory("/site/empty")
    try await tree.add(.process, "/site/deep/q", [.relay])
  }

  private func found(_ search: ProcessFinder.SearchResult) -> [String]? {
    guard case .found(let found) = search.outcome else { return nil }
    return found.processes.map(\.path.description)
  }

  @Test("A lookup in the own cluster needs no messages, and one in another cluster needs them once")
  func journeys() async throws {
    try await TwoClusters.with { tree in
      try await self.fill(tree)
      let routes = tree.root.routes
      #expect(self.found(try await routes.find(.contained, .relay, path("/open"))) == ["/open/p1"])
      #expect(tree.calls.count("/site/nas1") == 0)
      for _ in 0..<3 {
        #expect(self.found(try await routes.find(.contained, .relay, path("/site/deep"))) == ["/site/deep/q"])
        #expect(tree.calls.count("/site/nas1") == 1)
      }
      let scopes = routes.list(countMax: 100).routes.map(\.known.scope)
      #expect(scopes.contains(path("/site/deep")))
      #expect(routes.list(countMax: 1).routes.count == 1)
      #expect(routes.list(countMax: 1).total >= 1)
    }
  }

  @Test("The nearest process can be further up than the cluster that was asked last")
  func nearestAbove() async throws {
    try await TwoClusters.with { tree in
      try await self.fill(tree)
      let mail = try Service("mail")
      try await tree.add(.process, "/r1", [mail])
      let scope = path("/site/empty")
      #expect(self.found(try await tree.root.routes.find(.nearest, mail, scope)) == ["/r1"])
      #expect(self.found(try await tree.site.routes.find(.nearest, mail, scope)) == ["/r1"])
      #expect(
        self.found(try await tree.site.routes.find(.nearest, .relay, path("/site/deep"))) == ["/site/deep/q"])
      #expect(self.found(try await tree.site.routes.find(.nearest, .sector, scope)) == ["/site/nas1"])
    }
  }

  @Test("Concurrent equal lookups share one search, which continues if one caller gives up")
  func coalesces() async throws {
    try await TwoClusters.with { tree in
      try await self.fill(tree)
      let routes = tree.root.routes
      tree.calls.hold()
      let gaveUp = Task { try await routes.find(.contained, .relay, path("/site/deep")) }
      try await eventually { tree.calls.count("/site/nas1") == 1 }
      try await withThrowingTaskGroup(of: ProcessFinder.SearchResult.self) { group in
        for _ in 0..<20 { group.addTask { try await routes.find(.contained, .relay, path("/site/deep")) } }
        gaveUp.cancel()
        await #expect(throws: CancellationError.self) { try await gaveUp.value }
        tree.calls.letGo()
        for try await search in group { #expect(self.found(search) == ["/site/deep/q"]) }
      }
      #expect(tree.calls.count("/site/nas1") == 1)
    }
  }

  @Test("A failed search names the directory where it ended, and the next lookup starts again")
  func failures() async throws {
    try await TwoClusters.with { tree in
      try await self.fill(tree)
      tree.calls.set("/site/nas1", isReachable: false)
      let scope = path("/site/deep")
      let search = try await tree.root.routes.find(.contained, .relay, scope)
      #expect(search.outcome == .failed(.unreachable(path("/site"), hop: 1)))
      #expect(search.explanation.contains(.unreachable(path("/site/nas1"))))
      tree.calls.set("/site/nas1", isReachable: true)
      #expect(self.found(try await tree.root.routes.find(.contained, .relay, scope)) == ["/site/deep/q"])
    }
  }

  @Test("Credential files are found in any cluster, and failures are distinguished from missing files")
  func credentials() async throws {
    try await TwoClusters.with { tree in
      try await self.fill(tree)
      func bytes(_ text: String) throws -> [UInt8] { try tree.principal(text).file.bytes }
      let (root, site) = (tree.root.routes, tree.site.routes)
      #expect(try await root.readCredential(path("/site/deep/q"))?.file == bytes("/site/deep/q"))
      #expect(try await site.readCredential(path("/ann"))?.file == bytes("/ann"))
      #expect(try await site.readCredential(path("/site/bob"))?.file == bytes("/site/bob"))
      #expect(try await site.readCredential(path("/site/old/eve"))?.file == bytes("/site/old/eve"))
      #expect(try await site.readCredential(path("/site/old/nobody"))?.file == nil)
      #expect(try await root.readCredential(path("/site/deep/nobody"))?.file == nil)
      #expect(try await site.readCredential(path("/nobody"))?.file == nil)
      tree.calls.set("/site/nas1", isReachable: false)
      tree.calls.set("/node1", isReachable: false)
      await #expect(throws: ProcessSearch.SearchFailure.self) { try await root.readCredential(path("/site/deep/q")) }
      await #expect(throws: ProcessSearch.SearchFailure.self) { try await site.readCredential(path("/ann")) }
    }
  }

  @Test("When a caller is redirected upwards, the process learns the route in the background, once")
  func learning() async throws {
    try await TwoClusters.with { tree in
      try await self.fill(tree)
      let query = FindQuery(kind: .contained, service: .relay, scope: path("/other/place"))
      tree.calls.hold()
      for _ in 0..<10 {
        guard case .redirect(let redirect)? = tree.site.routes.answerFromKnownRoutes(query, mayRead: false) else {
          Issue.record("no redirect")
          return
        }
        #expect(redirect.directory == .root)
      }
      try await eventually { tree.calls.count("/node1") == 1 }
      tree.calls.letGo()
      #expect(tree.calls.count("/node1") == 1)
    }
  }

  @Test("Shutdown ends all waiting lookups")
  func ends() async throws {
    var routes: ProcessFinder?
    try await TwoClusters.with { tree in
      try await self.fill(tree)
      routes = tree.root.routes
    }
    await #expect(throws: CancellationError.self) {
      _ = try await routes?.find(.contained, .relay, path("/site/deep"))
    }
  }
}
