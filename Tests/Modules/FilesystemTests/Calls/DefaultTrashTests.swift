// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import Inodes
import Sectors
import SwiftProtobuf
import TestClusters
import TestDomains
import Testing
import Transport
import Trust

@testable import Filesystem

@Suite("The trash is the default of requests", .timeLimit(.minutes(5)))
struct DefaultTrashTests {
  private static let former: [UInt8] = [1, 2, 3]
  /// Each takes the content of `/f`. `#` stands for further fields.
  private static let changes = [
    "write { header { path: '/f' write_mode: WRITE_MODE_REPLACE # ID } data: 'new' }",
    "rename { from: '/other' to: '/f' # ID }", "remove { path: '/f' # ID }", "truncate { path: '/f' # ID }",
  ]

  private func withFile(_ body: (RequestSender) async throws -> Void) async throws {
    try await RequestSender.with { _, sender, _ in
      try await sender.send("set_attributes { path: '/' trash { kept_seconds: 86400 } }")
      try await sender.filesystem.put("/f", Self.former)
      try await sender.filesystem.put("/other", [4])
      try await body(sender)
    }
  }

  private func trash(of directory: String = "/", _ sender: RequestSender) async throws -> [String] {
    let request = Blocktree_V1_ListRequest.with { ($0.path, $0.trash) = (directory, true) }
    return try await sender.handler.list(request, sender.invocation).entries.map(\.name)
  }

  @Test("A plain request keeps the content, and a retry cannot make it permanent", arguments: changes)
  func plain(change: String) async throws {
    try await self.withFile { sender in
      try await sender.send(change.replacing("#", with: ""))
      await #expect(throws: FilesystemError.sector(.operationReused)) {
        try await sender.send(change.replacing("#", with: "permanent: true"))
      }
      let item = try #require(try await self.trash(sender).first)
      #expect(try await sender.filesystem.get("/\(item)") == Self.former)
    }
  }

  @Test("A permanent request keeps nothing", arguments: changes)
  func permanent(change: String) async throws {
    try await self.withFile { sender in
      try await sender.send(change.replacing("#", with: "permanent: true"))
      #expect(try await self.trash(sender).isEmpty)
    }
  }

  @Test("Without the parent cluster, only a permanent request empties a file in a site's top directory")
  func parentUnreachable() async throws {
    let keepFiles: (Filesystem) async throws -> Void = { filesystem in
      var change = AttributeChange()
      change.trash = try TrashRule(keptSeconds: 86_400)
      _ = try await filesystem.setAttributes(path("/site"), follow: true, change, filesystem.asOwner)
    }
    try await DelegatedSite.with(before: keepFiles) { site in
      let session = try await site.siteFilesystem.openSession(owner: path("/owner"))
      let sender = RequestSender(process: .init(site.siteFilesystem), session: session, abandonment: CallAbandonment())
      var failure: (any Error)?
      do { try await self.emptyFilesDuringOutage(of: site.rootGate, sender) } catch { failure = error }
      await sender.process.end()
      if let failure { throw failure }
    }
  }

  private func emptyFilesDuringOutage(of parent: Gate, _ sender: RequestSender) async throws {
    for file in ["/site/kept", "/site/scratch"] { try await sender.filesystem.put(file, Self.former) }
    // Reading a file caches its name.
    for file in ["/site/kept", "/site/scratch"] { _ = try await sender.filesystem.get(file) }
    let plain = "truncate { path: '/site/kept' ID }"
    parent.cutOff()
    await #expect(throws: FilesystemError.parentUnreachable) { try await sender.send(plain) }
    #expect(try await sender.filesystem.get("/site/kept") == Self.former)
    try await sender.send("truncate { path: '/site/scratch' permanent: true ID }", id: 2)
    #expect(try await sender.filesystem.get("/site/scratch").isEmpty)

    parent.open()
    try await sender.send(plain, id: 3)
    #expect(try await sender.filesystem.get("/site/kept").isEmpty)
    let items = try await self.trash(of: "/site", sender)
    #expect(items.count == 1)
    let item = try #require(items.first)
    #expect(try await sender.filesystem.get("/site/\(item)") == Self.former)
  }

  @Test("A copy keeps the file that it replaces, unless it is permanent", arguments: [false, true])
  func copy(isPermanent: Bool) async throws {
    try await self.withFile { sender in
      let request = Blocktree_V1_CopyRequest.with {
        ($0.source, $0.header.path, $0.header.writeMode, $0.header.permanent) = ("/other", "/f", .replace, isPermanent)
      }
      _ = try await CopyCall(sender.handler, request, by: sender.caller).run { _ in }
      #expect(try await self.trash(sender).count == (isPermanent ? 0 : 1))
    }
  }

  @Test(
    "A permanent removal deletes the versions, unless it leaves them",
    arguments: [
      ("", 2), ("permanent: true", 0), ("with_versions: true", 0), ("permanent: true leaves_versions: true", 1),
    ])
  func versions(fields: String, itemCount: Int) async throws {
    try await self.withFile { sender in
      try await sender.send(Self.changes[0].replacing("#", with: ""))
      try await sender.send("remove { path: '/f' \(fields) }")
      #expect(try await self.trash(sender).count == itemCount)
    }
  }

  @Test("A plain removal deletes a file that is in the trash, also below a removed directory")
  func inTrash() async throws {
    try await self.withFile { sender in
      try await sender.filesystem.makeDirectory("/d")
      try await sender.filesystem.put("/d/f", [1])
      try await sender.send("remove { path: '/d' kind: REMOVE_KIND_ANY with_contents: true }")
      let item = try #require(try await self.trash(sender).first)
      try await sender.send("remove { path: '/\(item)/f' }")
      try await sender.send("remove { path: '/\(item)' kind: REMOVE_KIND_ANY }")
      #expect(try await self.trash(sender).isEmpty)
    }
  }

  @Test("A removal with contents needs no kind")
  func withContents() async throws {
    try await self.withFile { sender in
      try await sender.filesystem.makeDirectory("/d")
      try await sender.filesystem.put("/d/f", [1])
      for name in ["/d", "/f"] { try await sender.send("remove { path: '\(name)' with_contents: true }") }
      #expect(try await self.trash(sender).count == 2)
    }
  }

  @Test("Contradictory fields are refused by name, and change nothing")
  func contradictions() async throws {
    try await self.withFile { sender in
      let (write, rename, remove) = (Self.changes[0], Self.changes[1], Self.changes[2])
      for (change, fields, name) in [
        (write, "permanent: true kept_seconds: 1", "kept_seconds"),
        (rename, "permanent: true kept_seconds: 1", "kept_seconds"),
        (rename, "permanent: true replaces_contents: true", "replaces_contents"),
        (remove, "permanent: true kept_seconds: 1", "kept_seconds"),
        (remove, "permanent: true with_contents: true", "with_contents"),
        (remove, "with_versions: true to_trash: true", "to_trash"),
      ] {
        let other = String(fields.prefix { $0 != ":" })
        await #expect(throws: FilesystemError.fieldConflicts(name, with: other)) {
          try await sender.send(change.replacing("#", with: fields))
        }
      }
      await #expect(throws: FilesystemError.fieldNeeds("leaves_versions", other: "permanent")) {
        try await sender.send(remove.replacing("#", with: "leaves_versions: true"))
      }
      let content = try await sender.filesystem.get("/f")
      #expect(content == Self.former)
    }
  }
}
