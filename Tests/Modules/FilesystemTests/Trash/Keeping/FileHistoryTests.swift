// SPDX-License-Identifier: Apache-2.0

import Inodes
import Sectors
import TestClusters
import TestDomains
import TestSupport
import Testing
import Trust

@testable import Filesystem

/// A user without keys who asks for the trash. Each content is one byte.
private struct User {
  let filesystem: Filesystem
  var request: OperationContext

  init(_ name: String, _ filesystem: Filesystem) {
    self.filesystem = filesystem
    self.request = OperationContext(caller: .principal(path(name)))
    self.request.replacementTrashPolicy = .filesAndEmptyDirectories
  }

  func save(_ file: String, _ contents: UInt8...) async throws {
    for content in contents { try await self.filesystem.put(file, [content], as: self.request) }
  }

  func move(_ from: String, _ to: String, exchanges: Bool = false) async throws {
    _ = try await self.filesystem.rename(
      path(from), to: path(to), noReplace: exchanges, exchanges: exchanges, self.request)
  }

  func remove(_ file: String, _ policy: TrashPolicy = .withContents, withVersions: Bool = false) async throws {
    var request = self.request
    request.deletesVersions = withVersions
    try await self.filesystem.remove(path(file), expecting: .any, keeping: policy, request)
  }

  func chmod(_ file: String, _ mode: UInt32) async throws {
    var change = AttributeChange()
    change.mode = Mode(truncating: mode)
    _ = try await self.filesystem.setAttributes(path(file), follow: true, change, self.request)
  }

  func stat(_ file: String) async throws -> FileInfo {
    try await self.filesystem.stat(path(file), follow: false, for: self.request.caller)
  }

  func read(_ file: String) async throws -> UInt8? {
    do { return try await self.filesystem.get(file, as: self.request.caller).first } catch FilesystemError
      .permissionDenied
    { return nil }
  }

  /// The oldest first.
  func items(_ directory: String = "/d") async throws -> [(path: String, item: TrashItem)] {
    let entries = try await self.filesystem.list(
      path(directory), after: [], count: 1_000, withInfo: true, inTrash: true, for: self.request.caller
    ).entries
    return try entries.map { ("\(directory)/\($0.name)", try #require($0.trash)) }
      .sorted { $0.1.nameInDirectory.removalTimeMilliseconds < $1.1.nameInDirectory.removalTimeMilliseconds }
  }

  /// The readable contents in a directory's trash: all, or the versions of one file.
  func kept(of name: String? = nil, in directory: String = "/d") async throws -> [UInt8] {
    var contents: [UInt8] = []
    for (path, item) in try await self.items(directory) where name == nil || item.versionOf?.description == name {
      if let content = try await self.read(path) { contents.append(content) }
    }
    return contents
  }

  /// Creates a file and its versions as release 1.0 did.
  func saveAsEarlierRelease(_ name: String, _ contents: UInt8...) async throws {
    for content in contents { try await self.save("/d/\(content)", content) }
    let directory = try await self.filesystem.resolveExistingFile(path("/d"), for: self.request.caller, follow: true)
      .state
    var edit = Edit(self.filesystem, caller: self.request.caller)
    try await edit.openDirectory(directory)
    for content in contents {
      var entry = try #require(try await edit.entry(PathComponent("\(content)"), in: directory))
      try await edit.removeEntry(entry.name, in: directory)
      let time = edit.time / 1_000_000 - 1_000 + Int64(content)
      entry.name = try PathComponent(content == contents.last ? name : ".trash-\(time)-86400-41890726-\(name)")
      try await edit.insertUnchecked(entry, in: directory)
    }
    _ = try #require(try await self.filesystem.commit(&edit))
  }
}

@Suite("The tie between a version and its file")
struct FileHistoryTests {
  private static func share(_ directory: String, _ filesystem: Filesystem) async throws {
    var change = AttributeChange()
    (change.trash, change.mode) = (try TrashRule(keptSeconds: 86_400), Mode(truncating: 0o777))
    _ = try await filesystem.setAttributes(path(directory), follow: true, change, filesystem.asOwner)
  }

  /// Runs `body` with Ann and Bob, who share `/d` and `/e`.
  private func with(isLarge: Bool = false, _ body: (User, User) async throws -> Void) async throws {
    try await InProcessDomain.with { domain in
      try await domain.withGroup { group in
        let filesystem = try await domain.filesystem(group, format1NameCountMax: isLarge ? 0 : 1_000)
        try await filesystem.add(domain.principal(.user, "/bob"))
        for directory in ["/d", "/e"] {
          try await filesystem.makeDirectory(directory)
          try await Self.share(directory, filesystem)
        }
        try await body(User("/ann", filesystem), User("/bob", filesystem))
      }
    }
  }

  @Test(
    "Versions follow a closed file through renames and the trash, and are deleted with it", arguments: [false, true])
  func following(isLarge: Bool) async throws {
    try await self.with(isLarge: isLarge) { ann, bob in
      try await ann.save("/e/a", 1, 2, 3)
      #expect(try await bob.kept(of: "a", in: "/e") == [1, 2])
      try await ann.chmod("/e/a", 0o600)
      try await ann.move("/e/a", "/d/b")
      #expect(try await ann.kept(of: "b") == [1, 2])
      try await bob.remove("/d/b")
      let removed = try #require(try await ann.items().last).path
      try await bob.save("/d/b", 4, 5)
      #expect(try await bob.kept() == [4])
      await #expect(throws: FilesystemError.permissionDenied) { try await bob.move(removed, "/d/b", exchanges: true) }
      try await bob.move(removed, "/d/c")
      #expect(try await bob.read("/d/c") == nil)
      #expect(try await ann.kept(of: "c") == [1, 2])
      try await ann.move("/d/b", "/d/c", exchanges: true)
      #expect(try await ann.kept(of: "b") == [1, 2])
      try await ann.remove("/d/b", .nothing, withVersions: true)
      #expect(try await ann.kept() == [4])
    }
  }

  @Test("An editor's save continues the history, and a new file of a former name does not")
  func editors() async throws {
    try await self.with { ann, _ in
      try await ann.save("/d/f", 1, 2)
      try await ann.save("/d/new", 3)
      try await ann.move("/d/new", "/d/f")
      try await ann.move("/d/f", "/d/f~")
      try await ann.save("/d/f", 4)
      #expect(try await ann.kept(of: "f") == [1, 2])
      try await ann.remove("/d/f~")
      try await ann.save("/d/new", 5)
      try await ann.move("/d/f", "/d/old.tmp")
      try await ann.move("/d/new", "/d/f")
      try await ann.remove("/d/old.tmp")
      #expect(try await ann.kept(of: "f") == [1, 2, 3, 4])
      try await ann.move("/d/f", "/d/final")
      try await ann.save("/d/f", 6)
      try await ann.remove("/d/final")
      #expect(try await ann.kept(of: "f") == [])
    }
  }

  @Test("A removed file becomes a version only of a temporary file that the same user wrote before")
  func removalInSave() async throws {
    try await self.with { ann, bob in
      try await ann.save("/d/f", 1, 2)
      try await ann.chmod("/d/f", 0o600)
      for content: UInt8 in [3, 4] {
        try await ann.save("/d/f.tmp", content)
        try await ann.remove("/d/f")
        try await ann.move("/d/f.tmp", "/d/f")
      }
      #expect(try await ann.kept(of: "f") == [1, 2, 3])
      #expect(try await bob.kept() == [3])
      for (user, name, isEarly) in [(ann, "/d/other", true), (ann, "/d/f.tmp", false), (bob, "/d/f.tmp", true)] {
        try await ann.chmod("/d/f", 0o666)
        if isEarly { try await user.save(name, 5) }
        try await ann.remove("/d/f")
        if !isEarly { try await user.save(name, 5) }
        try await user.move(name, "/d/f")
        #expect(try await ann.kept(of: "f") == [])
      }
    }
  }

  @Test("An open file that is renamed over a closed one opens none of its versions", arguments: [false, true])
  func renamedOver(isOwn: Bool) async throws {
    try await self.with { ann, bob in
      try await ann.save("/d/f", 1, 2)
      try await ann.chmod("/d/f", 0o600)
      try await (isOwn ? ann : bob).save("/d/new", 3)
      try await (isOwn ? ann : bob).move("/d/new", "/d/f")
      #expect(try await bob.kept() == [])
      #expect(try await ann.kept(of: "f") == (isOwn ? [1, 2] : []))
      try await ann.move(try #require(try await ann.items().first).path, "/d/f", exchanges: true)
      #expect(try await ann.read("/d/f") == 1)
      #expect(try await bob.read("/d/f") == nil)
    }
  }

  @Test("A version that keeps its own owner does not take the present file from another one")
  func restoredOverOtherOwner() async throws {
    try await self.with { ann, bob in
      try await ann.save("/d/f", 1)
      try await ann.chmod("/d/f", 0o600)
      try await bob.save("/d/new", 2, 3)
      try await ann.move("/d/new", "/d/f")
      let version = try #require(try await ann.items().last)
      #expect(version.item.versionOf?.description == "f")
      await #expect(throws: FilesystemError.permissionDenied) {
        try await ann.move(version.path, "/d/f", exchanges: true)
      }
      try await ann.move(version.path, "/d/mine")
      #expect(try await ann.read("/d/mine") == 1)
      #expect(try await bob.read("/d/mine") == nil)
      #expect(try await bob.kept(of: "f") == [2])
    }
  }

  @Test("A version cannot get another name, under which it would be more open than its file")
  func linkToVersion() async throws {
    try await self.with { ann, _ in
      try await ann.save("/d/f", 1, 2)
      let version = try #require(try await ann.items().first).path
      await #expect(throws: FilesystemError.permissionDenied) {
        try await ann.filesystem.makeLink(path(version), as: path("/d/link"), ann.request)
      }
    }
  }

  @Test("The drafts of a file stay closed when it leaves a closed directory")
  func published() async throws {
    try await self.with { ann, bob in
      try await ann.filesystem.makeDirectory("/e/private", mode: 0o700, as: ann.request)
      try await ann.save("/e/private/f", 1, 2)
      try await ann.move("/e/private/f", "/e/f")
      try await ann.save("/e/f", 3)
      try await ann.move("/e/f", "/d/f")
      #expect(try await ann.kept(of: "f") == [1, 2])
      #expect(try await bob.kept() == [2])
    }
  }

  @Test("A former inode that gets the name back opens no versions")
  func formerInode() async throws {
    try await self.with { ann, bob in
      try await ann.save("/d/f", 1, 2)
      _ = try await ann.filesystem.makeLink(path("/d/f"), as: path("/e/link"), ann.request)
      try await ann.save("/d/f", 3)
      try await ann.chmod("/d/f", 0o600)
      try await bob.remove("/d/f", .nothing)
      _ = try await ann.filesystem.makeLink(path("/e/link"), as: path("/d/f"), ann.request)
      #expect(try await bob.kept() == [])
    }
  }

  @Test("Versions that cannot follow are open to their owner alone")
  func stayingBehind() async throws {
    try await self.with(isLarge: true) { ann, bob in
      try await ann.save("/d/f", 1, 2, 3, 4, 5)
      try await ann.filesystem.group.quotas.setQuota(below: ann.stat("/e").fileID, path: path("/e"), limit: 3 * 4_096)
      try await ann.filesystem.group.countAll()
      try await ann.move("/d/f", "/e/f")
      try await ann.save("/d/f", 6)
      #expect(try await ann.kept() == [1, 2, 3, 4])
      #expect(try await bob.kept() == [])
      try await ann.move(try #require(try await ann.items().first).path, "/d/back")
      #expect(try await ann.stat("/d/back").rules.mode.rawValue == 0o600)
    }
  }

  @Test("Long names that differ only in their ends have their own versions", arguments: [false, true])
  func longNames(isLarge: Bool) async throws {
    try await self.with(isLarge: isLarge) { ann, _ in
      let start = String(repeating: "ä", count: 127)
      let (a, b, c) = (start + "a", start + "b", start + "c")
      try await ann.save("/d/short", 1, 2)
      try await ann.move("/d/short", "/d/\(a)")
      try await ann.save("/d/\(b)", 7, 8)
      _ = try await ann.filesystem.truncate(path("/d/\(a)"), to: 0, ann.request)
      try await ann.move("/d/\(a)", "/d/\(c)")
      #expect(try await ann.kept(of: c) == [1, 2])
      #expect(try await ann.kept(of: b) == [7])
      try await ann.move("/d/\(c)", "/e/\(c)")
      try await ann.move(try #require(try await ann.items("/e").first).path, "/e/\(c)", exchanges: true)
      #expect(try await ann.read("/e/\(c)") == 1)
      try await ann.remove("/d/\(b)")
      let items = try await ann.items()
      #expect(items.map(\.item.nameInDirectory.original.description) == [b, b])
      try await ann.move(try #require(items.first { $0.item.nameInDirectory.kind == .removed }).path, "/d/back")
      #expect(try await ann.kept(of: "back") == [7])
    }
  }

  enum LargeFile: CaseIterable { case plain, open, locked, linked, namedByID, permanent }

  @Test("An emptied large file becomes the version if nothing else refers to it", arguments: LargeFile.allCases)
  func largeEmptied(kind: LargeFile) async throws {
    try await self.with { ann, _ in
      let (filesystem, size) = (ann.filesystem, Retention.copyByteCountMax + 1)
      try await ann.save("/d/f", 1, 2)
      try await ann.chmod("/d/f", 0o640)
      let former = try await filesystem.truncate(path("/d/f"), to: size, ann.request).fileID
      var (request, reference) = (ann.request, FileReference(path("/d/f")))
      switch kind {
      case .plain: break
      case .open: try await filesystem.group.keepOpen([OpenInode(former, opening: .random())], closed: [])
      case .locked:
        let lock = LockRequest(holder: .random(), kind: .shared, range: 5..<6, owner: path("/ann"))
        _ = try await filesystem.group.changeLock(lock, on: former)
      case .linked: _ = try await filesystem.makeLink(path("/d/f"), as: path("/d/g"), request)
      case .namedByID: reference = FileReference(path("/d/f"), .init(former))
      case .permanent: request.replacementTrashPolicy = .nothing
      }
      let emptied = try await filesystem.truncate(reference, to: 0, request)
      #expect(emptied.size == 0 && emptied.rules.mode.rawValue == 0o640)
      #expect((emptied.fileID != former) == (kind == .plain))
      let items = try await ann.items()
      #expect(items.map { $0.item.versionOf?.description } == (kind == .plain ? ["f", "f"] : ["f"]))
      let newest = try await ann.stat(try #require(items.last).path)
      #expect(kind != .plain || newest.fileID == former && newest.size == size)
    }
  }

  @Test("A version that was open a moment ago frees its space when a write displaces it")
  func recentlyOpen() async throws {
    try await self.with(isLarge: true) { ann, _ in
      let filesystem = ann.filesystem
      let first = try await filesystem.put("/d/f", [1], as: ann.request).fileID
      try await ann.save("/d/f", 2)
      try await filesystem.group.quotas.setQuota(ofOwner: path("/ann"), limit: 2 * 4_096)
      try await filesystem.group.countAll()
      filesystem.refusedOpenFileRemovals.note(first, at: filesystem.now())
      try await ann.save("/d/g", 3)
      #expect(try await filesystem.newestRecord(first) == nil)
    }
  }

  @Test("A key survives saving and restoring, until it is revoked under any name")
  func keys() async throws {
    try await self.with { ann, bob in
      let (filesystem, subject) = (ann.filesystem, AccessEntry.Subject.principal(path("/bob")))
      try await ann.save("/d/f", 1)
      try await ann.chmod("/d/f", 0o600)
      _ = try await filesystem.grantPermission(path("/d/f"), to: subject, .read, withKey: true, ann.request)
      try await ann.save("/d/f", 2)
      try await ann.move(try #require(try await ann.items().last).path, "/d/f", exchanges: true)
      #expect(try await ann.stat("/d/f").readcapHolders == [path("/bob")])
      _ = try await filesystem.makeLink(path("/d/f"), as: path("/e/link"), ann.request)
      _ = try await filesystem.revoke(path("/e/link"), from: subject, ann.request)
      let version = try #require(try await ann.items().last).path
      #expect(try await ann.stat(version).readcapHolders.isEmpty)
      try await ann.move(version, "/d/f", exchanges: true)
      #expect(try await ann.read("/d/f") == 2)
      #expect(try await bob.read("/d/f") == nil)
    }
  }

  @Test("An open file is copied, and a version that is too large for that reports a change")
  func changing() async throws {
    try await self.with { ann, _ in
      let filesystem = ann.filesystem
      let open = try await filesystem.put("/d/open", [UInt8](repeating: 1, count: 1_500_001), as: ann.request).fileID
      try await filesystem.group.keepOpen([OpenInode(open, opening: .random())], closed: [])
      try await filesystem.put("/d/open", [UInt8](repeating: 2, count: 2 << 20), as: ann.request)
      let copy = try #require(try await ann.items().last).path
      #expect(try await ann.stat(copy).fileID != open)
      #expect(try await filesystem.get(copy) == [UInt8](repeating: 1, count: 1_500_001))
      await #expect(throws: FilesystemError.permissionDenied) {
        try await filesystem.write([9], to: path(copy), at: 0, ann.request)
      }
      try await ann.save("/d/large", 1)
      _ = try await filesystem.truncate(path("/d/large"), to: Retention.copyByteCountMax + 1, ann.request)
      _ = try await filesystem.makeLink(path("/d/large"), as: path("/d/link"), ann.request)
      try await ann.save("/d/large", 2)
      #expect(try await ann.items().map(\.item.isChanged) == [false, false])
      _ = try await filesystem.write([9], to: path("/d/link"), at: 0, ann.request)
      #expect(try await ann.items().map(\.item.isChanged) == [false, true])
      // The file and one of its versions are now the same inode.
      try await ann.move("/d/link", "/d/large")
      try await ann.remove("/d/large", .nothing, withVersions: true)
      #expect(try await ann.items().map(\.path) == [copy])
    }
  }

  @Test("The versions of an earlier release follow their file, and stay closed without it")
  func earlierRelease() async throws {
    try await self.with { ann, bob in
      try await ann.saveAsEarlierRelease("f", 1, 2, 3)
      #expect(try await bob.kept(of: "f") == [1, 2])
      try await ann.chmod("/d/f", 0o600)
      try await ann.move("/d/f", "/d/g")
      #expect(try await bob.kept() == [])
      try await ann.move(try #require(try await ann.items().last).path, "/d/g", exchanges: true)
      #expect(try await ann.kept(of: "g") == [1, 3])
      try await bob.remove("/d/g", .nothing)
      try await ann.save("/d/g", 4)
      #expect(try await bob.kept() == [])
      #expect(try await ann.kept(of: "g") == [])
    }
  }

  @Test("Versions follow their file where two clusters store names and inodes")
  func delegated() async throws {
    try await DelegatedSite.with(before: { try await Self.share("/site", $0) }) { site in
      let ann = User("/ann", site.siteFilesystem)
      let first = try await ann.filesystem.put("/site/f", [1], as: ann.request).fileID
      try await site.site.keepOpen([OpenInode(first, opening: .random())], closed: [])
      try await ann.save("/site/f", 2, 3)
      try await ann.move("/site/f", "/site/g")
      try await ann.move(try #require(try await ann.items("/site").first).path, "/site/g", exchanges: true)
      site.clock.advance(seconds: 2)
      _ = try await ann.filesystem.truncate(path("/site/g"), to: 0, ann.request)
      #expect(try await ann.kept(of: "g", in: "/site") == [2, 3, 1])
      try await ann.remove("/site/g", .nothing, withVersions: true)
      #expect(try await ann.items("/site").isEmpty)
    }
  }

  @Test("Any bytes give a bounded list of versions, which encodes to itself", arguments: Seeds.first(1))
  func encoding(seed: UInt64) {
    var random = SeededRandom(seed: seed)
    for count in Array(0...40) + [4_096, 9_000] {
      let list = VersionList(bytes: random.bytes(count))
      #expect(list.stamps.count == min(count / 16, VersionList.countMax))
      #expect(VersionList(bytes: list.bytes(countMax: .max)) == list)
      #expect(VersionList(bytes: list.bytes(countMax: 31)).stamps == list.stamps.suffix(1))
    }
  }
}
