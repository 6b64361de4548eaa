// SPDX-License-Identifier: Apache-2.0

import Inodes
import SectorStore
import Sectors
import TestClusters
import TestDomains
import Testing
import Trust

@testable import Filesystem

/// A person without keys who asks for the trash.
private struct Keeper: Sendable {
  let filesystem: Filesystem
  var request: OperationContext

  init(_ name: String, _ filesystem: Filesystem) {
    self.filesystem = filesystem
    self.request = OperationContext(caller: .principal(path(name)))
    self.request.replacementTrashPolicy = .filesAndEmptyDirectories
  }

  func keepTrash(in directory: String, seconds: UInt32 = 86_400) async throws {
    var rule = AttributeChange()
    rule.trash = try TrashRule(keptSeconds: seconds)
    _ = try await self.filesystem.setAttributes(path(directory), follow: true, rule, self.request)
  }

  func share(_ folder: String, _ person: String, mayWrite: Bool = true) async throws {
    let member = Share.Member(path(person), mayWrite: mayWrite)
    _ = try await self.filesystem.parts.shares.change(path(folder), .add([member]), self.request)
  }

  func mkdir(_ directory: String, mode: UInt32 = 0o700) async throws {
    try await self.filesystem.makeDirectory(directory, mode: mode, as: self.request)
  }

  func save(_ file: String, _ contents: UInt8..., mode: UInt32 = 0o600) async throws {
    for content in contents { try await self.filesystem.put(file, [content], mode: mode, as: self.request) }
  }

  func overwrite(_ file: String) async throws {
    _ = try await self.filesystem.write([9], to: path(file), at: 0, self.request)
  }

  func move(_ from: String, _ to: String) async throws {
    _ = try await self.filesystem.rename(path(from), to: path(to), noReplace: true, self.request)
  }

  func link(_ from: String, _ to: String) async throws {
    _ = try await self.filesystem.makeLink(path(from), as: path(to), self.request)
  }

  /// Returns the path in the trash.
  @discardableResult
  func remove(_ file: String) async throws -> String {
    let item = try await self.filesystem.remove(path(file), expecting: .any, keeping: .withContents, self.request)
    return "\(try #require(path(file).parent))/\(try #require(item?.nameInDirectory.encodedName))"
  }

  func delete(_ file: String) async throws {
    var request = self.request
    request.deletesVersions = true
    try await self.filesystem.remove(path(file), expecting: .any, keeping: .nothing, request)
  }

  func read(_ file: String) async throws -> [UInt8] { try await self.filesystem.get(file, as: self.request.caller) }

  func trash(_ directory: String) async throws -> [String] {
    try await self.filesystem.list(
      path(directory), after: [], count: 100, withInfo: true, inTrash: true, for: self.request.caller
    ).entries.map { "\(directory)/\($0.name)" }
  }

  func record(_ file: String) async throws -> InodeRecord {
    try await self.filesystem.resolveExistingFile(path(file), for: self.request.caller, follow: false).known.record
  }

  func times(_ directory: String) async throws -> [UInt32?] {
    try await self.filesystem.list(
      path(directory), after: [], count: 100, withInfo: false, inTrash: true, for: self.request.caller
    ).entries.map(\.trash?.keptSeconds)
  }

  /// Makes the items look like those of an earlier release.
  func dropNotes(below directory: String) async throws {
    let place = try await self.filesystem.resolvedPath(of: path(directory), for: self.request.caller, follow: false)
    var count = 0
    try await KeptWalk(ledger: self.filesystem.parts.trashLedger).visit(place) { batch throws(FilesystemError) in
      count += batch.items.count
      try await batch.change(batch.items) { entry, edit throws(FilesystemError) in
        try await edit.setFrozen(false, of: entry.fileID)
        try await edit.setExtendedAttributes(ExtendedAttributes(), of: entry)
      }
    }
    #expect(count > 0)
  }

  func isFrozen(_ file: String) async throws -> Bool { try await self.record(file).links.part.isFrozen }

  func expectClosed(_ item: String, sourceLocation: SourceLocation = #_sourceLocation) async {
    await denied(sourceLocation: sourceLocation) { _ = try await self.record(item) }
    await denied(sourceLocation: sourceLocation) { try await self.move(item, "/p/taken") }
    await denied(sourceLocation: sourceLocation) { try await self.link(item, "/p/taken") }
    await denied(sourceLocation: sourceLocation) { try await self.delete(item) }
  }
}

private func denied(sourceLocation: SourceLocation = #_sourceLocation, _ body: () async throws -> Void) async {
  await #expect(throws: FilesystemError.permissionDenied, sourceLocation: sourceLocation) { try await body() }
}

@Suite("Closed and frozen items in the trash")
struct KeptItemTests {
  /// All people may write `/p`.
  private func with(_ body: (_ ann: Keeper, _ bob: Keeper, _ owner: Keeper) async throws -> Void) async throws {
    try await InProcessDomain.withFilesystem { domain, filesystem in
      for name in ["/ann", "/bob", "/cy"] { try await filesystem.add(domain.principal(.user, name)) }
      let owner = Keeper("/owner", filesystem)
      try await owner.mkdir("/p", mode: 0o777)
      try await owner.keepTrash(in: "/p")
      try await body(Keeper("/ann", filesystem), Keeper("/bob", filesystem), owner)
    }
  }

  @Test("A later share opens no history, and its members cannot delete it", arguments: [0o700, 0o777] as [UInt32])
  func laterShare(mode: UInt32) async throws {
    try await self.with { ann, bob, _ in
      try await ann.mkdir("/p/d", mode: mode)
      try await ann.mkdir("/p/d/sub")
      for file in ["/p/d/diary", "/p/d/sub/f", "/p/d/plan", "/p/d/plan"] { try await ann.save(file, 1) }
      let (diary, sub) = (try await ann.remove("/p/d/diary"), try await ann.remove("/p/d/sub"))
      try await ann.share("/p/d", "/bob")
      #expect(try await bob.trash("/p/d") == [])
      for item in try await ann.trash("/p/d") + ["\(sub)/f", "\(sub)/missing"] { await bob.expectClosed(item) }
      let byID = FileReference(path(diary), .init(try await ann.record(diary).fileID))
      await denied { _ = try await bob.filesystem.stat(byID, follow: false, for: bob.request.caller) }
      try await bob.delete("/p/d/plan")
      #expect(try await ann.trash("/p/d").count == 3)
      try await ann.move(diary, "/p/d/diary")
      #expect(try await bob.read("/p/d/diary") == [1])
      #expect(try await ann.record("/p/d/diary").attributes.part.extendedAttributes == [])
    }
  }

  @Test("Items of an earlier release are closed to later members", arguments: ["share", "member", "move", "check"])
  func earlierRelease(change: String) async throws {
    try await self.with { ann, bob, _ in
      for directory in ["/p/team", "/p/d", "/p/d/sub"] { try await ann.mkdir(directory) }
      try await ann.share("/p/team", "/bob")
      if change == "member" { try await ann.share("/p/d", "/cy") }
      try await ann.save("/p/d/sub/f", 1)
      var item = try await ann.remove("/p/d/sub/f")
      try await ann.dropNotes(below: "/p/d")
      switch change {
      case "move":
        try await ann.move("/p/d", "/p/team/d")
        item = "/p/team" + item.dropFirst(2)
      case "check": _ = try await ann.filesystem.trashKeeper.scan(elapsed: 0)
      default: try await ann.share("/p/d", "/bob")
      }
      #expect(try await ann.record(item).attributes.part.extendedAttributes != [])
      await bob.expectClosed(item)
      try await (change == "member" ? Keeper("/cy", ann.filesystem) : ann).move(item, "/p/back")
    }
  }

  @Test("Only a person to whom an item is open shortens its time", arguments: [false, true], [false, true])
  func keepsTime(movesFirst: Bool, movesFile: Bool) async throws {
    try await self.with { ann, bob, _ in
      for directory in ["/p/team", "/p/team/d"] { try await ann.mkdir(directory) }
      try await ann.share("/p/team", "/cy")
      try await ann.save("/p/team/d/f", 1, 2)
      try await ann.share("/p/team", "/bob")
      try await bob.mkdir("/p/team/tmp")
      if !movesFirst { try await bob.keepTrash(in: "/p/team/tmp", seconds: 1) }
      try await bob.move(movesFile ? "/p/team/d/f" : "/p/team/d", "/p/team/tmp/d")
      if movesFirst { try await bob.keepTrash(in: "/p/team/tmp", seconds: 1) }
      let directory = movesFile ? "/p/team/tmp" : "/p/team/tmp/d"
      let later = TrashClock(now: ann.filesystem.parts.trashLedger.nowSeconds + 3_600)
      var scan = TrashScan(ann.filesystem, later, visiting: nil)
      try await scan.countAndPurge()
      #expect(try await ann.times(directory) == [86_400])
      try await ann.keepTrash(in: "/p/team/tmp", seconds: 60)
      #expect(try await ann.times(directory) == [60])
      try await scan.countAndPurge()
      #expect(try await ann.times(directory) == [])
    }
  }

  @Test("A link in a removed directory reveals no later writes after its name in a share is deleted")
  func lastName() async throws {
    try await self.with { ann, bob, owner in
      for directory in ["/p/team", "/p/d"] { try await ann.mkdir(directory) }
      for file in ["/p/team/log", "/p/d/other"] { try await ann.save(file, 1) }
      try await ann.link("/p/team/log", "/p/d/log")
      let item = try await ann.remove("/p/d")
      try await owner.share("/p/team", "/bob")
      _ = try await owner.filesystem.parts.shares.change(path("/p/team"), .remove([path("/ann")]), owner.request)
      try await bob.overwrite("/p/team/log")
      try await bob.delete("/p/team/log")
      await denied { _ = try await ann.read("\(item)/log") }
      await denied { try await ann.move(item, "/p/d") }
      try await ann.move("\(item)/other", "/p/other")
    }
  }

  @Test("Only people who were writers and still are can use an item")
  func members() async throws {
    try await self.with { ann, bob, _ in
      let cy = Keeper("/cy", ann.filesystem)
      try await ann.mkdir("/p/d")
      try await ann.share("/p/d", "/bob")
      try await ann.share("/p/d", "/cy", mayWrite: false)
      try await ann.save("/p/d/f", 1)
      let item = try await ann.remove("/p/d/f")
      #expect(try await bob.read(item) == [1])
      try await ann.share("/p/d", "/cy")
      try await ann.share("/p/d", "/bob", mayWrite: false)
      for person in [bob, cy] { await person.expectClosed(item) }
    }
  }

  @Test("Closed items block neither a move into a share nor a removal, and survive both")
  func neverBlock() async throws {
    try await self.with { ann, bob, _ in
      try await ann.mkdir("/p/team")
      try await ann.share("/p/team", "/bob")
      try await ann.mkdir("/p/d", mode: 0o777)
      try await bob.save("/p/d/f", 1)
      try await bob.remove("/p/d/f")
      try await ann.move("/p/d", "/p/team/d")
      #expect(try await ann.trash("/p/team/d") == [])
      try await ann.delete("/p/team/d")
      try await ann.delete(try #require(try await ann.trash("/p/team").first))
      let directory = try #require(try await bob.trash("/p/team").first)
      #expect(try await bob.read(try #require(try await bob.trash(directory).first)) == [1])
    }
  }

  @Test("A private file in a removed open directory stays closed in a later share")
  func belowDirectory() async throws {
    try await self.with { ann, bob, _ in
      for directory in ["/p/d", "/p/d/sub"] { try await ann.mkdir(directory, mode: 0o777) }
      try await ann.save("/p/d/sub/private", 1)
      try await ann.save("/p/d/sub/public", 2, mode: 0o644)
      let sub = try await ann.remove("/p/d/sub")
      try await ann.share("/p/d", "/bob")
      #expect(try await bob.read("\(sub)/public") == [2])
      await bob.expectClosed("\(sub)/private")
      await denied { try await bob.move(sub, "/p/d/sub") }
      try await ann.move(sub, "/p/d/sub")
    }
  }

  @Test("Restoring one of several names needs the right to link", arguments: ["/p/own/d/log", "/p/own/d"])
  func links(removed: String) async throws {
    try await self.with { ann, _, owner in
      for directory in ["/p/team", "/p/own", "/p/own/d"] { try await ann.mkdir(directory) }
      try await ann.save("/p/team/log", 1)
      try await ann.link("/p/team/log", "/p/own/d/log")
      try await ann.move(try await ann.remove(removed), removed)
      let item = try await ann.remove(removed)
      let file = item + "/p/own/d/log".dropFirst(removed.count)
      #expect(try await !ann.isFrozen("/p/team/log"))
      try await owner.share("/p/team", "/bob")
      let refusal = FilesystemError.shareRefused(.otherNames(file: "back"))
      await #expect(throws: refusal) { try await ann.move(item, "/p/own/back") }
      await #expect(throws: refusal) { try await ann.link(file, "/p/own/back") }
      _ = try await owner.filesystem.parts.shares.change(path("/p/team"), .remove([path("/ann")]), owner.request)
      await denied { _ = try await ann.read(file) }
      await denied { try await ann.move(item, removed) }
      try await ann.delete(file)
    }
  }

  @Test("Items are frozen, also those that were stored without the mark, until they get a name again")
  func frozen() async throws {
    try await self.with { ann, _, _ in
      try await ann.mkdir("/p/d")
      for file in ["/p/early", "/p/d/f"] { try await ann.save(file, 1) }
      let early = try await ann.remove("/p/early")
      try await ann.dropNotes(below: "/p")
      #expect(try await !ann.isFrozen(early))
      _ = try await ann.filesystem.trashKeeper.scan(elapsed: 0)
      try await ann.save("/p/g", 1, 2)
      let directory = try await ann.remove("/p/d")
      let items = try await ann.trash("/p")
      #expect(items.count == 3)
      for item in items { #expect(try await ann.isFrozen(item)) }
      for file in [early, "\(directory)/f"] { await denied { try await ann.overwrite(file) } }
      try await ann.move(directory, "/p/d")
      try await ann.link(early, "/p/early")
      for file in ["/p/d", "/p/early", "/p/g"] { #expect(try await !ann.isFrozen(file)) }
      try await ann.overwrite("/p/d/f")
    }
  }

  @Test("Marks survive a drain")
  func drain() async throws {
    try await DelegatedSite.with { site in
      try await site.rootFilesystem.add(site.domain.principal(.user, "/ann"))
      let (owner, later) = (Keeper("/owner", site.siteFilesystem), Keeper("/owner", site.rootFilesystem))
      try await owner.keepTrash(in: "/site")
      try await owner.mkdir("/site/d")
      var items: [String] = []
      for file in ["/site/f", "/site/d/f"] {
        try await owner.save(file, 1)
        try await owner.move(try await owner.remove(file), file)
        #expect(try await !owner.isFrozen(file))
        items.append(try await owner.remove(file))
      }
      try await site.drain()
      try await later.share("/site", "/ann")
      for item in items {
        #expect(try await later.isFrozen(item))
        await Keeper("/ann", site.rootFilesystem).expectClosed(item)
      }
    }
  }
}
