// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import Foundation
import Inodes
import Sectors
import SwiftProtobuf
import Synchronization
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

  @Test("It does not change a file that has replaced an older one", arguments: 0..<3)
  func replaced(change: Int) async throws {
    let request = Self.changes(of: "old")[change]
    try await self.with([.sector, .filesystem]) { sender, _ in
      try await sender.send(request)
      try await sender.filesystem.put("/site/old", [2])
      try await sender.send(request)
      #expect(try await sender.filesystem.get("/site/old") == [2])
    }
  }

  @Test("It does not change the attributes of a file that has taken the name", arguments: [false, true])
  func attributes(isStorageOnly: Bool) async throws {
    try await self.with(isStorageOnly ? [.sector] : [.sector, .filesystem]) { sender, _ in
      let (filesystem, name) = (sender.filesystem, isStorageOnly ? "/site/new" : "/site/old")
      try await filesystem.put("/site/new", [2])
      let requests = [
        "set_attributes { path: '\(name)' modified_ns: 1 ID }",
        "change_extended_attribute { path: '\(name)' attribute { name: 'user.a' } change: 1 ID }",
      ]
      for (number, request) in requests.enumerated() { try await sender.send(request, id: UInt64(number + 1)) }
      _ = try await filesystem.move(isStorageOnly ? "/site/old" : "/site/new", to: name)
      let before = try await filesystem.stat(path(name), follow: false, for: sender.caller)
      for (number, request) in requests.enumerated() { try await sender.send(request, id: UInt64(number + 1)) }
      #expect(try await filesystem.stat(path(name), follow: false, for: sender.caller) == before)
    }
  }

  @Test(
    "An attempt that arrives just after the parent has committed another is not applied", arguments: ["new", "old"])
  func overtaken(name: String) async throws {
    try await self.with([.sector, .filesystem]) { sender, site in
      let late = RequestSender(process: .init(try await site.anotherSiteFilesystem()), session: sender.session)
      let gate = site.rootGate
      let answers = Mutex(0)
      gate.beforeAnswer.withLock {
        $0 = {
          gate.beforeAnswer.withLock { $0 = nil }
          let attempt = Task.detached {
            if name == "old" { try await late.filesystem.put("/site/old", [2]) }
            try await late.send(Self.append(name).replacingOccurrences(of: " ID ", with: " is_first_attempt: true ID "))
          }
          if case .success = await attempt.result { answers.withLock { $0 += 1 } }
        }
      }
      try await sender.send(Self.append(name))
      await late.process.end()
      #expect(answers.withLock { $0 } == 1)
      #expect(try await sender.filesystem.get("/site/\(name)") == (name == "old" ? [2] : [97]))
    }
  }

  @Test("An append that the parent has not applied goes to the file that has replaced the older one")
  func moved() async throws {
    try await self.with([.sector, .filesystem]) { sender, site in
      site.rootGate.loseLead()
      await #expect(throws: FilesystemError.sector(.leadershipLost)) { try await sender.send(Self.append("old")) }
      site.rootGate.open()
      try await sender.filesystem.put("/site/old", [2])
      for _ in 1...2 { try await sender.send(Self.append("old")) }
      #expect(try await sender.filesystem.get("/site/old") == [2, 97])
      let id = OperationID(session: sender.session, sequence: 1)
      #expect(try await sender.filesystem.results.cancel(id, of: path("/owner")))
    }
  }

  @Test("A cancellation covers an attempt at the parent", arguments: [false, true])
  func cancelled(wasApplied: Bool) async throws {
    try await self.with([.sector, .filesystem]) { sender, site in
      if wasApplied { site.rootGate.loseAnswers() } else { site.rootGate.refuseCommits(.notServing) }
      await #expect(throws: FilesystemError.sector(.notServing)) { try await sender.send(Self.append("old")) }
      site.rootGate.open()
      let id = OperationID(session: sender.session, sequence: 1)
      #expect(try await sender.filesystem.results.cancel(id, of: path("/owner")) == wasApplied)
      if wasApplied {
        try await sender.send(Self.append("old"))
      } else {
        await #expect(throws: FilesystemError.sector(.operationTooOld)) { try await sender.send(Self.append("old")) }
      }
      #expect(try await sender.filesystem.get("/site/old") == (wasApplied ? [1, 97] : [1]))
    }
  }

  @Test("A change of the site's own file, and its retry, do not need the parent cluster", arguments: 0..<3)
  func outage(change: Int) async throws {
    let request = Self.changes(of: "new")[change]
    try await self.with([.sector, .filesystem]) { sender, site in
      try await sender.filesystem.put("/site/new", [3])
      #expect(try await sender.filesystem.get("/site/new") == [3])
      site.rootGate.cutOff()
      for _ in 1...2 {
        #expect(try await sender.send(request).size == 2)
        try await sender.send("set_attributes { path: '/site/new' modified_ns: 1 ID }", id: 2)
      }
    }
  }

  @Test(
    "At a storage-only site, an append that has failed before a drain is applied once after it",
    arguments: ["f", "d/f", "d/new"], [false, true])
  func drained(name: String, wasApplied: Bool) async throws {
    try await self.with([.sector]) { sender, site in
      try await sender.filesystem.makeDirectory("/site/d")
      for existing in ["/site/f", "/site/d/f"] { try await sender.filesystem.put(existing, []) }
      if wasApplied { site.siteGate.loseAnswers() } else { site.siteGate.refuseCommits(.notServing) }
      await #expect(throws: FilesystemError.sector(.notServing)) { try await sender.send(Self.append(name)) }
      site.siteGate.open()
      try await site.drain()
      for _ in 1...2 { try await sender.send(Self.append(name)) }
      #expect(try await sender.filesystem.get("/site/\(name)") == [97])
    }
  }

  @Test(
    "At a storage-only site, a change of names that has failed before a drain is applied once after it",
    arguments: [
      ("remove { path: '/site/d/f' kind: REMOVE_KIND_ANY ID }", nil),
      ("rename { from: '/site/d/f' to: '/site/d/g' ID }", nil),
      ("write { header { path: '/site/d/f' ID } data: 'a' }", [97]),
    ] as [(String, [UInt8]?)], [false, true])
  func namesDrained(change: (request: String, content: [UInt8]?), wasApplied: Bool) async throws {
    try await self.with([.sector]) { sender, site in
      let filesystem = sender.filesystem
      try await filesystem.makeDirectory("/site/d")
      try await filesystem.put("/site/d/f", [1])
      if wasApplied { site.siteGate.loseAnswers() } else { site.siteGate.refuseCommits(.notServing) }
      await #expect(throws: FilesystemError.sector(.notServing)) { try await sender.send(change.request) }
      site.siteGate.open()
      try await site.drain()
      if !wasApplied { try await sender.send(change.request) }
      #expect((try? await filesystem.get("/site/d/f")) == change.content)
      try await filesystem.put("/site/d/f", [2])
      try await sender.send(change.request)
      #expect(try await filesystem.get("/site/d/f") == [2])
    }
  }

  @Test("If the drained site is gone, the outcome is unknown")
  func gone() async throws {
    try await self.with([.sector]) { sender, site in
      try await sender.filesystem.put("/site/f", [])
      site.siteGate.loseAnswers()
      await #expect(throws: FilesystemError.sector(.notServing)) { try await sender.send(Self.append("f")) }
      site.siteGate.open()
      try await site.drain()
      site.siteGate.cutOff()
      await #expect(throws: FilesystemError.sector(.operationTooOld)) { try await sender.send(Self.append("f")) }
      #expect(try await sender.filesystem.get("/site/f") == [97])
    }
  }

  @Test("A gateway that has moved to the parent cluster refuses the site's sessions, although the parent knows them")
  func gateway() async throws {
    try await self.with([.sector, .filesystem]) { sender, site in
      let removal = "remove { path: '/site/d/f' kind: REMOVE_KIND_ANY ID }"
      try await sender.filesystem.makeDirectory("/site/d")
      try await sender.filesystem.put("/site/d/f", [1])
      try await sender.send(removal)
      try await sender.filesystem.put("/site/d/f", [2])
      try await site.drain()
      // The root's service stands for the gateway, for which an earlier change has registered the session.
      try await site.root.register(session: sender.session, owner: path("/owner"))
      let moved = RequestSender(process: .init(site.rootFilesystem), session: sender.session)
      await #expect(throws: FilesystemError.sector(.sessionUnknown)) { try await moved.send(removal) }
      await moved.process.end()
      #expect(try await site.rootFilesystem.get("/site/d/f") == [2])
    }
  }

  @Test("The node of a drained site applies an append once")
  func retired() async throws {
    try await self.with([.sector, .filesystem]) { sender, site in
      try await sender.filesystem.put("/site/f", [])
      try await site.drain()
      for _ in 1...2 { try await sender.send(Self.append("f")) }
      #expect(try await site.rootFilesystem.get("/site/f") == [97])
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
