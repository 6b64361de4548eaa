// SPDX-License-Identifier: Apache-2.0

import Inodes
import SectorStore
import Sectors
import TestClusters
import TestDomains
import Testing
import Trust

@testable import Filesystem

@Suite("Making room in the trash")
struct MakingRoomTests {
  private static let ann: OperationContext = OperationContext(caller: .principal(path("/ann")))
  private static let bob: OperationContext = OperationContext(caller: .principal(path("/bob")))

  /// The limited directory `/home`, in which all users may write. Sizes are in sectors; a piece of an upload has 512.
  private struct Home {
    let group: SectorCluster
    let filesystem: Filesystem
    let domain: InProcessDomain

    static func with(limit: UInt64, _ body: (Home) async throws -> Void) async throws {
      try await InProcessDomain.with { domain in
        try await domain.withGroup { group in
          let filesystem = try await domain.filesystem(group)
          let directory = try await filesystem.makeDirectory("/home", mode: 0o777)
          var change = AttributeChange()
          change.trash = try TrashRule(keptSeconds: 86_400)
          _ = try await filesystem.setAttributes(path("/home"), follow: true, change, filesystem.asOwner)
          try await group.quotas.setQuota(below: directory.fileID, path: path("/home"), limit: limit * 4_096)
          while group.store.hasUncountedQuotas { try await group.quotas.countNextInodesForQuotas() }
          try await body(Home(group: group, filesystem: filesystem, domain: domain))
        }
      }
    }

    /// The same directory through another filesystem service.
    func atOtherNode() async throws -> Home {
      Home(group: self.group, filesystem: try await self.domain.filesystem(self.group), domain: self.domain)
    }

    func move(_ from: String, to: String) async throws {
      _ = try await self.filesystem.rename(path(from), to: path(to), noReplace: true, self.filesystem.asOwner)
    }

    static func bytes(_ size: Int) -> [UInt8] { [UInt8](repeating: 5, count: size * 4_096) }

    func limit(owner: String, to size: UInt64) async throws {
      try await self.group.quotas.setQuota(ofOwner: path(owner), limit: size * 4_096)
      while self.group.store.hasUncountedQuotas { try await self.group.quotas.countNextInodesForQuotas() }
    }

    @discardableResult
    func put(_ name: String, _ size: Int, by request: OperationContext) async throws -> FileID {
      try await self.filesystem.put("/home/\(name)", Self.bytes(size), mode: 0o666, as: request).fileID
    }

    func discard(_ name: String, by request: OperationContext) async throws {
      _ = try await self.filesystem.remove(path("/home/\(name)"), expecting: .any, keeping: .withContents, request)
    }

    func addItem(_ name: String, _ size: Int, by request: OperationContext) async throws {
      try await self.put(name, size, by: request)
      try await self.discard(name, by: request)
    }

    /// Uploads the file `new`. Returns false if a limit refuses it.
    func upload(_ size: Int, announcing announced: Int?, by request: OperationContext = bob) async throws -> Bool {
      var upload = try await self.filesystem.beginUpload(
        path("/home/new"), mode: Mode(truncating: 0o644), mustBeNew: false, request)
      upload.announcedByteCount = announced.map { UInt64(clamping: Int128($0) * 4_096) }
      do throws(FilesystemError) {
        try await upload.append(Self.bytes(size))
        _ = try await upload.finish(modified: nil)
        return true
      } catch {
        guard case .sector(.quotaExceeded) = error else { throw error }
        await upload.abandon()
        return false
      }
    }

    static func keeping(_ request: OperationContext) -> OperationContext {
      var request = request
      request.replacementTrashPolicy = .filesAndEmptyDirectories
      return request
    }

    /// Uploads one sector of new content with its size, and keeps a replaced file.
    func save(_ name: String, by request: OperationContext) async throws {
      var upload = try await self.filesystem.beginUpload(
        path("/home/\(name)"), mode: Mode(truncating: 0o666), mustBeNew: false, Self.keeping(request))
      upload.announcedByteCount = 4_096
      try await upload.append((0..<4_096).map { _ in .random(in: 0 ... .max) })
      _ = try await upload.finish(modified: nil)
    }

    /// Appends to a file as Bob. Returns false if a limit refuses it.
    func append(_ size: Int, to name: String = "log") async throws -> Bool {
      do throws(FilesystemError) {
        _ = try await self.filesystem.write(Self.bytes(size)[...], to: path("/home/\(name)"), at: nil, bob)
        return true
      } catch {
        guard case .sector(.quotaExceeded) = error else { throw error }
        return false
      }
    }

    func questions(in directory: String = "/home", by request: OperationContext = bob) async throws -> SpaceQuestions {
      let info = try await self.filesystem.statFilesystem(path(directory), for: request.caller)
      return SpaceQuestions(
        keeper: self.filesystem.trashKeeper, info: info, caller: request.caller, timeout: .seconds(600))
    }

    /// Asks whether writes of this total size fit. Returns the path of the limit that refuses them.
    func refusingLimit(
      _ size: UInt64, in directory: String = "/home", keepsOwners: Bool = false, by request: OperationContext = bob
    ) async throws -> String? {
      do {
        try await self.questions(in: directory, by: request).requireRoom(for: size * 4_096, keepsOwners: keepsOwners)
        return nil
      } catch FilesystemError.sector(.quotaExceeded(let quota)) {
        #expect(quota.growth == size * 4_096)
        return quota.path
      }
    }

    func usableSize(in directory: String = "/home", by request: OperationContext = bob) async throws -> UInt64 {
      try await self.questions(in: directory, by: request).usableSpace().usableByteCount / 4_096
    }

    var searchCount: UInt64 { self.filesystem.trashKeeper.searchCount }

    func directory(_ text: String) async throws -> InodeState {
      let directory = try await self.filesystem.stat(path(text), follow: true, for: InProcessDomain.owner)
      return try #require(try await self.filesystem.locateInode(directory.fileID)).state
    }

    func entries(in directory: String) async throws -> [DirectoryEntry] {
      try await self.filesystem.newestEntries(in: self.directory(directory)) { $0.name.isInTrash } ?? []
    }

    func items(in directory: String = "/home") async throws -> [String] {
      try await self.entries(in: directory).compactMap { TrashName($0.name)?.original.description }.sorted()
    }
  }

  @Test("The oldest item goes first, whoever owns it, and early deletions are counted")
  func oldestFirst() async throws {
    try await Home.with(limit: 10) { home in
      try await home.addItem("ann", 4, by: Self.ann)
      try await home.addItem("bob", 4, by: Self.bob)
      #expect(EarlyDeletionRecord(recentIn: home.filesystem) == nil)
      #expect(try await home.upload(5, announcing: 5))
      #expect(try await home.items() == ["bob"])
      #expect(try await home.upload(10, announcing: 10))
      #expect(EarlyDeletionRecord(recentIn: home.filesystem)?.itemCount == 2)
    }
  }

  @Test("A long upload displaces other owners' items only if its announced length fits")
  func announcedLength() async throws {
    try await Home.with(limit: 700) { home in
      try await home.addItem("ann", 300, by: Self.ann)
      for announced in [nil, 1, 701, Int.max] {
        #expect(try await !home.upload(701, announcing: announced))
        #expect(try await home.items() == ["ann"])
      }
      #expect(try await home.upload(700, announcing: 700))
    }
  }

  @Test("A hopeless upload is refused before it stores anything", arguments: [false, true])
  func hopeless(byOwner: Bool) async throws {
    try await Home.with(limit: byOwner ? 10_000 : 2_000) { home in
      if byOwner { try await home.limit(owner: "/bob", to: 2_000) }
      try await home.put("present", 100, by: Self.bob)
      try await home.addItem("item", 300, by: Self.bob)
      // The data that is sent would fit.
      #expect(try await !home.upload(600, announcing: 1_901))
      #expect(try await home.upload(600, announcing: 1_900))
      #expect(try await home.items() == ["item"])
    }
  }

  @Test("An announced replacement needs no room for its last piece beside the former file")
  func announcedReplacement() async throws {
    try await Home.with(limit: 1_512) { home in
      try await home.put("new", 1_000, by: Self.bob)
      #expect(try await home.upload(1_024, announcing: 1_024))
    }
  }

  @Test("An upload that is larger than the disk is refused at its first piece")
  func largerThanDisk() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      var upload = try await filesystem.beginUpload(
        path("/new"), mode: Mode(truncating: 0o644), mustBeNew: true, filesystem.asOwner)
      upload.announcedByteCount = .max
      let error = await #expect(throws: FilesystemError.self) { try await upload.append(Home.bytes(600)) }
      if case .sector(.diskFull)? = error {} else { Issue.record("\(String(describing: error))") }
    }
  }

  @Test("Data that is announced but not sent displaces nothing")
  func shorterThanAnnounced() async throws {
    try await Home.with(limit: 800) { home in
      for name in ["a", "b", "c"] { try await home.addItem(name, 100, by: Self.ann) }
      #expect(try await home.upload(600, announcing: 800))
      #expect(try await home.items().count == 2)
    }
  }

  @Test("Nothing is deleted for one limit if another one refuses the write", arguments: ["/ann", "/bob"])
  func severalLimits(owner: String) async throws {
    try await Home.with(limit: 700) { home in
      try await home.addItem("item", 300, by: home.filesystem.asOwner)
      // The upload belongs to Bob until it replaces Ann's file.
      try await home.put("new", 1, by: Self.ann)
      try await home.limit(owner: owner, to: 550)
      #expect(try await !home.upload(600, announcing: 600))
      #expect(try await home.items() == ["item"])
    }
  }

  @Test("A write in place takes what other users have deleted, unless it is private")
  func inPlace() async throws {
    try await Home.with(limit: 10) { home in
      try await home.filesystem.makeDirectory("/home/ann", mode: 0o700, as: Self.ann)
      for name in ["ann/private", "open"] { try await home.addItem(name, 4, by: Self.ann) }
      try await home.put("log", 1, by: Self.bob)
      #expect(try await home.append(4))
      #expect(try await !home.append(1))
      #expect(try await home.items(in: "/home/ann") == ["private"])
    }
  }

  @Test("A new version has the reach of its upload", arguments: [nil, 4])
  func newVersion(announced: Int?) async throws {
    try await Home.with(limit: 10) { home in
      try await home.addItem("ann", 4, by: Self.ann)
      try await home.put("new", 4, by: Self.bob)
      #expect(try await home.upload(4, announcing: announced, by: Home.keeping(Self.bob)))
      #expect(try await home.items() == [announced == nil ? "ann" : "new"])
    }
  }

  @Test("Only the copy of another user's content takes private items", arguments: [false, true])
  func longCopy(isOwn: Bool) async throws {
    try await Home.with(limit: 401) { home in
      try await home.filesystem.makeDirectory("/home/ann", mode: 0o700, as: Self.ann)
      try await home.addItem("ann/private", 200, by: Self.ann)
      try await home.put("plan", 200, by: isOwn ? Self.bob : Self.ann)
      _ = try await home.filesystem.truncate(path("/home/plan"), to: 0, Home.keeping(Self.bob))
      #expect(try await home.items(in: "/home/ann") == (isOwn ? ["private"] : []))
      #expect(try await home.items() == (isOwn ? [] : ["plan"]))
    }
  }

  @Test("A removed directory is protected by the files in it, and is not the writer's own if one of them is not")
  func removedDirectory() async throws {
    try await Home.with(limit: 10) { home in
      try await home.filesystem.makeDirectory("/home/tree", mode: 0o777)
      var request = home.filesystem.asOwner
      let file = try await home.put("tree/file", 8, by: Self.ann)
      try await home.discard("tree", by: request)
      #expect(try await !home.upload(4, announcing: nil, by: request))
      request.protectedFile = file
      #expect(try await !home.upload(4, announcing: 4, by: request))
      #expect(try await home.items() == ["tree"])
      #expect(try await home.upload(4, announcing: 4))
    }
  }

  @Test("An item that frees nothing stays, although later items are deleted")
  func uselessItem() async throws {
    try await Home.with(limit: 10) { home in
      let file = try await home.put("open", 4, by: Self.bob)
      try await home.discard("open", by: Self.bob)
      try await home.addItem("closed", 4, by: Self.ann)
      try await home.group.keepOpen([OpenInode(file, opening: .random())], closed: [])
      #expect(try await home.upload(4, announcing: 4))
      #expect(try await home.items() == ["open"])
    }
  }

  @Test("A moved folder displaces items only if its contents fit all quotas that it enters", arguments: [4, 5])
  func movedIntoQuotas(size: Int) async throws {
    try await Home.with(limit: 6) { home in
      let files = home.filesystem
      let inner = try await files.makeDirectory("/home/inner")
      try await home.addItem("inner/item", 5, by: files.asOwner)
      try await home.group.quotas.setQuota(below: inner.fileID, path: path("/home/inner"), limit: 9 * 4_096)
      try await home.group.countAll()
      try await files.makeDirectory("/tree")
      try await files.put("/tree/file", Home.bytes(size))
      let moved = try? await files.rename(path("/tree"), to: path("/home/inner/tree"), noReplace: true, files.asOwner)
      #expect((moved != nil) == (size == 4))
      #expect(try await home.items(in: "/home/inner").isEmpty == (size == 4))
    }
  }

  @Test("A search that times out plans no deletions")
  func timeout() async throws {
    try await Home.with(limit: 10) { home in
      for name in ["a", "b"] { try await home.addItem(name, 4, by: Self.ann) }
      var shortage = Shortage()
      shortage.set(.disk, missing: 1)
      for (seconds, stepCount) in [(0, nil), (600, 1)] as [(Int, Int?)] {
        let maker = RoomMaker(keeper: home.filesystem.trashKeeper, generation: .root, timeout: .seconds(seconds))
        var planner = EvictionPlanner(maker, RoomRequest(writer: nil, reach: .allItems), shortage)
        let steps = try await planner.plan()
        #expect(steps?.count == stepCount)
      }
    }
  }

  @Test("Nothing is deleted for a full disk while a snapshot is open, or after deleting has freed nothing")
  func heldSpace() async throws {
    try await Home.with(limit: 10) { home in
      let monitor = home.filesystem.trashKeeper.state.fullDisk
      let snapshot = try await home.group.store.snapshot()
      #expect(!monitor.canFreeSpace(of: home.group))
      snapshot.close()
      #expect(monitor.canFreeSpace(of: home.group))
      await monitor.confirmFreedSpace(of: home.group, usedBefore: 0, timeout: .zero)
      #expect(!monitor.canFreeSpace(of: home.group))
    }
  }

  @Test("Of very many items, the oldest are retained, and a newer one does not get ahead of the rest")
  func manyItems() throws {
    func item(_ time: Int64) throws -> TrashItemLocation {
      let name = try PathComponent(".trash-\(time)-1-1-item")
      return try #require(TrashItemLocation(.init(name: name, fileID: .rootDirectory, type: .file, key: nil), in: []))
    }
    var candidates = EvictionCandidates()
    for time in (0...Int64(2 * EvictionCandidates.countMax)).reversed() { candidates.collect(try item(2 * time)) }
    candidates.finishSearch()
    #expect(candidates.count == EvictionCandidates.countMax)
    candidates.trim(to: 3)
    for time: Int64 in [1, 5] { candidates.insert(try item(time)) }
    var times: [Int64] = []
    while let next = candidates.takeOldest() { times.append(next.removalTime) }
    #expect(times == [0, 1, 2, 4] && !candidates.isComplete)
  }

  // MARK: Questions

  @Test("A question counts the trash exactly as a write does, and changes nothing", arguments: [false, true])
  func question(byOwner: Bool) async throws {
    try await Home.with(limit: byOwner ? 100 : 10) { home in
      if byOwner { try await home.limit(owner: "/bob", to: 10) }
      try await home.put("present", 3, by: Self.bob)
      for name in ["a", "b"] { try await home.addItem(name, 2, by: Self.bob) }
      #expect(try await home.refusingLimit(7) == nil)
      #expect(try await home.refusingLimit(8) == (byOwner ? "/bob" : "/home"))
      #expect(try await home.usableSize() == 7)
      #expect(try await home.items() == ["a", "b"] && home.searchCount == 0)
      #expect(try await !home.upload(8, announcing: 8))
      #expect(try await home.upload(7, announcing: 7))
      #expect(try await home.usableSize() == 0)
      try await home.discard("new", by: Self.bob)
      #expect(try await home.usableSize() == 7)
    }
  }

  @Test("A question names the limit whose trash is not enough, and applies only the owner's quota that will count")
  func questionWithSeveralLimits() async throws {
    try await Home.with(limit: 10) { home in
      let owner = home.filesystem.asOwner
      try await home.addItem("item", 8, by: Self.ann)
      for user in ["/bob", "/owner"] { try await home.limit(owner: user, to: 4) }
      #expect(try await home.refusingLimit(5, keepsOwners: true) == "/bob")
      #expect(try await home.refusingLimit(5, by: owner) == "/owner")
      #expect(try await home.refusingLimit(5, keepsOwners: true, by: owner) == nil)
      #expect(try await home.refusingLimit(11, keepsOwners: true, by: owner) == "/home")
    }
  }

  @Test("A question does not refuse writes that fit an owner's quota once another quota has displaced a mixed folder")
  func questionWithMixedFolder() async throws {
    try await Home.with(limit: 10) { home in
      try await home.filesystem.makeDirectory("/home/tree", mode: 0o777, as: Self.bob)
      try await home.put("tree/bob", 4, by: Self.bob)
      try await home.put("tree/ann", 4, by: Self.ann)
      try await home.discard("tree", by: Self.bob)
      try await home.limit(owner: "/bob", to: 6)
      #expect(try await home.refusingLimit(5) == nil)
      #expect(try await home.upload(5, announcing: 5))
    }
  }

  @Test("A caller who cannot write a directory learns nothing about the trash in its quota")
  func questionWithoutPermission() async throws {
    try await Home.with(limit: 10) { home in
      try await home.filesystem.makeDirectory("/home/ann", mode: 0o755, as: Self.ann)
      try await home.addItem("ann/item", 6, by: Self.ann)
      #expect(try await home.usableSize(in: "/home/ann", by: Self.ann) == 9)
      #expect(try await home.usableSize(in: "/home/ann") == 3)
      #expect(try await home.refusingLimit(10, in: "/home/ann", by: Self.ann) == "/home")
      #expect(try await home.refusingLimit(10, in: "/home/ann") == nil)
    }
  }

  @Test("A search that times out refuses only writes that exceed the whole limit")
  func questionTimesOut() async throws {
    try await Home.with(limit: 10) { home in
      try await home.put("present", 8, by: Self.bob)
      try await home.addItem("item", 1, by: Self.bob)
      var questions = try await home.questions()
      questions.timeout = .zero
      try await questions.requireRoom(for: 10 * 4_096, keepsOwners: false)
      await #expect(throws: FilesystemError.self) { try await questions.requireRoom(for: 40_961, keepsOwners: false) }
    }
  }

  @Test("A question about more than the disk gets the error of a full disk")
  func questionAboutDisk() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      let info = try await filesystem.statFilesystem(.root, for: InProcessDomain.owner)
      let questions = SpaceQuestions(keeper: filesystem.trashKeeper, info: info, caller: InProcessDomain.owner)
      let error = await #expect(throws: FilesystemError.self) {
        try await questions.requireRoom(for: .max, keepsOwners: false)
      }
      if case .sector(.diskFull)? = error {} else { Issue.record("\(String(describing: error))") }
      #expect(try await questions.usableSpace() == (info.freeBytes, info.usedBytes))
    }
  }

  // MARK: Writes from mounts

  @Test("Creating a file for writing may displace as much as its writes, but an upload from a pipe may not")
  func creation() async throws {
    try await Home.with(limit: 4) { home in
      try await home.put("film", 4, by: Self.ann)
      try await home.discard("film", by: Self.bob)
      #expect(try await !home.upload(1, announcing: nil))
      _ = try await home.filesystem.parts.uploads.makeFileAfterPreparing(
        path("/home/new"), mode: Mode(truncating: 0o644), takesName: false, Self.bob
      ) { _ in }
      #expect(try await home.items() == [])
    }
  }

  @Test("A write spares another user's newest version of its file, even behind a newer one of its own")
  func versionOfWrittenFile() async throws {
    try await Home.with(limit: 4) { home in
      try await home.save("letter", by: Self.ann)
      try await home.put("draft", 1, by: Self.bob)
      _ = try await home.filesystem.rename(
        path("/home/draft"), to: path("/home/letter"), noReplace: false, Home.keeping(Self.bob))
      try await home.save("letter", by: Self.bob)
      try await home.put("log", 1, by: Self.bob)
      #expect(try await home.items() == ["letter", "letter"])
      #expect(try await home.append(1, to: "letter"))
      #expect(try await !home.append(1, to: "letter"))
      #expect(try await home.items() == ["letter"])
      #expect(try await home.append(1))
    }
  }

  @Test("A kept candidate stays if its writer has lost the right to delete it", arguments: [0o777, 0o755, 0o1777])
  func rightsAreCheckedAgain(mode: UInt32) async throws {
    try await Home.with(limit: 4) { home in
      try await home.filesystem.makeDirectory("/home/ann", mode: 0o777, as: Self.ann)
      for name in ["ann/a", "ann/b"] {
        try await home.put(name, 1, by: Self.ann)
        try await home.discard(name, by: Self.bob)
      }
      try await home.put("log", 1, by: Self.bob)
      #expect(try await home.append(1))
      var change = AttributeChange()
      change.mode = Mode(truncating: mode)
      _ = try await home.filesystem.setAttributes(path("/home/ann"), follow: true, change, Self.ann)
      #expect(try await home.append(1) == (mode == 0o777))
      #expect(try await home.items(in: "/home/ann") == (mode == 0o777 ? [] : ["b"]))
    }
  }

  // MARK: Kept candidates

  @Test("One search serves many writes, also if each adds a version", arguments: [false, true])
  func searchesOnce(byOwner: Bool) async throws {
    try await Home.with(limit: byOwner ? 1_000 : 20) { home in
      for number in 0..<20 { try await home.addItem("old\(number)", 1, by: byOwner ? Self.bob : Self.ann) }
      if byOwner { try await home.limit(owner: "/bob", to: 20) }
      try await withThrowingDiscardingTaskGroup { group in
        for number in 0..<8 { group.addTask { try await home.save("new\(number)", by: Self.bob) } }
      }
      for number in 0..<8 { try await home.save("new\(number)", by: Self.bob) }
      #expect(home.searchCount == 1)
      #expect(try await home.items().count == 12)
    }
  }

  @Test("One search serves writes of every reach")
  func searchesOnceForAllReaches() async throws {
    try await Home.with(limit: 4) { home in
      for name in ["a", "b", "c"] { try await home.addItem(name, 1, by: Self.bob) }
      try await home.put("log", 1, by: Self.bob)
      try await home.filesystem.makeDirectory("/home/folder", as: Self.bob)
      #expect(try await home.append(1))
      #expect(try await home.upload(1, announcing: nil))
      #expect(home.searchCount == 1)
    }
  }

  @Test("The oldest item goes first, even if its folder has moved since the search", arguments: [false, true])
  func movedFolder(isMoved: Bool) async throws {
    try await Home.with(limit: 4) { home in
      try await home.filesystem.makeDirectory("/home/ann", mode: 0o777, as: Self.ann)
      for name in ["ann/a", "ann/b", "c"] { try await home.addItem(name, 1, by: Self.ann) }
      try await home.save("first", by: Self.bob)
      if isMoved {
        _ = try await home.filesystem.rename(path("/home/ann"), to: path("/home/moved"), noReplace: true, Self.ann)
      }
      try await home.save("second", by: Self.bob)
      #expect(try await home.items() == ["c"])
      #expect(home.searchCount == (isMoved ? 2 : 1))
    }
  }

  @Test("An item that another node has added since the search goes before a newer one", arguments: ["file", "folder"])
  func addedElsewhere(name: String) async throws {
    try await Home.with(limit: 3) { home in
      try await home.addItem("first", 1, by: Self.ann)
      try await home.put("newer", 1, by: Self.ann)
      if name == "file" {
        try await home.put(name, 1, by: Self.ann)
      } else {
        try await home.filesystem.makeDirectory("/home/\(name)", mode: 0o777, as: Self.ann)
      }
      try await home.save("one", by: Self.bob)
      try await home.atOtherNode().discard(name, by: Self.ann)
      // Removal times are in milliseconds.
      try await Task.sleep(for: .milliseconds(2))
      try await home.discard("newer", by: Self.ann)
      try await home.save("two", by: Self.bob)
      #expect(try await home.items() == ["newer"])
      #expect(home.searchCount == 1)
    }
  }

  @Test("The oldest version goes first, even if its file was renamed since the search", arguments: [false, true])
  func renamedFile(isAtOtherNode: Bool) async throws {
    try await Home.with(limit: 4) { home in
      try await home.addItem("first", 1, by: Self.ann)
      for _ in 0..<2 { try await home.save("draft", by: Self.ann) }
      try await home.addItem("newer", 1, by: Self.ann)
      try await home.save("one", by: Self.bob)
      try await (isAtOtherNode ? home.atOtherNode() : home).move("/home/draft", to: "/home/final")
      #expect(try await home.items() == ["final", "newer"])
      try await home.save("two", by: Self.bob)
      #expect(try await home.items() == ["newer"])
    }
  }

  @Test("An old item goes first after it has entered the quota, but not while it is outside", arguments: [false, true])
  func movedIntoQuota(entersQuota: Bool) async throws {
    try await Home.with(limit: 4) { home in
      try await home.filesystem.makeDirectory("/away")
      try await home.filesystem.makeDirectory("/home/tree", mode: 0o777, as: Self.ann)
      try await home.addItem("tree/old", 1, by: Self.ann)
      try await home.move("/home/tree", to: "/away/tree")
      for name in ["first", "newer"] { try await home.addItem(name, 1, by: Self.ann) }
      try await home.put("filler", 2, by: Self.ann)
      try await home.save("one", by: Self.bob)
      let tree = entersQuota ? "/home/tree" : "/away/renamed"
      if entersQuota { try await home.filesystem.remove("/home/filler") }
      try await home.atOtherNode().move("/away/tree", to: tree)
      try await home.save("two", by: Self.bob)
      #expect(try await home.items() == (entersQuota ? ["newer"] : []))
      #expect(try await home.items(in: tree) == (entersQuota ? [] : ["old"]))
      #expect(home.searchCount == 1)
    }
  }

  @Test("A kept candidate is not deleted after it was restored, or out of a deleted folder")
  func changedCandidates() async throws {
    try await Home.with(limit: 6) { home in
      try await home.addItem("first", 1, by: Self.ann)
      try await home.addItem("restored", 1, by: Self.ann)
      try await home.filesystem.makeDirectory("/home/tree", mode: 0o777, as: Self.ann)
      try await home.addItem("tree/inner", 1, by: Self.ann)
      try await home.addItem("last", 2, by: Self.ann)
      try await home.save("one", by: Self.bob)
      let item = try #require(try await home.entries(in: "/home").first { "\($0.name)".hasSuffix("-restored") })
      _ = try await home.filesystem.rename(
        path("/home/\(item.name)"), to: path("/home/restored"), noReplace: true, Self.ann)
      try await home.discard("tree", by: Self.ann)
      try await home.save("two", by: Self.bob)
      #expect(try await home.items() == ["tree"])
      #expect(try await home.filesystem.get("/home/restored") == Home.bytes(1))
    }
  }

  @Test("A write is refused only after a new search")
  func searchesBeforeRefusing() async throws {
    try await Home.with(limit: 3) { home in
      try await home.addItem("bob", 1, by: Self.bob)
      try await home.put("log", 1, by: Self.bob)
      try await home.put("film", 1, by: Self.bob)
      #expect(try await home.append(1))
      // The candidates lack this item, because it is not frozen.
      let name = TrashName(try PathComponent("film"), removed: 1, keptSeconds: 9, mark: 6_000_000)
      let directory = try await home.directory("/home")
      var edit = Edit(home.filesystem, caller: Self.bob.caller)
      try await edit.openDirectory(directory)
      let entry = try #require(try await edit.entry(PathComponent("film"), in: directory))
      try await TrashEntries.renameIntoTrash(entry, in: directory, as: name, &edit)
      #expect(try await home.filesystem.commit(&edit) != nil)
      #expect(try await home.append(1))
      #expect(home.searchCount == 2)
    }
  }
}
