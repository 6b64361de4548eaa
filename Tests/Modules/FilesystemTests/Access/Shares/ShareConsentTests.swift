// SPDX-License-Identifier: Apache-2.0

import Inodes
import Sectors
import TestClusters
import TestDomains
import Testing
import Trust

@testable import Filesystem

private func expectRefusal(
  _ refusal: ShareRefusal, sourceLocation: SourceLocation = #_sourceLocation, _ body: () async throws -> Void
) async {
  await #expect(throws: FilesystemError.shareRefused(refusal), sourceLocation: sourceLocation) { try await body() }
}

@Suite("Making shares, and moving files across their borders")
struct ShareConsentTests: TeamSuite {
  @Test("Only the manager and the owner of / change a share, and only for people")
  func members() async throws {
    try await self.with { ann, bob, owner, domain in
      let again = try await ann.share("/p/team", "/bob", "/ann")
      #expect(again.info.share == again.former && again.info.rules.mode.rawValue == 0o700)
      #expect(again.keyHolders == [.root, path("/owner")])
      for name in ["/bbo", "\(domain.process.credential.path)"] {
        await expectRefusal(.notAPerson(path(name))) { try await ann.share("/p/team", name) }
        await expectRefusal(.notAPerson(path(name))) { try await ann.change("/p/team", .remove([path(name)])) }
      }
      await expectRefusal(.manager) { try await ann.change("/p/team", .remove([path("/ann")])) }
      await expectRefusal(.manager) { try await ann.share("/p/team", "/ann", mayWrite: false) }
      await expectRefusal(.root) { try await owner.share("/", "/ann") }
      try await bob.mkdir("/p/team/d")
      try await bob.save("/p/team/d/f", 1)
      await expectRefusal(.notShared) { try await ann.change("/p/team/d", .remove([path("/bob")])) }
      await expectRefusal(.grantOnDirectory) { try await bob.grant("/p/team/d", to: "/cy") }
      await expectDenial { try await bob.share("/p/team/d", "/cy") }
      await expectDenial { try await bob.change("/p/team", .end) }

      let credential = try domain.principal(.user, "/p/team/d/eve").file.bytes
      await expectDenial { _ = try await bob.filesystem.addCredential(credential, bob.request) }
      _ = try await ann.filesystem.addCredential(credential, ann.request)
      await expectDenial { try await bob.removeCredential("/p/team/d/eve") }

      #expect(try await owner.change("/p/team", .remove([path("/bob")])).info.share?.members == [])
      #expect(try await bob.read("/p/team/d/f") == nil)
      var automatic = Share(manager: path("/ann"), isAutomatic: true)
      automatic.isHandingOver = true
      #expect(try await ann.change("/p/team", .end).info.share == automatic)
      #expect(try await bob.read("/p/team/d/f") == nil)
      #expect(try await ann.share("/p/team", "/cy").info.share?.isAutomatic == false)
    }
  }

  @Test("Another owner's file enters a share only through that owner or the owner of /")
  func consent() async throws {
    try await self.with { ann, bob, owner, _ in
      func bobs(_ file: String) -> ShareRefusal { .consent(file: file, owner: path("/bob")) }
      try await ann.mkdir("/p/d", "/p/d/e")
      try await ann.save("/p/team/own", 1)
      try await bob.save("/p/d/e/f", 2, mode: 0o622)
      await expectRefusal(bobs("f")) { try await ann.move("/p/d/e/f", "/p/team/f") }
      await expectRefusal(bobs("f")) { try await ann.move("/p/team/own", "/p/d/e/f", exchanges: true) }
      await expectRefusal(bobs("f")) { try await ann.link("/p/d/e/f", "/p/team/f") }
      await expectRefusal(bobs("d/e/f")) { try await ann.move("/p/d", "/p/team/d") }
      try await ann.remove("/p/d/e/f")
      let item = try #require(try await bob.kept(in: "/p/d/e")[2])
      await expectRefusal(bobs("f")) { try await ann.move(item, "/p/team/f") }
      #expect(try await owner.share("/p/d").info.share?.members == [Share.Member(path("/ann"), mayWrite: true)])
      #expect(try await ann.read(item) == nil)

      // The trash stays closed, so it needs no consent.
      try await ann.mkdir("/p/old")
      try await bob.mkdir("/p/old/e")
      for file in ["/p/old/f", "/p/old/e/f"] { try await bob.save(file, 4) }
      for name in ["/p/old/f", "/p/old/e"] { try await bob.remove(name) }
      try await ann.move("/p/old", "/p/team/old")

      try await ann.mkdir("/p/blind", mode: 0o333)
      try await bob.save("/p/blind/f", 3)
      await expectRefusal(.consent(file: nil, owner: nil)) { try await ann.share("/p/blind") }
      try await bob.move("/p/blind/f", "/p/team/f")
      #expect(try await ann.read("/p/team/f") == 3)
      // Ann could copy the file, so she needs no consent between shares.
      try await ann.share("/p/blind", "/cy")
      try await ann.move("/p/team/f", "/p/blind/f")
      try await ann.move("/p/blind/f", "/p/d/f")
    }
  }

  @Test("Only the manager nests shares, or gives a file names on both sides")
  func nestingAndLinks() async throws {
    try await self.with { ann, bob, _, _ in
      try await bob.mkdir("/p/d", "/p/d/inner", "/p/e")
      try await bob.share("/p/d/inner", "/cy")
      try await Person("/cy", bob.filesystem).save("/p/d/inner/f", 1)
      await expectRefusal(.sharedFolder(file: "d/inner")) { try await bob.move("/p/d", "/p/team/d") }
      try await ann.move("/p/d/inner", "/p/team/inner")
      #expect(try await ann.read("/p/team/inner/f") == nil)
      await expectDenial { try await ann.change("/p/team/inner", .end) }
      try await ann.share("/p/team", "/bob", mayWrite: false)
      await expectRefusal(.consent(file: "inner/f", owner: path("/cy"))) { try await bob.change("/p/team/inner", .end) }
      try await ann.share("/p/team", "/bob")

      try await bob.save("/p/e/f", 2)
      await expectRefusal(.otherNames(file: "f")) { try await bob.link("/p/e/f", "/p/team/f") }
      try await bob.link("/p/e/f", "/p/g")
      await expectRefusal(.otherNames(file: "g")) { try await bob.move("/p/g", "/p/team/g") }
      await expectRefusal(.otherNames(file: "e/f")) { try await bob.move("/p/e", "/p/team/e") }
      try await bob.move("/p/g", "/p/e/g")
      try await bob.move("/p/e", "/p/team/e")
      try await bob.move("/p/team/e/g", "/p/team/g")
      await expectRefusal(.otherNames(file: "e/f")) { try await bob.move("/p/team/e", "/p/e") }
      await expectRefusal(.otherNames(file: "g")) { try await bob.link("/p/team/g", "/p/g") }
      try await ann.link("/p/team/g", "/p/g")
    }
  }

  @Test(
    "Another person's file that leaves all shares becomes the mover's private file",
    arguments: ["rename", "replace", "exchange", "link", "restore"])
  func fileLeaves(way: String) async throws {
    try await self.with { ann, bob, _, _ in
      try await bob.save("/p/team/f", 1, mode: 0o4466)
      try await bob.grant("/p/team/f", to: "/bob", withKey: true)
      try await bob.grant("/p/team/f", to: "/cy")
      if ["replace", "exchange"].contains(way) { try await ann.save("/p/f", 2, mode: 0o666) }
      switch way {
      case "exchange": try await ann.move("/p/f", "/p/team/f", exchanges: true)
      case "link":
        try await ann.link("/p/team/f", "/p/f")
        try await ann.remove("/p/team/f")
      case "restore":
        try await ann.remove("/p/team/f")
        try await ann.move(try #require(try await ann.kept(in: "/p/team")[1]), "/p/f")
      default: try await ann.move("/p/team/f", "/p/f")
      }
      let file = try await ann.attributes("/p/f")
      #expect(file.rules.owner == path("/ann") && file.rules.mode.rawValue == 0o600 && file.readcaps.isEmpty)
      #expect(file.rules.entries == [AccessEntry(.principal(path("/cy")), .read)])
      #expect(try await bob.read("/p/f") == nil)
      try await ann.move("/p/f", "/p/team/back")
      #expect(try await bob.read("/p/team/back") == 1)
    }
  }

  @Test("A change of owner drops only the grants that cover the former owner")
  func coveringGrants() {
    let subjects: [AccessEntry.Subject] = [.group(.root), .group(path("/lab")), .group(path("/shop"))]
    let rules = AccessRules(
      owner: path("/lab/ann"), group: .root, mode: Mode(truncating: 0), entries: subjects.map { .init($0, .read) })
    let file = AttributesPart(fileID: .rootDirectory, version: 1, type: .file, rules: rules, changed: 0, created: 0)
    #expect(OwnerChange.transfer(file, to: path("/bob")).rules.entries.map(\.subject) == [.group(path("/shop"))])
  }

  @Test("The mover's own files, and files with a name outside, leave a share unchanged")
  func unchangedFiles() async throws {
    try await self.with { ann, bob, owner, _ in
      try await bob.mkdir("/p/team/d")
      try await bob.save("/p/team/d/f", 1, mode: 0o666)
      try await bob.move("/p/team/d", "/p/d")
      #expect(try await ann.read("/p/d/f") == 1)
      try await ann.share("/p/team", "/owner")
      try await owner.link("/p/d/f", "/p/team/f")
      try await ann.move("/p/team/f", "/p/f")
      #expect(try await ann.attributes("/p/f").rules.owner == path("/bob"))
      #expect(try await ann.change("/p/team", .end).info.share == nil)
    }
  }

  @Test("A directory with other people's files is an automatic share until it returns", arguments: 0..<3)
  func directoryLeaves(index: Int) async throws {
    try await self.with { ann, bob, owner, _ in
      let (mover, cy) = ([ann, bob, owner][index], Person("/cy", ann.filesystem))
      try await ann.share("/p/team", "/cy", "/owner")
      try await owner.grant("/p/team", to: "/cy", withKey: true)
      try await cy.mkdir("/p/team/d")
      try await cy.mkdir("/p/sticky", mode: 0o1777)
      try await cy.save("/p/team/d/f", 1, mode: 0o666)
      try await mover.mkdir("/p/box")
      for (outside, top, back) in [("/p/sticky/d", "/p/sticky/d", "/p/team/d"), ("/p/box/d", "/p/box", "/p/team/box")] {
        try await mover.move("/p/team/d", outside)
        #expect(try await cy.read("\(outside)/f") == nil)
        #expect(try await mover.read("\(outside)/f") == 1)
        await #expect(throws: FilesystemError.self) { try await cy.move(outside, "/p/team/taken") }
        try await mover.move(top, back)
      }
      #expect(try await cy.attributes("/p/team/box/d").share == nil)
      #expect(try await cy.attributes("/p/team/box/d/f").rules.owner == path("/cy"))

      try await cy.save("/p/team/box/removed", 2)
      for name in ["removed", "d"] { try await mover.remove("/p/team/box/\(name)") }
      try await mover.move("/p/team/box", "/p/box")
      #expect(try await mover.attributes("/p/box").share?.isAutomatic == true)
      try await mover.remove("/p/box")
    }
  }

  @Test("A nested share does not strand other people's files outside their share")
  func nestedShareLeaves() async throws {
    try await self.with { ann, bob, owner, _ in
      try await ann.mkdir("/p/team/d", "/p/team/d/inner")
      let share = try await ann.share("/p/team/d/inner", "/cy").info.share
      await expectRefusal(.sharedFolder(file: "d/inner")) { try await bob.move("/p/team/d", "/p/d") }
      try await ann.share("/p/team/d/inner", "/bob")
      try await bob.move("/p/team/d", "/p/d")
      try await bob.move("/p/d", "/p/team/d")
      #expect(try await ann.change("/p/team/d/inner", .remove([path("/bob")])).info.share == share)
      try await owner.change("/p/team/d/inner", .appoint(path("/bob")))
      await expectRefusal(.sharedFolder(file: "d/inner")) { try await bob.move("/p/team/d", "/p/d") }
      try await bob.move("/p/team/d/inner", "/p/inner")
    }
  }

  @Test("Only the owner of / replaces a manager, and the members stay")
  func newManager() async throws {
    try await self.with { ann, _, owner, _ in
      let members = [Share.Member(path("/ann"), mayWrite: true)]
      await expectRefusal(.manager) { try await ann.change("/p/team", .appoint(path("/bob"))) }
      await expectRefusal(.notAPerson(path("/bbo"))) { try await owner.change("/p/team", .appoint(path("/bbo"))) }
      for (change, manager) in [(ShareChange.appoint(path("/bob")), "/bob"), (.remove([path("/bob")]), "/owner")] {
        let share = try await owner.change("/p/team", change).info.share
        #expect(share == Share(manager: path(manager), members: members))
      }
      await expectRefusal(.manager) { try await owner.change("/p/team", .remove([path("/owner")])) }
    }
  }

  @Test("Members share one history, which opens nothing to removed members, and no private drafts")
  func history() async throws {
    try await self.with { ann, bob, _, _ in
      try await bob.save("/p/f", 1, 2)
      try await bob.move("/p/f", "/p/team/f")
      #expect(try await ann.kept(in: "/p/team").isEmpty)
      #expect(try await bob.kept(in: "/p").keys.sorted() == [1])
      try await bob.grant("/p/team/f", to: "/bob", withKey: true)
      try await bob.grant("/p/team/f", to: "/cy")
      try await ann.save("/p/team/new", 3)
      try await ann.move("/p/team/new", "/p/team/f")
      try await ann.change("/p/team", .remove([path("/bob")]))
      let version = try #require(try await ann.kept(in: "/p/team", of: "f")[2])
      for file in [version, "/p/team/f"] { #expect(try await bob.read(file) == nil) }
      await expectDenial { _ = try await bob.kept(in: "/p/team") }
      try await ann.move(version, "/p/team/f", exchanges: true)
      #expect(try await Person("/cy", ann.filesystem).read("/p/team/f") == 2)
      #expect(try await bob.read("/p/team/f") == nil)
      try await ann.share("/p/team", "/bob")
      try await bob.remove("/p/team/f")
      try await ann.move(try #require(try await ann.kept(in: "/p/team")[2]), "/p/team/f")
      #expect(try await ann.kept(in: "/p/team", of: "f").keys.sorted() == [3])
      #expect(try await bob.kept(in: "/p/team", of: "f").isEmpty, "Bob was not a member when it was kept")
    }
  }

  @Test("No change at any moment of a gateway's rename brings a closed file into a share", arguments: [false, true])
  func races(movesFolder: Bool) async throws {
    try await self.with { ann, bob, _, domain in
      let gate = Gate()
      let remote = Person("/ann", try await self.gateway(to: ann.filesystem, gate, domain))
      for moment in 0..<200 {
        let (folder, file, moved) = ("/p/d\(moment)", "/p/f\(moment)", "/p/team/d\(moment)")
        try await ann.mkdir(folder, "\(folder)/e")
        try await bob.save(file, 1)
        gate.interrupt(after: moment) {
          if movesFolder { try? await ann.move(file, "\(folder)/e/f") } else { _ = try? await ann.share(folder) }
        }
        try? await movesFolder ? remote.move(folder, moved) : remote.move(file, "\(folder)/e/f")
        for place in [folder, moved] { #expect((try? await ann.read("\(place)/e/f")) == nil, "moment \(moment)") }
        if !gate.endInterruption() { return #expect(moment > 3) }
      }
      Issue.record("The rename does not end.")
    }
  }

  @Test("A member cannot keep a hard link by making it while the folder enters a share", arguments: [true, false])
  func linkRaces(movesFirst: Bool) async throws {
    try await self.with { _, bob, _, domain in
      let gate = Gate()
      let remote = Person("/bob", try await self.gateway(to: bob.filesystem, gate, domain))
      try await bob.mkdir("/p/kept", "/p/own")
      for moment in 0..<200 {
        let (folder, link, moved) = ("/p/own/d\(moment)", "/p/kept/\(moment)", "/p/team/d\(moment)")
        try await bob.mkdir(folder, "\(folder)/e")
        try await bob.save("\(folder)/e/f", 1)
        gate.interrupt(after: moment) {
          try? await movesFirst ? bob.link("\(folder)/e/f", link) : bob.move(folder, moved)
        }
        try? await movesFirst ? remote.move(folder, moved) : remote.link("\(folder)/e/f", link)
        let (outside, inside) = (try? await bob.read(link), try? await bob.read("\(moved)/e/f"))
        #expect((outside == nil) != (inside == nil), "moment \(moment)")
        if !gate.endInterruption() { return #expect(moment > 3) }
      }
      Issue.record("The command does not end.")
    }
  }

  @Test("A folder can be shared with more directories than a commit can have records")
  func largeTree() async throws {
    try await self.with { ann, _, _, _ in
      try await ann.mkdir("/p/d")
      try await withThrowingDiscardingTaskGroup { tasks in
        for number in 0...SectorLimits.commitRecordsMax { tasks.addTask { try await ann.mkdir("/p/d/\(number)") } }
      }
      #expect(try await ann.share("/p/d", "/bob").info.share != nil)
    }
  }

  @Test("Shares apply in a delegated directory, and survive its drain")
  func drain() async throws {
    try await DelegatedSite.with { site in
      try await site.rootFilesystem.add(site.domain.principal(.user, "/ann"))
      try await Person("/owner", site.rootFilesystem).share("/site", "/ann")
      let (ann, owner) = (Person("/ann", site.siteFilesystem), Person("/owner", site.siteFilesystem))
      try await ann.mkdir("/site/inner", "/site/open")
      try await ann.save("/site/inner/f", 1)
      try await owner.save("/site/open/f", 2)
      try await owner.share("/site/inner")
      try await site.drain()
      let later = Person("/ann", site.rootFilesystem)
      #expect(try await later.read("/site/inner/f") == nil)
      #expect(try await later.read("/site/open/f") == 2)
    }
  }
}
