// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import Foundation
import Inodes
import Sectors
import SwiftProtobuf
import TestClusters
import TestDomains
import Testing
import Transport
import Trust

@testable import Filesystem

@Suite("A retry in a site's top directory")
struct TopDirectoryRetryTests {
  private static func append(_ name: String) -> String {
    "write { header { path: '/site/\(name)' write_mode: WRITE_MODE_APPEND ID } data: 'a' }"
  }

  private static func changes(of name: String) -> [String] {
    [
      Self.append(name), "truncate { path: '/site/\(name)' size: 2 ID }",
      "write { header { path: '/site/\(name)' write_mode: WRITE_MODE_AT_OFFSET offset: 1 ID } data: 'a' }",
    ]
  }

  private static func first(_ request: String) -> String {
    request.replacingOccurrences(of: " ID ", with: " is_first_attempt: true ID ")
  }

  /// Runs `body` with a sender for the service of `/site`. The file `/site/old` is older than the site.
  private func with(_ services: [Service], _ body: (RequestSender, DelegatedSite) async throws -> Void) async throws {
    try await DelegatedSite.with(services: services, before: { _ = try await $0.put("/site/old", [1]) }) { site in
      let filesystem = services.contains(.filesystem) ? site.siteFilesystem : site.rootFilesystem
      let session = try await filesystem.openSession(owner: path("/owner"))
      let sender = RequestSender(process: .init(filesystem), session: session, abandonment: CallAbandonment())
      var failure: (any Error)?
      do { try await body(sender, site) } catch { failure = error }
      await sender.process.end()
      if let failure { throw failure }
    }
  }

  @Test("It does not change a file that has replaced an older one", arguments: 0..<3, [false, true])
  func replaced(change: Int, isOvertaken: Bool) async throws {
    let request = Self.changes(of: "old")[change]
    try await self.with([.sector, .filesystem]) { sender, _ in
      try await sender.send(isOvertaken ? request : Self.first(request))
      try await sender.filesystem.put("/site/old", [2])
      try await sender.send(isOvertaken ? Self.first(request) : request)
      #expect(try await sender.filesystem.get("/site/old") == [2])
    }
  }

  @Test("An append that has created its file is applied once", arguments: [false, true])
  func created(isOvertaken: Bool) async throws {
    let attempts = [Self.first(Self.append("new")), Self.append("new")]
    try await self.with([.sector, .filesystem]) { sender, _ in
      try await sender.send(attempts[isOvertaken ? 1 : 0])
      try await sender.send(attempts[isOvertaken ? 0 : 1])
      #expect(try await sender.filesystem.get("/site/new") == [97])
    }
  }

  @Test("A first attempt that the node runs again is applied once")
  func runAgain() async throws {
    let request = try Blocktree_V1_FilesystemOperation(
      textFormatString: Self.first(Self.append("new")).replacingOccurrences(of: " ID ", with: " "))
    try await self.with([.sector, .filesystem]) { sender, _ in
      var write = request.write
      write.header.operation = .with { ($0.session, $0.sequence) = (Data(sender.session), 1) }
      let call = sender.droppable
      for _ in 1...2 {
        _ = try await sender.handler.writeInOneMessage(write, Invocation(caller: sender.caller, droppable: call))
      }
      #expect(try await sender.filesystem.get("/site/new") == [97])
    }
  }

  @Test("Only a retry needs the parent cluster", arguments: 0..<3)
  func outage(change: Int) async throws {
    let request = Self.changes(of: "new")[change]
    try await self.with([.sector, .filesystem]) { sender, site in
      try await sender.filesystem.put("/site/new", [3])
      #expect(try await sender.filesystem.get("/site/new") == [3])
      site.rootGate.cutOff()
      await #expect(throws: FilesystemError.self) { try await sender.send(request, id: 2) }
      #expect(try await sender.filesystem.get("/site/new") == [3])
      #expect(try await sender.send(Self.first(request)).size == 2)
      try await sender.send("set_attributes { path: '/site/new' modified_ns: 1 ID }", id: 3)
      site.rootGate.open()
      #expect(try await sender.send(request).size == 2)
    }
  }

  @Test("At a storage-only site, an append is applied once after a drain", arguments: ["f", "d/f", "new", "d/new"])
  func drained(name: String) async throws {
    try await self.with([.sector]) { sender, site in
      try await sender.filesystem.makeDirectory("/site/d")
      for existing in ["/site/f", "/site/d/f"] { try await sender.filesystem.put(existing, []) }
      try await sender.send(Self.first(Self.append(name)))
      try await site.drain()
      try await sender.send(Self.append(name))
      #expect(try await sender.filesystem.get("/site/\(name)") == [97])
    }
  }

  @Test("At a storage-only site, an append is applied once after its file was removed or replaced")
  func storageOnly() async throws {
    try await self.with([.sector]) { sender, _ in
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
