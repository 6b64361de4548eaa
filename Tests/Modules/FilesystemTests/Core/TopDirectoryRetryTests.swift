// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import Inodes
import Sectors
import TestClusters
import TestDomains
import Testing
import Trust

@testable import Filesystem

@Suite("A retry in a site's top directory")
struct TopDirectoryRetryTests {
  private static func append(_ name: String) -> String {
    "write { header { path: '/site/\(name)' write_mode: WRITE_MODE_APPEND ID } data: 'a' }"
  }

  /// Runs `body` with a sender for the service of `/site`. The file `/site/old` is older than the site.
  private func with(_ services: [Service], _ body: (RequestSender) async throws -> Void) async throws {
    try await DelegatedSite.with(services: services, before: { _ = try await $0.put("/site/old", [1]) }) { site in
      let filesystem = services.contains(.filesystem) ? site.siteFilesystem : site.rootFilesystem
      let session = try await filesystem.openSession(owner: path("/owner"))
      let sender = RequestSender(process: .init(filesystem), session: session)
      var failure: (any Error)?
      do { try await body(sender) } catch { failure = error }
      await sender.process.end()
      if let failure { throw failure }
    }
  }

  @Test(
    "It does not change a file that has replaced an older one",
    arguments: [
      TopDirectoryRetryTests.append("old"), "truncate { path: '/site/old' ID }",
      "write { header { path: '/site/old' write_mode: WRITE_MODE_AT_OFFSET ID } data: 'a' }",
      "set_attributes { path: '/site/old' modified_ns: 1 ID }",
    ])
  func replaced(request: String) async throws {
    try await self.with([.sector, .filesystem]) { sender in
      try await sender.send(request)
      let saved = try await sender.filesystem.put("/site/old", [2])
      try await sender.send(request)
      let info = try await sender.filesystem.stat(path("/site/old"), follow: false, for: InProcessDomain.owner)
      #expect(info.modified == saved.modified)
      #expect(try await sender.filesystem.get("/site/old") == [2])
    }
  }

  @Test("An append that has created its file is applied once")
  func created() async throws {
    try await self.with([.sector, .filesystem]) { sender in
      for _ in 1...2 { try await sender.send(Self.append("new")) }
      #expect(try await sender.filesystem.get("/site/new") == [97])
    }
  }

  @Test("At a storage-only site, an append is applied once after its file was removed or replaced")
  func storageOnly() async throws {
    try await self.with([.sector]) { sender in
      try await sender.filesystem.put("/site/new", [3])
      try await sender.send(Self.append("new"))
      try await sender.send("remove { path: '/site/new' kind: REMOVE_KIND_ANY }")
      try await sender.send(Self.append("new"))
      #expect(try await !sender.filesystem.names("/site").contains("new"))
      _ = try await sender.filesystem.move("/site/old", to: "/site/new")
      try await sender.send(Self.append("new"))
      #expect(try await sender.filesystem.get("/site/new") == [1])
    }
  }
}
