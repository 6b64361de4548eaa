// SPDX-License-Identifier: Apache-2.0

import Inodes
import Sectors
import TestClusters
import TestDomains
import Testing
import Trust

@testable import Filesystem

@Suite("Former versions of files")
struct VersionTests {
  private static let month: UInt32 = 2_592_000
  private static let hour: UInt32 = 3_600
  private static let ann = CallerIdentity.principal(path("/ann"))

  /// Requests that replaced files are kept.
  private func request(minimumAge: UInt32 = 0, as caller: CallerIdentity = InProcessDomain.owner) -> OperationContext {
    var request = OperationContext(caller: caller)
    request.replacementTrashPolicy = .filesAndEmptyDirectories
    request.minimumAgeForTrash = minimumAge
    return request
  }

  private func keep(_ seconds: UInt32, _ filesystem: Filesystem) async throws {
    var change = AttributeChange()
    change.trash = try TrashRule(keptSeconds: seconds)
    _ = try await filesystem.setAttributes(.root, follow: true, change, filesystem.asOwner)
  }

  /// The paths of the items in the root directory's trash, the first one first.
  private func trash(_ filesystem: Filesystem) async throws -> [String] {
    let entries = try await filesystem.list(
      .root, after: [], count: 1_000, withInfo: false, inTrash: true, for: InProcessDomain.owner
    ).entries
    let names = entries.compactMap(\.trash?.nameInDirectory).sorted {
      $0.removalTimeMilliseconds < $1.removalTimeMilliseconds
    }
    return names.compactMap { name in name.encodedName.map { "/\($0)" } }
  }

  private func contents(_ filesystem: Filesystem) async throws -> [[UInt8]] {
    var contents: [[UInt8]] = []
    for item in try await self.trash(filesystem) { contents.append(try await filesystem.get(item)) }
    return contents
  }

  private func setMode(_ text: String, _ mode: UInt32, _ filesystem: Filesystem) async throws {
    var change = AttributeChange()
    change.mode = Mode(truncating: mode)
    _ = try await filesystem.setAttributes(path(text), follow: true, change, filesystem.asOwner)
  }

  private func restore(
    _ item: String, to text: String, _ filesystem: Filesystem, as caller: CallerIdentity = InProcessDomain.owner
  ) async throws {
    _ = try await filesystem.rename(
      path(item), to: path(text), noReplace: true, exchanges: true, OperationContext(caller: caller))
  }

  // MARK: Restoring

  @Test("A restored version takes the place of the present file, which is kept whatever the rule says")
  func restored() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      try await self.keep(Self.month, filesystem)
      try await filesystem.put("/letter", [1])
      try await filesystem.put("/letter", [2], as: self.request())
      try await self.keep(0, filesystem)
      let item = try #require(try await self.trash(filesystem).first)
      try await self.restore(item, to: "/letter", filesystem)
      #expect(try await filesystem.get("/letter") == [1])
      #expect(try await self.contents(filesystem) == [[2]])
      let back = try #require(try await self.trash(filesystem).first)
      // Only the file that had the name can be replaced this way.
      try await filesystem.put("/other", [3])
      await #expect(throws: FilesystemError.invalid(field: "path")) {
        try await self.restore(back, to: "/other", filesystem)
      }
      try await filesystem.remove("/letter")
      await #expect(throws: FilesystemError.notFound) { try await self.restore(back, to: "/letter", filesystem) }
      #expect(try await filesystem.get("/other") == [3])
    }
  }

  @Test("A repeated restoration returns the first one's result")
  func repeated() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      try await self.keep(Self.month, filesystem)
      try await filesystem.put("/letter", [1])
      try await filesystem.put("/letter", [2], as: self.request())
      let item = try #require(try await self.trash(filesystem).first)
      let session = try await filesystem.openSession(owner: path("/owner"))
      let request = OperationContext(
        caller: InProcessDomain.owner, operation: OperationID(session: session, sequence: 1))
      for _ in 0..<2 {
        _ = try await filesystem.rename(path(item), to: path("/letter"), noReplace: true, exchanges: true, request)
        #expect(try await filesystem.get("/letter") == [1])
        #expect(try await self.contents(filesystem) == [[2]])
      }
    }
  }

  // MARK: Access

  @Test("Only callers who may read the present file can read or restore a version, which gets the present mode")
  func closedLater() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      try await self.keep(Self.month, filesystem)
      try await self.setMode("/", 0o777, filesystem)
      try await filesystem.put("/letter", [1], mode: 0o644)
      try await filesystem.put("/letter", [2], as: self.request())
      let item = try #require(try await self.trash(filesystem).first)
      #expect(try await filesystem.get(item, as: Self.ann) == [1])
      try await self.setMode("/letter", 0o600, filesystem)
      await #expect(throws: FilesystemError.permissionDenied) { try await filesystem.get(item, as: Self.ann) }
      await #expect(throws: FilesystemError.permissionDenied) {
        try await self.restore(item, to: "/letter", filesystem, as: Self.ann)
      }
      await #expect(throws: FilesystemError.permissionDenied) {
        _ = try await filesystem.rename(
          path(item), to: path("/copy"), noReplace: true, OperationContext(caller: Self.ann))
      }
      try await filesystem.move(item, to: "/copy")
      #expect(try await filesystem.get("/copy") == [1])
      await #expect(throws: FilesystemError.permissionDenied) { try await filesystem.get("/copy", as: Self.ann) }
    }
  }

  @Test("Revoking the key of a file also replaces the keys of its versions")
  func revoked() async throws {
    try await InProcessDomain.withFilesystem { domain, filesystem in
      let bob = try domain.principal(.user, "/bob")
      try await filesystem.add(bob)
      try await self.keep(Self.month, filesystem)
      try await filesystem.put("/letter", [1])
      _ = try await filesystem.grantPermission(
        path("/letter"), to: .principal(path("/bob")), .read, withKey: true, filesystem.asOwner)
      try await filesystem.put("/letter", [2], as: self.request())
      func version() async throws -> InodeRecord {
        let item = try #require(try await self.trash(filesystem).first)
        let file = try await filesystem.stat(path(item), follow: false, for: InProcessDomain.owner).fileID
        return try #require(try await filesystem.newestRecord(file))
      }
      let before = try await version()
      #expect(before.attributes.part.readcaps.map(\.principal) == [path("/bob")])
      _ = try await filesystem.revoke(path("/letter"), from: .principal(path("/bob")), filesystem.asOwner)
      let after = try await version()
      #expect(after.attributes.part.readcaps.isEmpty)
      #expect(after.content.part.keyEpoch > before.content.part.keyEpoch)
      #expect(try await self.contents(filesystem) == [[1]])
    }
  }

  // MARK: Keeping

  @Test("A version of a file with other names is a copy, which later changes do not reach", arguments: [false, true])
  func linked(isRenamed: Bool) async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      try await self.keep(Self.month, filesystem)
      let content = [UInt8](repeating: 1, count: 3 << 20)
      try await filesystem.put("/letter", content)
      _ = try await filesystem.makeLink(path("/letter"), as: path("/link"), filesystem.asOwner)
      if isRenamed {
        try await filesystem.put("/new", [2])
        _ = try await filesystem.rename(path("/new"), to: path("/letter"), noReplace: false, self.request())
      } else {
        try await filesystem.put("/letter", [2], as: self.request())
      }
      _ = try await filesystem.write([9], to: path("/link"), at: 0, filesystem.asOwner)
      #expect(try await self.contents(filesystem) == [content])
      #expect(try await filesystem.get("/letter") == [2])
      let link = try await filesystem.stat(path("/link"), follow: false, for: InProcessDomain.owner)
      #expect(link.linkCount == 1 && link.size == UInt64(content.count))
    }
  }

  @Test(
    "Of a file that is replaced again and again, the first versions and the newest are kept", arguments: [false, true])
  func burst(isLarge: Bool) async throws {
    try await InProcessDomain.withClock(isLarge: isLarge) { _, filesystem in
      try await self.keep(Self.month, filesystem)
      try await filesystem.put("/counter", [0])
      for number in UInt8(1)...40 { try await filesystem.put("/counter", [number], as: self.request()) }
      let contents = try await self.contents(filesystem)
      #expect(contents.count == VersionThinning.burstCountMax && contents.first == [0] && contents.last == [39])
      // Other files are not affected.
      try await filesystem.put("/other", [1])
      try await filesystem.put("/other", [2], as: self.request())
      #expect(try await self.contents(filesystem).count == VersionThinning.burstCountMax + 1)
    }
  }

  @Test("Thinning keeps the work that another user has overwritten, also as a copy", arguments: [false, true])
  func colleague(isInPlace: Bool) async throws {
    try await InProcessDomain.withClock { clock, filesystem in
      try await self.keep(Self.month, filesystem)
      try await self.setMode("/", 0o777, filesystem)
      try await filesystem.put("/plan", [0], mode: 0o666)
      for number in UInt8(1)...16 {
        let request = self.request(as: number == 12 ? Self.ann : InProcessDomain.owner)
        clock.advance(seconds: 2)
        if isInPlace {
          _ = try await filesystem.truncate(path("/plan"), to: 0, request)
          _ = try await filesystem.write([number], to: path("/plan"), at: 0, request)
        } else {
          try await filesystem.put("/plan", [number], mode: 0o666, as: request)
        }
      }
      #expect(try await self.contents(filesystem).flatMap { $0 } == [0, 1, 2, 3, 4, 5, 6, 11, 12, 15])
      _ = try await filesystem.trashKeeper.scan(elapsed: nil)
      clock.advance(seconds: 7_200)
      _ = try await filesystem.trashKeeper.scan(elapsed: 7_200)
      #expect(try await self.contents(filesystem).flatMap { $0 } == [0, 11, 12, 15])
    }
  }

  @Test("Overwritten work is not thinned out after the other user's version is gone", arguments: [2, 9])
  func forgottenColleague(work: UInt8) async throws {
    try await InProcessDomain.withClock { clock, filesystem in
      try await self.keep(Self.month, filesystem)
      try await self.setMode("/", 0o777, filesystem)
      for number in 0...work { try await filesystem.put("/plan", [number], mode: 0o666, as: self.request()) }
      try await filesystem.put("/plan", [100], as: self.request(as: Self.ann))
      try await filesystem.put("/plan", [101], as: self.request())
      try await filesystem.remove(try #require(try await self.trash(filesystem).last))
      // With nine drafts, this save is part of a burst.
      try await filesystem.put("/plan", [102], as: self.request())
      _ = try await filesystem.trashKeeper.scan(elapsed: nil)
      clock.advance(seconds: 7_200)
      _ = try await filesystem.trashKeeper.scan(elapsed: 7_200)
      #expect(try await self.contents(filesystem) == [[0], [work], [101]])
    }
  }

  @Test("A version stays if its author has replaced it by another user's file")
  func foreignSuccessor() async throws {
    try await InProcessDomain.withClock { clock, filesystem in
      try await self.keep(Self.month, filesystem)
      try await self.setMode("/", 0o777, filesystem)
      for number in UInt8(0)...2 { try await filesystem.put("/plan", [number], as: self.request()) }
      try await filesystem.put("/new", [], mode: 0o666)
      _ = try await filesystem.write([3], to: path("/new"), at: 0, self.request(as: Self.ann))
      _ = try await filesystem.rename(path("/new"), to: path("/plan"), noReplace: false, self.request())
      try await filesystem.put("/plan", [4], as: self.request())
      _ = try await filesystem.trashKeeper.scan(elapsed: nil)
      clock.advance(seconds: 7_200)
      _ = try await filesystem.trashKeeper.scan(elapsed: 7_200)
      #expect(try await self.contents(filesystem) == [[0], [2], [3]])
    }
  }

  @Test("Users who take turns cannot make more versions than a file can list")
  func turns() async throws {
    try await InProcessDomain.withClock { _, filesystem in
      try await self.keep(Self.month, filesystem)
      try await self.setMode("/", 0o777, filesystem)
      for number in 0..<VersionList.countMax + 5 {
        let caller = number.isMultiple(of: 2) ? InProcessDomain.owner : Self.ann
        try await filesystem.put("/plan", [UInt8(number % 200)], mode: 0o666, as: self.request(as: caller))
      }
      #expect(try await self.trash(filesystem).count == VersionList.countMax)
    }
  }

  @Test("Programs that do not know about the trash fill it with no new files, locks and links")
  func minimumAge() async throws {
    try await InProcessDomain.withClock { clock, filesystem in
      let text = Array("more than twelve bytes".utf8)
      let request = self.request(minimumAge: Self.hour)
      func remove(_ name: String) async throws {
        _ = try await filesystem.remove(
          path(name), expecting: .file, keeping: .filesAndEmptyDirectories, request)
      }
      try await self.keep(Self.month, filesystem)
      for name in ["/removed", "/replaced", "/linked"] { try await filesystem.put(name, text) }
      let lock = try await filesystem.put("/lock", Array("4194304\n".utf8))
      try await filesystem.put("/empty", [])
      _ = try await filesystem.makeSymbolicLink(path("/symbolic"), target: text, filesystem.asOwner)
      _ = try await filesystem.makeLink(path("/linked"), as: path("/link"), filesystem.asOwner)
      clock.advance(seconds: Int64(Self.hour) + 1)
      try await filesystem.put("/new", text)
      try await filesystem.put("/newer", text)
      try await filesystem.group.keepOpen([OpenInode(lock.fileID, opening: .random())], closed: [])
      for name in ["/lock", "/removed", "/linked", "/new", "/empty", "/symbolic"] { try await remove(name) }
      _ = try await filesystem.rename(path("/newer"), to: path("/replaced"), noReplace: false, request)
      let names = try await self.trash(filesystem).map { $0.split(separator: "-").last.map(String.init) }
      #expect(Set(names) == ["removed", "replaced", "empty", "symbolic"] && names.count == 4)
      #expect(try await filesystem.names("/").contains("link"))
      // The file at that name is new now, but a file with versions is not temporary.
      try await filesystem.put("/newest", text + [1])
      _ = try await filesystem.rename(path("/newest"), to: path("/replaced"), noReplace: false, request)
      #expect(try await self.trash(filesystem).count == 5)
      try await remove("/replaced")
      #expect(try await self.trash(filesystem).count == 6)
    }
  }

  @Test(
    "A mount skips the trash only for the content whose token it names", arguments: ["remove", "rename", "truncate"],
    [true, false])
  func ownContent(operation: String, isOwn: Bool) async throws {
    try await InProcessDomain.withClock { _, filesystem in
      try await self.keep(Self.month, filesystem)
      var request = self.request(minimumAge: Self.hour)
      for round: UInt8 in [1, 2] {
        if operation == "remove" || round == 1 { try await filesystem.put("/f", []) }
        let mine = try await filesystem.write(.init(repeating: 0, count: 20), to: path("/f"), at: 0, filesystem.asOwner)
        request.origin = RequestOrigin(ownContentToken: mine.contentToken.description)
        if !isOwn { _ = try await filesystem.write([round], to: path("/f"), at: 0, filesystem.asOwner) }
        switch operation {
        case "remove": _ = try await filesystem.remove(path("/f"), expecting: .file, keeping: .withContents, request)
        case "truncate": _ = try await filesystem.truncate(path("/f"), to: 0, request)
        default:
          try await filesystem.put("/new", [])
          _ = try await filesystem.rename(path("/new"), to: path("/f"), noReplace: false, request)
        }
      }
      #expect(try await self.contents(filesystem).compactMap(\.first).sorted() == (isOwn ? [] : [1, 2]))
    }
  }

  @Test("A closed short file is a lock file only if it is empty or the mount's own", arguments: [0, 5], [true, false])
  func shortFile(size: Int, isOwn: Bool) async throws {
    try await InProcessDomain.withClock { _, filesystem in
      try await self.keep(Self.month, filesystem)
      let token = try await filesystem.put("/f", .init(repeating: 1, count: size)).contentToken.description
      var request = self.request(minimumAge: Self.hour)
      request.origin = RequestOrigin(ownContentToken: isOwn ? token : "")
      _ = try await filesystem.remove(path("/f"), expecting: .file, keeping: .filesAndEmptyDirectories, request)
      #expect(try await self.trash(filesystem).count == (isOwn || size == 0 ? 0 : 1))
    }
  }

  @Test("A file that has arrived with an old time is not temporary", arguments: ["remove", "rename", "truncate"])
  func oldTime(operation: String) async throws {
    try await InProcessDomain.withClock { _, filesystem in
      try await self.keep(Self.month, filesystem)
      let request = self.request(minimumAge: Self.hour)
      var change = AttributeChange()
      change.modified = FileTime(sinceEpoch: 1_000_000_000)
      for round: UInt8 in [1, 2] {
        if operation == "remove" || round == 1 { try await filesystem.put("/f", []) }
        _ = try await filesystem.write(.init(repeating: round, count: 20), to: path("/f"), at: 0, filesystem.asOwner)
        _ = try await filesystem.setAttributes(path("/f"), follow: true, change, filesystem.asOwner)
        switch operation {
        case "remove": _ = try await filesystem.remove(path("/f"), expecting: .file, keeping: .withContents, request)
        case "truncate": _ = try await filesystem.truncate(path("/f"), to: 0, request)
        default:
          try await filesystem.put("/new", [])
          _ = try await filesystem.rename(path("/new"), to: path("/f"), noReplace: false, request)
        }
      }
      #expect(try await self.contents(filesystem).compactMap(\.first).sorted() == [1, 2])
    }
  }

  @Test("A program that removes and creates its output in each build keeps only the other user's file")
  func rebuilds() async throws {
    try await InProcessDomain.withClock { _, filesystem in
      try await self.keep(Self.month, filesystem)
      try await filesystem.put("/out", .init(repeating: 0, count: 20))
      var (request, token) = (self.request(minimumAge: Self.hour), "")
      for build in UInt8(1)...3 {
        request.origin = RequestOrigin(process: UInt64(build), ownContentToken: token)
        _ = try await filesystem.remove(path("/out"), expecting: .file, keeping: .filesAndEmptyDirectories, request)
        token = try await filesystem.put("/out", .init(repeating: build, count: 20), as: request).contentToken
          .description
      }
      #expect(try await self.contents(filesystem).map(\.first) == [0])
    }
  }

  @Test(
    "A mount keeps its own saves of a file with versions, but only a few of a burst",
    arguments: ["rename", "aside"], [true, false])
  func ownSaves(method: String, hasVersions: Bool) async throws {
    try await InProcessDomain.withClock { clock, filesystem in
      try await self.keep(Self.month, filesystem)
      var token = try await filesystem.put("/f", .init(repeating: 0, count: 20)).contentToken.description
      if hasVersions { token = "" }
      for save in UInt8(1)...20 {
        clock.advance(seconds: 1)
        var request = self.request(minimumAge: Self.hour)
        request.origin = RequestOrigin(process: 1, ownContentToken: token)
        let (content, isAside) = ([UInt8](repeating: save, count: 20), method == "aside")
        if isAside { _ = try await filesystem.rename(path("/f"), to: path("/f~"), noReplace: false, request) }
        token = try await filesystem.put(isAside ? "/f" : "/new", content, as: request).contentToken.description
        if isAside {
          _ = try await filesystem.remove(path("/f~"), expecting: .file, keeping: .filesAndEmptyDirectories, request)
        } else {
          _ = try await filesystem.rename(path("/new"), to: path("/f"), noReplace: false, request)
        }
      }
      let kept = try await self.contents(filesystem).compactMap(\.first)
      #expect(kept == (hasVersions ? [0, 1, 2, 3, 4, 5, 6, 19] : []))
    }
  }

  @Test("A program that creates a file again keeps the content that was saved in another way")
  func checkoutOverSave() async throws {
    try await InProcessDomain.withClock { _, filesystem in
      try await self.keep(Self.month, filesystem)
      try await filesystem.put("/f", .init(repeating: 0, count: 20))
      var request = self.request(minimumAge: Self.hour)
      let token = try await filesystem.put("/f", .init(repeating: 1, count: 20), as: request).contentToken.description
      request.origin = RequestOrigin(process: 1, ownContentToken: token)
      _ = try await filesystem.remove(path("/f"), expecting: .file, keeping: .filesAndEmptyDirectories, request)
      try await filesystem.put("/f", .init(repeating: 2, count: 20), as: request)
      #expect(try await self.contents(filesystem).map(\.first) == [0, 1])
    }
  }

  @Test("A mount keeps its new content if another user has renamed it aside", arguments: [true, false], [true, false])
  func renamedAside(byOtherUser: Bool, isReplaced: Bool) async throws {
    try await InProcessDomain.withClock { _, filesystem in
      try await self.keep(Self.month, filesystem)
      try await self.setMode("/", 0o777, filesystem)
      let token = try await filesystem.put("/f", .init(repeating: 1, count: 20), mode: 0o666).contentToken.description
      let editor = self.request(as: byOtherUser ? Self.ann : InProcessDomain.owner)
      _ = try await filesystem.rename(path("/f"), to: path("/f~"), noReplace: false, editor)
      try await filesystem.put("/f", .init(repeating: 2, count: 20), mode: 0o666, as: editor)
      var request = self.request(minimumAge: Self.hour)
      request.origin = RequestOrigin(process: 1, ownContentToken: token)
      if isReplaced {
        _ = try await filesystem.rename(path("/f"), to: path("/f~"), noReplace: false, request)
      } else {
        _ = try await filesystem.remove(path("/f~"), expecting: .file, keeping: .filesAndEmptyDirectories, request)
      }
      #expect(try await self.contents(filesystem).map(\.first) == (byOtherUser ? [1] : []))
    }
  }

  @Test("Truncating a file to nothing keeps its content, once an hour", arguments: [false, true])
  func truncated(isLarge: Bool) async throws {
    try await InProcessDomain.withClock(isLarge: isLarge) { clock, filesystem in
      let request = self.request(minimumAge: Self.hour)
      func rewrite(_ number: UInt8) async throws {
        _ = try await filesystem.truncate(path("/log"), to: 0, request)
        _ = try await filesystem.write(
          ArraySlice([UInt8](repeating: number, count: 100)), to: path("/log"), at: 0, filesystem.asOwner)
      }
      try await self.keep(Self.month, filesystem)
      try await filesystem.put("/log", [UInt8](repeating: 1, count: 100), mode: 0o640)
      let file = try await filesystem.stat(path("/log"), follow: false, for: InProcessDomain.owner).fileID
      try await rewrite(2)
      #expect(try await self.trash(filesystem).isEmpty)
      clock.advance(seconds: Int64(Self.hour) + 1)
      try await rewrite(3)
      try await rewrite(4)
      #expect(try await self.contents(filesystem).map(\.first) == [2])
      clock.advance(seconds: Int64(Self.hour) + 1)
      try await rewrite(5)
      #expect(try await self.contents(filesystem).map(\.first) == [2, 4])
      // The file stays the same one, for programs that have it open.
      let info = try await filesystem.stat(path("/log"), follow: false, for: InProcessDomain.owner)
      #expect(info.fileID == file && info.size == 100)
      let item = try #require(try await self.trash(filesystem).first)
      let version = try await filesystem.stat(path(item), follow: false, for: InProcessDomain.owner)
      #expect(version.rules.mode == info.rules.mode && version.rules.owner == info.rules.owner)
      // Without permission to write the file, a caller cannot fill the trash either.
      clock.advance(seconds: Int64(Self.hour) + 1)
      await #expect(throws: FilesystemError.permissionDenied) {
        _ = try await filesystem.truncate(path("/log"), to: 0, self.request(minimumAge: Self.hour, as: Self.ann))
      }
      #expect(try await self.trash(filesystem).count == 2)
    }
  }

  // MARK: Deleting

  @Test("Checks of the trash thin out old versions, and leave other files")
  func thinned() async throws {
    try await InProcessDomain.withClock { clock, filesystem in
      try await self.keep(Self.month, filesystem)
      try await filesystem.put("/letter", [0])
      for number in UInt8(1)...5 {
        clock.advance(seconds: 600)
        try await filesystem.put("/letter", [number], as: self.request())
        try await filesystem.put("/file-\(number)", [number])
        _ = try await filesystem.remove(
          path("/file-\(number)"), expecting: .file, keeping: .filesAndEmptyDirectories, filesystem.asOwner)
      }
      #expect(try await filesystem.trashKeeper.scan(elapsed: nil)?.removedCount == 0)
      clock.advance(seconds: 7_200)
      #expect(try await filesystem.trashKeeper.scan(elapsed: 7_200)?.removedCount == 3)
      let contents = try await self.contents(filesystem)
      #expect(
        contents.count == 7 && contents.filter { $0 == [0] }.count == 1 && contents.filter { $0 == [4] }.count == 2)
    }
  }
}
