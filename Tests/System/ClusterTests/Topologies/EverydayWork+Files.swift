// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import EmbeddedClusters
import TestSupport
import Testing

extension EverydayWork {
  func writes() async throws {
    try await self.put("a", "log", .create)
    await expectError("ALREADY_EXISTS") { try await self.put("x", "log", .create) }
    let token = try #require(try await self.put("b", "log", .append).contentToken)
    #expect(try await self.text("log") == "ab")
    func replaceIfUnchanged(by text: String) async throws {
      try await self.ann.write(to: self.path("log"), replacing: ReplacedFile(contentToken: token)) {
        try await $0.write(Array(text.utf8))
      }
    }
    try await replaceIfUnchanged(by: "first")
    await expectError("FILE_CHANGED") { try await replaceIfUnchanged(by: "second") }
    #expect(try await self.text("log", as: self.bob) == "first")
  }

  func renames() async throws {
    try await self.put("old", "final")
    try await self.put("newer", "draft")
    // A client's first call must find the folder's cluster, too.
    try await Self.with(self.folder) { try await $0.ann.rename(self.path("draft"), to: self.path("final")) }
    #expect(try await self.text("final") == "newer")
    #expect(try await self.trashItems("final").map(\.kind) == [.version])

    try await self.ann.makeDirectory(self.path("box"))
    try await self.put("inside", "box/file")
    try await self.ann.rename(self.path("box"), to: self.path("crate"))
    #expect(try await self.text("crate/file") == "inside")
    let names = try await self.bob.listPage(self.folder.path).entries.map(\.name)
    #expect(Set(names).intersection(["draft", "final", "box", "crate"]) == ["final", "crate"])
  }

  func renameIntoSubfolder() async throws {
    try await self.ann.makeDirectory(self.path("done"))
    let file = try await self.put("paid", "bill")
    try await self.ann.rename(self.path("bill"), to: self.path("done/bill"))
    #expect(try await self.ann.stat(self.path("done/bill")).id == file.id)
  }

  func hardLinks() async throws {
    try await self.put("text", "one")
    #expect(try await self.ann.makeLink(self.path("two"), to: self.path("one")).linkCount == 2)
    try await self.ann.permanent.remove(self.path("one"))
    #expect(try await self.text("two") == "text")
  }

  /// Links lead within the folder, out of it, and into it.
  func symbolicLinks() async throws {
    let (far, inward) = ("\(WorkingFolder.outside)/far", "\(WorkingFolder.outside)/in")
    try await self.put("near", "target")
    try await self.ann.makeSymbolicLink(self.path("near"), to: "target")
    try await self.ann.makeSymbolicLink(self.path("out"), to: far)
    try await self.ann.write(Array("far".utf8), to: far)
    try await self.ann.makeSymbolicLink(inward, to: self.path("target"))
    #expect(try await self.text("near", as: self.bob) == "near")
    #expect(try await self.text("out", as: self.bob) == "far")
    #expect(try await self.bob.readAll(inward).bytes == Array("near".utf8))
  }

  /// The folder follows the trash rule of `/`.
  func trash() async throws {
    try await self.ann.makeDirectory(self.path("album"))
    try await self.put("picture", "album/photo")
    let item = try #require(try await self.ann.discard(self.path("album"), .directory, withContents: true))
    #expect(try await self.trashItems("album").map(\.name) == [item.name])
    #expect(try await !self.ann.exists(self.path("album")))
    await expectError("PERMISSION_DENIED") { try await self.bob.rename(self.path(item.name), to: self.path("album")) }
    try await self.ann.rename(self.path(item.name), to: self.path("album"))
    #expect(try await self.text("album/photo") == "picture")
  }

  func versions() async throws {
    for text in ["first", "second"] { try await self.put(text, "letter") }
    let items = try await self.trashItems("letter")
    try #require(items.map(\.kind) == [.version])
    try await self.ann.restoreVersion(self.path(items[0].name), inPlaceOf: self.path("letter"))
    #expect(try await self.text("letter") == "first")
  }

  /// The version of an emptied file needs no spare space in its owner's quota. The empty file counts as one sector.
  func emptiedAtQuota() async throws {
    let text = String(repeating: "thesis", count: 50_000)
    try await self.put(text, "thesis")
    let store = try await self.owner.cluster(serving: self.folder.topology.storingDirectory)
    try await store.setSpaceLimit(ofOwner: "/ann", to: 1 << 40)
    try await eventually("the quota applies") { try await store.spaceLimits().map(\.isCounting) == [false] }
    let used = try #require(try await store.spaceLimits().first).usedByteCount
    try await store.setSpaceLimit(ofOwner: "/ann", to: used + (64 << 10))
    try await self.ann.truncate(self.path("thesis"), to: 0)
    try await store.setSpaceLimit(ofOwner: "/ann", to: nil)
    let version = try #require(try await self.trashItems("thesis").first)
    let isIntact = try await self.text(version.name) == text
    #expect(isIntact)
    #expect(try await self.ann.stat(self.path(version.name)).owner == "/ann")
  }
}
