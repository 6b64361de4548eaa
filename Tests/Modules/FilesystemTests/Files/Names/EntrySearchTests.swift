// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import Foundation
import Inodes
import TestClusters
import TestDomains
import Testing
import Trust

@testable import Filesystem

@Suite("Searches for credentials and the trash")
struct EntrySearchTests {
  private static let bob = CallerIdentity.principal(path("/open/bob"))

  private func search(
    _ subject: Blocktree_V1_SearchSubject, in filesystem: Filesystem, at start: String = "/", after cursor: String = "",
    checksKeys: Bool = false, as caller: CallerIdentity = InProcessDomain.owner
  ) async throws -> [String] {
    var request = Blocktree_V1_FindEntriesRequest()
    (request.path, request.subject, request.cursor, request.checksKeys) = (
      start, subject, Data(cursor.utf8), checksKeys
    )
    var lines: [String] = []
    repeat {
      var search = try await EntrySearch(request, filesystem.parts.listings, for: caller)
      let page = try await search.page()
      lines += page.entries.map { "\($0.kind) \($0.relativePath)" }
      request.cursor = page.nextCursor
    } while !request.cursor.isEmpty
    return lines
  }

  private func discard(_ text: String, _ filesystem: Filesystem) async throws {
    try await filesystem.put(text, [1])
    _ = try await filesystem.remove(path(text), expecting: .any, keeping: .withContents, filesystem.asOwner)
  }

  private func withTree(_ body: (InProcessDomain, Filesystem) async throws -> Void) async throws {
    try await InProcessDomain.withFilesystem { domain, filesystem in
      var change = AttributeChange()
      change.trash = try TrashRule(keptSeconds: 86_400)
      _ = try await filesystem.setAttributes(.root, follow: true, change, filesystem.asOwner)
      for name in ["/open", "/open/deep", "/plain", "/plain/sub"] {
        try await filesystem.makeDirectory(name, mode: 0o777)
      }
      for name in ["/closed", "/vacant"] { try await filesystem.makeDirectory(name, mode: 0o700) }
      for name in ["/open/bob", "/open/deep/cy", "/closed/ann"] {
        try await filesystem.add(domain.principal(.user, name))
      }
      try await body(domain, filesystem)
    }
  }

  @Test("A caller finds the credentials in the directories that the caller may list, from any cursor")
  func credentials() async throws {
    try await self.withTree { _, filesystem in
      let all = try await self.search(.credentials, in: filesystem).map { $0.replacing("credential ", with: "") }
      #expect(Set(all).isSuperset(of: ["/closed/ann", "/open/bob", "/open/deep/cy"]))
      let seen = try await self.search(.credentials, in: filesystem, as: Self.bob)
      #expect(seen == all.filter { $0 != "/closed/ann" }.map { "credential \($0)" })
      for (index, cursor) in all.enumerated() {
        let rest = try await self.search(.credentials, in: filesystem, after: cursor)
        #expect(rest == all.dropFirst(index + 1).map { "credential \($0)" })
      }
      #expect(try await self.search(.credentials, in: filesystem, at: "/open/deep") == ["credential /cy"])
      await #expect(throws: FilesystemError.permissionDenied) {
        try await self.search(.credentials, in: filesystem, at: "/closed", as: Self.bob)
      }
    }
  }

  @Test("The guide leaves out directories without credentials, unless they lead to a cut-off one that must be checked")
  func guide() async throws {
    try await self.withTree { _, filesystem in
      try await filesystem.put("/plain/sub/file", [1])
      _ = try await filesystem.grantPermission(
        path("/plain/sub"), to: .principal(path("/open/bob")), .read, withKey: true, filesystem.asOwner)
      _ = try await filesystem.cutOff(path("/plain/sub"), true, filesystem.asOwner)
      for checksKeys in [false, true] {
        let guide = try await SearchGuide(forCredentialsIn: filesystem, checksKeys: checksKeys)
        for (name, isEntered) in [("/open", true), ("/vacant", false), ("/plain", checksKeys)] {
          let info = try await filesystem.stat(path(name), follow: false, for: InProcessDomain.owner)
          #expect(guide.mustEnter(info.fileID, at: path(name)) == isEntered, "\(name)")
        }
      }
      #expect(try await self.search(.credentials, in: filesystem, checksKeys: true).contains("unreadable /plain/sub"))
    }
  }

  @Test("Closed directories look the same with and without a trash, also after expiry has unmarked them")
  func trash() async throws {
    try await self.withTree { _, filesystem in
      for name in ["/closed/a", "/plain/sub/b"] { try await self.discard(name, filesystem) }
      for _ in 0..<2 {
        #expect(try await self.search(.trash, in: filesystem) == ["trash /closed", "trash /plain/sub"])
        let seen = try await self.search(.trash, in: filesystem, as: Self.bob)
        #expect(seen == ["closed /", "closed /closed", "trash /plain/sub", "closed /vacant"])
        _ = try await filesystem.trashKeeper.scan(elapsed: 0)
      }
      try await self.discard("/open/deep/c", filesystem)
      #expect(try await self.search(.trash, in: filesystem, at: "/open") == ["trash /deep"])
    }
  }

  @Test(
    "A silent site is named with its nodes, and not entered", arguments: [[Service.sector], [.sector, .filesystem]])
  func site(services: [Service]) async throws {
    try await DelegatedSite.with(services: services) { site in
      site.siteGate.cutOff()
      let found = try await self.search(.credentials, in: site.rootFilesystem)
      #expect(found.filter { $0.contains("/site") } == ["delegated /site", "credential /site/nas1"])
    }
  }
}
