// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import Foundation
import Inodes
import SectorStore
import Sectors
import SwiftProtobuf
import TestClusters
import TestDomains
import TestSupport
import Testing
import Trust

@testable import Filesystem

/// A link that works for an hour.
struct MadeWebLink {
  let maker: TestPrincipal
  let digest: Data
  let link: Blocktree_V1_WebLink

  init(_ target: String, by maker: TestPrincipal, in filesystem: Filesystem) async throws {
    let digest = Data((0..<32).map { _ in UInt8.random(in: 0...255) })
    let request = Blocktree_V1_MakeWebLinkRequest.with {
      ($0.path, $0.tokenDigest, $0.lifetimeSeconds) = (target, digest, 3_600)
    }
    (self.maker, self.digest) = (maker, digest)
    self.link = try await WebLinks(filesystem).make(request, by: maker.credential)
    #expect(try await WebLinks(filesystem).make(request, by: maker.credential) == self.link)
  }

  func opens(_ inner: String = "/", in filesystem: Filesystem, for caller: TestPrincipal? = nil) async throws -> Bool {
    let request = Blocktree_V1_OpenWebLinkRequest.with { ($0.tokenDigest, $0.innerPath) = (self.digest, inner) }
    do {
      _ = try await WebLinks(filesystem).open(request, for: (caller ?? self.maker).credential)
      return true
    } catch {
      guard case .notFound = error else { throw error }
      return false
    }
  }
}

@Suite("Links for outsiders")
struct WebLinksTests {
  @Test("a link opens exactly the files that its maker may read now, outside other shares", arguments: Seeds.first(2))
  func changingRights(seed: UInt64) async throws {
    var random = SeededRandom(seed: seed)
    try await InProcessDomain.withFilesystem { domain, filesystem in
      let ann = try domain.principal(.user, "/ann")
      try await filesystem.add(ann)
      let folders: [String] = ["/a", "/a/b", "/a/b/c"]
      let files: [String] = folders.map { $0 + "/file" }
      for folder in folders { try await filesystem.makeDirectory(folder) }
      for file in files { try await filesystem.put(file, [1]) }
      var links: [MadeWebLink] = []
      for target in folders + files { links.append(try await MadeWebLink(target, by: ann, in: filesystem)) }
      var outcomes: Set<Bool> = []
      for _ in 0..<60 {
        let (folder, file, owner) = (
          path(folders[random.number(0...2)]), files[random.number(0...2)], filesystem.asOwner
        )
        // Some of these changes are refused, such as ending a share that does not exist.
        switch random.number(0...7) {
        case 0:
          _ = try await filesystem.parts.shares.change(folder, .add([.init(path("/ann"), mayWrite: false)]), owner)
        case 1: _ = try? await filesystem.parts.shares.change(folder, .remove([path("/ann")]), owner)
        case 2: _ = try? await filesystem.parts.shares.change(folder, .end, owner)
        case 3:
          _ = try await filesystem.grantPermission(
            path(file), to: .principal(path("/ann")), .read, withKey: false, owner)
        case 4: _ = try? await filesystem.revoke(path(file), from: .principal(path("/ann")), owner)
        case 5: try await filesystem.put(file, [2])
        default:
          var change = AttributeChange()
          change.mode = Mode(truncating: ([0o700, 0o711, 0o744, 0o755] as [UInt32])[random.number(0...3)])
          _ = try? await filesystem.setAttributes(random.bool() ? folder : path(file), follow: false, change, owner)
        }
        var shares: [Share?] = []
        for name in folders {
          shares.append(try await filesystem.stat(path(name), follow: false, for: InProcessDomain.owner).share)
        }
        for (level, file) in files.enumerated() {
          let mayRead: Bool = (try? await filesystem.get(file, as: ann.credential.identity)) != nil
          outcomes.insert(mayRead)
          for made in links where file.hasPrefix(made.link.path) {
            let inner: String = made.link.isDirectory ? String(file.dropFirst(made.link.path.count)) : "/"
            let top: Int = folders.firstIndex(of: made.link.path) ?? level
            let nested: [Share] = shares[top...level].dropFirst().compactMap { $0 }
            let isStopped: Bool = nested.contains { !$0.isAutomatic }
            let isExpected: Bool = mayRead && !isStopped
            #expect(try await made.opens(inner, in: filesystem) == isExpected, Seeds.again(seed))
          }
        }
      }
      #expect(outcomes.count == 2, Seeds.again(seed))
    }
  }

  @Test("a link follows no symbolic link, opens no other folder, and ends with its time or its maker")
  func bounds() async throws {
    try await InProcessDomain.withFilesystem { domain, filesystem in
      let (ann, member) = (try domain.principal(.user, "/ann"), try #require(filesystem.member))
      try await filesystem.add(ann)
      for folder in ["/holiday", "/private"] {
        try await filesystem.makeDirectory(folder)
        try await filesystem.put("\(folder)/file", [1])
      }
      let folder = try await MadeWebLink("/holiday", by: ann, in: filesystem)
      let file = try await MadeWebLink("/holiday/file", by: ann, in: filesystem)
      #expect(try member.tasks.webLinks(withPrefix: "").map { $0.contains(Array("holiday".utf8)) } == [false, false])
      #expect(try await !folder.opens(in: filesystem, for: domain.person))

      _ = try await filesystem.makeSymbolicLink(
        path("/holiday/out"), target: Array("/private".utf8), filesystem.asOwner)
      for inner in ["/out", "/out/file"] { #expect(try await !folder.opens(inner, in: filesystem)) }
      try await filesystem.move("/holiday", to: "/former")
      try await filesystem.move("/private", to: "/holiday")
      for made in [folder, file] { #expect(try await !made.opens(in: filesystem)) }
      try await filesystem.move("/holiday", to: "/private")
      try await filesystem.move("/former", to: "/holiday")
      _ = try await filesystem.rekey(.root, filesystem.asOwner)
      for made in [folder, file] { #expect(try await made.opens(in: filesystem)) }
      try await filesystem.remove("/holiday/file")
      try await filesystem.move("/private", to: "/holiday/file")
      #expect(try await !file.opens(in: filesystem))

      // A file's owner sees and withdraws the links of other makers.
      try await filesystem.makeDirectory("/drop", mode: 0o777)
      try await filesystem.put("/drop/own", [1], as: OperationContext(caller: ann.credential.identity))
      let other = try await MadeWebLink("/drop/own", by: domain.person, in: filesystem)
      #expect(try await WebLinks(filesystem).list(around: path("/drop"), for: ann.credential) == [other.link])
      try await WebLinks(filesystem).withdraw(other.link.id, by: ann.credential)
      #expect(try await !other.opens(in: filesystem))

      let later: Filesystem = try await FilesystemParts(
        sectors: member, identity: domain.process.credential, keys: domain.process.keys, pool: domain.pool,
        now: { folder.link.expiresNs }
      ).core
      #expect(try await !folder.opens(in: later))
      try await filesystem.removeCredential("/ann")
      let successor = try domain.principal(.user, "/ann", serial: 20)
      try await filesystem.add(successor)
      #expect(try await !folder.opens(in: filesystem, for: successor))
      _ = try await MadeWebLink("/holiday", by: successor, in: filesystem)
      #expect(try member.tasks.webLinks(withPrefix: "").count == 1)
    }
  }

  @Test("a link follows each way of saving, and ends with a removal", arguments: [(true, false), (false, true)])
  func saves(hasTrash: Bool, isFromEarlierRelease: Bool) async throws {
    try await InProcessDomain.withFilesystem { domain, first in
      let (member, clock) = (try #require(first.member), TestClock())
      try await first.add(domain.principal(.user, "/ann"))
      let files = try await FilesystemParts(
        sectors: member, identity: domain.process.credential, keys: domain.process.keys, pool: domain.pool,
        now: { clock.now }
      ).core
      var ann = OperationContext(caller: .principal(path("/ann")))
      if hasTrash { (ann.defaultSecondsInTrash, ann.replacementTrashPolicy) = (86_400, .filesAndEmptyDirectories) }
      func move(_ from: String, _ to: String, exchanges: Bool = false) async throws {
        _ = try await files.rename(path(from), to: path(to), noReplace: false, exchanges: exchanges, ann)
      }
      @discardableResult func remove(_ name: String) async throws -> PathComponent? {
        try await files.remove(path(name), expecting: .any, keeping: .withContents, ann)?.nameInDirectory.encodedName
      }
      func link(_ target: String) async throws -> MadeWebLink {
        defer { clock.advance(seconds: 61) }
        let made = try await MadeWebLink(target, by: domain.person, in: files)
        guard isFromEarlierRelease else { return made }
        let store = try await WebLinkStore(files)
        var stored = try #require(try await store.link(made.link.id))
        (stored.lineage, stored.lastRemovalNs) = (0, 0)
        try await store.add(stored)
        return made
      }
      for name in ["/t", "/t/d"] { try await files.makeDirectory(name) }
      try await files.parts.shares.change(path("/t"), .add([.init(path("/ann"), mayWrite: true)]), files.asOwner)
      let content = [UInt8](repeating: 1, count: 20)
      func run(_ steps: String) async throws {
        for words in steps.split(separator: ",").map({ $0.split(separator: " ") }) {
          let names = words.dropFirst().map { "/t/\($0)" }
          switch words[0] {
          case "put": try await files.put(names[0], content, as: ann)
          case "other": try await files.put(names[0], content)
          case "rm": try await remove(names[0])
          case "ln": _ = try await files.makeLink(path(names[0]), as: path(names[1]), ann)
          case "wait": clock.advance(seconds: 61)
          case "forget":
            var edit = Edit(files, caller: .principal(files.identity.path))
            let draft = try await edit.draft(files.stat(path(names[0]), follow: false, for: ann.caller).fileID)
            var links = try #require(draft.currentLinks)
            links.lineage = 0
            edit.put(draft.changing(links, actingFor: nil))
            _ = try await files.commit(&edit)
          default: try await move(names[0], names[1], exchanges: words[0] == "swap")
          }
        }
      }
      try await run("other f,other f.a,other d/f")
      let made = try await link("/t/f")
      // "forget" imitates a process of an earlier release, which stores no lineage.
      for save in [
        "put f", "put n,mv n f", "mv f f~,put f,rm f~", "put n,mv f a.tmp,mv n f", "put n,swap n f,rm n",
        "put n,ln n m,mv m f,rm n", "mv f away,wait,mv away f", "put n.tmp,rm f,mv n.tmp f", "put f,forget f",
        "put f", "put f.tmp,wait,rm f,mv f.tmp f",
      ] {
        try await run(save)
        #expect(try await made.opens(in: files), "\(save)")
      }
      try await run("mv f Title,put f")
      #expect(try await !made.opens(in: files))
      let conflicting = try await link("/t/f.a")
      try await run("mv f.a f.conflict1.a,put f.a,rm f.conflict1.a,mv f.a 5E1F0000,put f.a,rm 5E1F0000")
      #expect(try await conflicting.opens(in: files))
      for end in [
        "put n~,wait,rm f.a,mv n~ f.a", "other n~,rm f.a,mv n~ f.a", "put n,mv f.a d/y,mv n f.a",
        "rm f.a,put f.a", "mv f.a d/x,put f.a", "mv f.a old.a,put f.a", "mv f.a x.tmp,other f.a",
        "mv f.a x.tmp,wait,put f.a", "mv f.a x.tmp,rm x.tmp,put f.a", "mv f.a x.tmp,put f.a,rm f.a,put f.a",
        "mv f.a Letter,put f.a", "mv f.a Dr.Who,put f.a", "mv f.a 20240101,put f.a", "put n.a,rm f.a,mv n.a f.a",
      ] {
        let made = try await link("/t/f.a")
        #expect(try await made.opens(in: files))
        try await run(end)
        #expect(try await !made.opens(in: files), "\(end)")
      }
      for (target, removed) in [("/t/f", "/t/f"), ("/t/d", "/t/d"), ("/t/d/f", "/t/d")] where hasTrash {
        let made = try await link(target)
        #expect(try await made.opens(in: files))
        let item = try #require(try await remove(removed))
        try await move("/t/\(item)", removed)
        #expect(try await !made.opens(in: files), "\(target) is restored")
      }
    }
  }

  @Test("a link leads into another cluster, and survives its drain")
  func drain() async throws {
    try await DelegatedSite.with { site in
      try await site.siteFilesystem.makeDirectory("/site/folder")
      try await site.siteFilesystem.put("/site/folder/file", [1])
      let made = try await MadeWebLink("/site/folder", by: site.domain.person, in: site.rootFilesystem)
      #expect(try await made.opens("/file", in: site.rootFilesystem))
      try await site.siteFilesystem.put("/site/top", [1])
      try await site.siteFilesystem.put("/site/top", [2])
      let file = try await MadeWebLink("/site/top", by: site.domain.person, in: site.rootFilesystem)
      try await site.siteFilesystem.put("/site/new", [3])
      try await site.siteFilesystem.move("/site/new", to: "/site/top")
      #expect(try await file.opens(in: site.rootFilesystem))
      let later = try await MadeWebLink("/site/top", by: site.domain.person, in: site.rootFilesystem)
      try await site.drain()
      #expect(try await later.opens(in: site.rootFilesystem))
      #expect(try await made.opens("/file", in: site.rootFilesystem))
    }
  }
}
