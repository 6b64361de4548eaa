// SPDX-License-Identifier: Apache-2.0

import Inodes
import NIOPosix
import Sectors
import TestClusters
import TestDomains
import Testing
import Trust

@testable import Filesystem

@Suite("The trash")
struct TrashTests {
  private static let month: UInt32 = 2_592_000
  private static let ann = CallerIdentity.principal(path("/ann"))

  @Test("Removed files are kept where the owner of a directory above says so, and can be restored")
  func restored() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      try await filesystem.makeDirectory("/kept")
      try await filesystem.makeDirectory("/kept/below")
      try await filesystem.makeDirectory("/other")
      for file in ["/kept/file", "/kept/below/file", "/other/file"] { try await filesystem.put(file, [1, 2, 3]) }
      try await filesystem.keep("/kept", for: Self.month)
      let info = try await filesystem.stat(path("/kept"), follow: true, for: InProcessDomain.owner)
      #expect(info.trash?.keptSeconds == Self.month)

      #expect(try await filesystem.discard("/other/file") == nil)
      #expect(try await filesystem.names("/other").isEmpty)
      for directory in ["/kept", "/kept/below"] {
        let item = try #require(try await filesystem.discard("\(directory)/file"))
        #expect(item.nameInDirectory.original.description == "file" && item.keptSeconds == Self.month)
        #expect(try await !filesystem.names(directory).contains("file"))
        await #expect(throws: FilesystemError.notFound) { try await filesystem.get("\(directory)/file") }
        let entries = try await filesystem.trashed(directory)
        #expect(entries.map(\.trash) == [item])
        let name = try #require(entries.first?.name)
        #expect(try await filesystem.get("\(directory)/\(name)") == [1, 2, 3])
        try await filesystem.move("\(directory)/\(name)", to: "\(directory)/file")
        #expect(try await filesystem.get("\(directory)/file") == [1, 2, 3])
        #expect(try await filesystem.trashed(directory).isEmpty)
      }
    }
  }

  @Test("A check visits only directories with a trash, changed ones, and those above them")
  func visits() async throws {
    try await InProcessDomain.withClock { clock, filesystem in
      func scan(elapsed: Int64 = 0) async throws -> [Int] {
        let scan = try #require(try await filesystem.trashKeeper.scan(elapsed: elapsed))
        return [scan.directoryCount, Int(scan.itemCount)]
      }
      try await filesystem.keep("/", for: Self.month)
      for directory in ["/a", "/a/sub", "/b", "/b/sub", "/c", "/d"] {
        try await filesystem.makeDirectory(directory)
        try await filesystem.put(directory + "/file", [1])
      }
      // This item is older than the marks, as those of earlier releases are.
      _ = try await filesystem.discard("/a/sub/file")
      #expect(try await scan() == [7, 1])
      #expect(try await scan() == [3, 1])
      _ = try await filesystem.discard("/b/sub/file")
      #expect(try await scan() == [5, 2])
      try await filesystem.move("/a", to: "/c/a")
      #expect(try await scan() == [6, 2])
      clock.advance(seconds: 31 * 86_400)
      #expect(try await scan(elapsed: 31 * 86_400) == [6, 0])
      _ = try await scan()
      #expect(try await scan() == [1, 0])
    }
  }

  @Test("Files and directories with long names go to the trash")
  func preferred() async throws {
    try await RequestSender.with { _, sender, _ in
      let (filesystem, long) = (sender.filesystem, "/" + String(repeating: "ä", count: 127))
      try await filesystem.keep("/", for: Self.month)
      try await filesystem.makeDirectory(long)
      for file in [long + long, long + "/short"] { try await filesystem.put(file, [1]) }
      for name in [long + long, long + "/short", long] {
        try await sender.send("remove { path: '\(name)' kind: REMOVE_KIND_ANY }")
      }
      let directory = try #require(try await filesystem.trashed("/").first?.name)
      try await filesystem.move("/\(directory)", to: "/back")
      #expect(try await filesystem.trashed("/back").count == 2)
    }
  }

  @Test("After a crash during a restore, a file is either in the trash or in its place", arguments: [0, 1])
  func interruptedRestore(commitCount: Int) async throws {
    try await InProcessDomain.with { domain in
      try await domain.withGroup { group in
        let filesystem = try await domain.filesystem(group)
        try await filesystem.makeDirectory("/d")
        try await filesystem.keep("/d", for: Self.month)
        try await filesystem.put("/d/file", [1])
        let name = try #require(try await filesystem.discard("/d/file")?.nameInDirectory.encodedName)

        // This service stores nothing after `commitCount` commits, and gets no answer to them.
        let (gate, process) = (Gate(), domain.process)
        let crashing = try await FilesystemParts(
          gatewayTo: GatedVolume(base: group, gate: gate, caller: process.credential), signatures: group.signatures,
          identity: process.credential, keys: process.keys, pool: domain.pool, home: nil, volumes: InProcessVolumes(),
          neighbours: RemoteLookups(), now: presentTime
        ).core
        gate.close(after: commitCount)
        gate.loseAnswers()
        _ = try? await crashing.move("/d/\(name)", to: "/d/file")

        let next = try await domain.filesystem(group)
        let isRestored = commitCount == 1
        #expect(try await next.names("/d") == (isRestored ? ["file"] : []))
        #expect(try await next.trashed("/d").map(\.name) == (isRestored ? [] : [name]))
        #expect(try await next.get(isRestored ? "/d/file" : "/d/\(name)") == [1])
      }
    }
  }

  @Test("Without a request for the trash, files are removed permanently")
  func permanent() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      try await filesystem.put("/file", [1])
      try await filesystem.keep("/", for: Self.month)
      let count = try await filesystem.statFilesystem(.root, for: InProcessDomain.owner).usedInodes
      try await filesystem.remove("/file")
      #expect(try await filesystem.trashed("/").isEmpty)
      #expect(try await filesystem.statFilesystem(.root, for: InProcessDomain.owner).usedInodes == count - 1)
    }
  }

  @Test("Files removed under the same name are all kept, the latest last")
  func twice() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      try await filesystem.keep("/", for: Self.month)
      for number in UInt8(1)...3 {
        try await filesystem.put("/file", [number])
        _ = try await filesystem.discard("/file")
      }
      var contents: [UInt8] = []
      for entry in try await filesystem.trashed("/") { contents += try await filesystem.get("/\(entry.name)") }
      #expect(contents.sorted() == [1, 2, 3])
    }
  }

  @Test("A directory goes to the trash with its contents in one step, and a link without its target")
  func directories() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      try await filesystem.keep("/", for: Self.month)
      try await filesystem.makeDirectory("/a")
      try await filesystem.makeDirectory("/a/b")
      try await filesystem.put("/a/b/file", [1])
      try await filesystem.put("/linked", [2])
      _ = try await filesystem.makeLink(path("/linked"), as: path("/a/link"), filesystem.asOwner)
      await #expect(throws: FilesystemError.isDirectory) { try await filesystem.discard("/a", .file) }
      await #expect(throws: FilesystemError.notEmpty) {
        try await filesystem.discard("/a", .any, .filesAndEmptyDirectories)
      }
      let name = try #require(try await filesystem.discard("/a")?.nameInDirectory.encodedName)
      #expect(try await !filesystem.names("/").contains("a"))
      #expect(try await filesystem.get("/linked") == [2])
      try await filesystem.move("/\(name)", to: "/a")
      #expect(try await filesystem.get("/a/b/file") == [1])
      let link = try #require(try await filesystem.discard("/a/link"))
      _ = try await filesystem.write([3], to: path("/linked"), at: 0, filesystem.asOwner)
      try await filesystem.move("/a/\(try #require(link.nameInDirectory.encodedName))", to: "/a/link")
      #expect(try await filesystem.get("/a/link") == [3])
      #expect(try await filesystem.stat(path("/linked"), follow: true, for: InProcessDomain.owner).linkCount == 2)
    }
  }

  @Test("An empty directory does not take a file to the trash that is added during the removal")
  func filledDirectory() async throws {
    try await InProcessDomain.withTwoFilesystems { _, one, other in
      try await one.keep("/", for: Self.month)
      for round in 0..<40 {
        try await one.makeDirectory("/d")
        let adding = round % 2 == 0 ? one : other
        async let removed: Bool = (try? await one.discard("/d", .directory, .filesAndEmptyDirectories)) != nil
        async let added: Bool = (try? await adding.put("/d/f", [1])) != nil
        let (wasRemoved, wasAdded) = await (removed, added)
        #expect(wasRemoved != wasAdded)
        if wasAdded { #expect(try await one.get("/d/f") == [1]) }
        if !wasRemoved { _ = try await one.discard("/d") }
      }
    }
  }

  @Test("The nearest directory with a retention time decides, starting with the removed one")
  func nearest() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      for directory in ["/a", "/a/cache", "/a/cache/own"] { try await filesystem.makeDirectory(directory) }
      try await filesystem.keep("/a/cache", for: 0)
      try await filesystem.keep("/a/cache/own", for: 60)
      #expect(try await filesystem.discard("/a/cache/own")?.keptSeconds == 60)
      // The directory contains only its own trash now, which must not be lost with it.
      let item = try #require(try await filesystem.discard("/a/cache"))
      #expect(item.nameInDirectory.keptSeconds == 60)
      try await filesystem.move("/a/\(try #require(item.nameInDirectory.encodedName))", to: "/a/cache")
      #expect(try await filesystem.trashed("/a/cache").count == 1)
      // From now on the directories above decide, and they set no retention time.
      try await filesystem.keep("/a/cache", for: nil)
      try await filesystem.put("/a/cache/file", [1])
      #expect(try await filesystem.discard("/a/cache/file") == nil)
    }
  }

  @Test("The trash stays with its directory, even if that is removed permanently or replaced")
  func alongWithDirectory() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      for directory in ["/a", "/b", "/new"] { try await filesystem.makeDirectory(directory) }
      for directory in ["/a", "/b"] {
        try await filesystem.keep(directory, for: Self.month)
        try await filesystem.put("\(directory)/file", [1])
        _ = try await filesystem.discard("\(directory)/file")
      }
      try await filesystem.remove("/a")
      try await filesystem.move("/new", to: "/b")
      #expect(try await filesystem.trashed("/b").isEmpty)
      let removed = try await filesystem.trashed("/")
      #expect(removed.compactMap(\.trash?.nameInDirectory.original.description).sorted() == ["a", "b"])
      for entry in removed { #expect(try await filesystem.trashed("/\(entry.name)").count == 1) }
    }
  }

  @Test("Only callers that may remove files can see, restore and empty the trash")
  func permission() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      try await filesystem.makeDirectory("/shared", mode: 0o1777)
      try await filesystem.makeDirectory("/read", mode: 0o755)
      for directory in ["/shared", "/read"] {
        try await filesystem.keep(directory, for: Self.month)
        try await filesystem.put("\(directory)/file", [1])
      }
      try await filesystem.put("/shared/of-ann", [2], as: OperationContext(caller: Self.ann))
      await #expect(throws: FilesystemError.permissionDenied) {
        try await filesystem.keep("/read", for: 1, as: Self.ann)
      }
      for file in ["/read/file", "/shared/file"] {
        await #expect(throws: FilesystemError.permissionDenied) { try await filesystem.discard(file, as: Self.ann) }
      }
      for file in ["/read/file", "/shared/file", "/shared/of-ann"] { _ = try await filesystem.discard(file) }
      await #expect(throws: FilesystemError.permissionDenied) { try await filesystem.trashed("/read", as: Self.ann) }
      let own = try await filesystem.trashed("/shared", as: Self.ann)
      #expect(own.compactMap(\.trash?.nameInDirectory.original.description) == ["of-ann"])
      let others = try await filesystem.trashed("/shared").filter { $0.fileID != own.first?.fileID }
      let foreign = path("/shared/\(try #require(others.first?.name))")
      let asAnn = OperationContext(caller: Self.ann)
      await #expect(throws: FilesystemError.permissionDenied) {
        try await filesystem.rename(foreign, to: path("/shared/back"), noReplace: true, asAnn)
      }
      await #expect(throws: FilesystemError.permissionDenied) {
        try await filesystem.remove(foreign, expecting: .any, asAnn)
      }
      _ = try await filesystem.rename(
        path("/shared/\(try #require(own.first?.name))"), to: path("/shared/back"), noReplace: true, asAnn)
    }
  }

  @Test("A directory is not moved to the trash if it contains credentials or files that the caller cannot remove")
  func notWhole() async throws {
    try await InProcessDomain.withFilesystem { domain, filesystem in
      try await filesystem.keep("/", for: Self.month)
      try await filesystem.makeDirectory("/open", mode: 0o777)
      try await filesystem.makeDirectory("/open/closed", mode: 0o755)
      try await filesystem.put("/open/closed/file", [1])
      await #expect(throws: FilesystemError.notEmptyForTrash("PERMISSION")) {
        try await filesystem.discard("/open/closed", as: Self.ann)
      }
      try await filesystem.makeDirectory("/people")
      try await filesystem.add(try domain.principal(.user, "/people/bob"))
      await #expect(throws: FilesystemError.notEmptyForTrash("CREDENTIALS")) { try await filesystem.discard("/people") }
      try await filesystem.removeCredential("/people/bob")
      #expect(try await filesystem.discard("/people") != nil)
    }
  }

  @Test("A directory is not moved to the trash if the caller cannot remove contents of a closed directory below it")
  func closedPlace() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      let eve = CallerIdentity.principal(path("/team/eve"))
      try await filesystem.keep("/", for: Self.month)
      try await filesystem.makeDirectory("/shut")
      try await filesystem.makeDirectory("/shut/team")
      for name in ["/shut/team/open", "/shut/team/shared"] {
        try await filesystem.makeDirectory(name, mode: 0o777)
        try await filesystem.put("\(name)/file", [1])
      }
      var change = AttributeChange()
      (change.group, change.mode) = (path("/team"), Mode(truncating: 0o770))
      for name in ["/shut/team", "/shut/team/shared"] {
        _ = try await filesystem.setAttributes(path(name), follow: false, change, filesystem.asOwner)
      }
      (change.group, change.mode) = (nil, Mode(truncating: 0o700))
      _ = try await filesystem.setAttributes(path("/shut"), follow: false, change, filesystem.asOwner)
      // The caller could not remove those files by name, either.
      await #expect(throws: FilesystemError.permissionDenied) {
        try await filesystem.discard("/shut/team/open/file", as: eve)
      }
      await #expect(throws: FilesystemError.notEmptyForTrash("PERMISSION")) {
        try await filesystem.discard("/shut/team/open", as: eve)
      }
      #expect(try await filesystem.discard("/shut/team/shared", as: eve) != nil)
    }
  }

  @Test("Names of the trash cannot be used for other files")
  func names() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      try await filesystem.put("/file", [1])
      let name = "/.trash-1-2-10-file"
      let refusal = FilesystemError.invalid(field: "path")
      await #expect(throws: refusal) { try await filesystem.put(name, [1]) }
      await #expect(throws: refusal) { try await filesystem.makeDirectory(name) }
      await #expect(throws: refusal) { try await filesystem.move("/file", to: name) }
      await #expect(throws: refusal) {
        try await filesystem.makeLink(path("/file"), as: path(name), filesystem.asOwner)
      }
    }
  }

  @Test("A repeated removal returns the first one's result")
  func repeated() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      try await filesystem.keep("/", for: Self.month)
      try await filesystem.put("/file", [1])
      let session = try await filesystem.openSession(owner: path("/owner"))
      let request = OperationContext(
        caller: InProcessDomain.owner, operation: OperationID(session: session, sequence: 1))
      let first = try await filesystem.remove(
        path("/file"), expecting: .file, keeping: .filesAndEmptyDirectories, request)
      try await filesystem.put("/file", [2])
      let second = try await filesystem.remove(
        path("/file"), expecting: .file, keeping: .filesAndEmptyDirectories, request)
      #expect(first != nil && first?.nameInDirectory == second?.nameInDirectory)
      #expect(try await filesystem.get("/file") == [2])
    }
  }

  // MARK: The time that something is kept

  @Test("Files are removed at the end of their retention time, with all their contents and nothing else")
  func expired() async throws {
    try await InProcessDomain.withClock { clock, filesystem in
      try await filesystem.makeDirectory("/a")
      try await filesystem.keep("/a", for: Self.month)
      #expect(try await filesystem.trashKeeper.scan(elapsed: nil) == nil)
      for directory in ["/a/old", "/a/old/sub", "/a/present"] { try await filesystem.makeDirectory(directory) }
      for number in 0..<100 { try await filesystem.put("/a/old/sub/\(number)", [UInt8](repeating: 1, count: 5_000)) }
      for file in ["/a/file", "/a/old/file", "/a/present/file"] { try await filesystem.put(file, [1]) }
      let before = try await filesystem.statFilesystem(.root, for: InProcessDomain.owner).usedInodes
      for file in ["/a/old/file", "/a/old", "/a/present/file"] { _ = try await filesystem.discard(file) }
      let first = try #require(try await filesystem.trashKeeper.scan(elapsed: nil))
      #expect(first.itemCount == 3 && first.removedCount == 0 && first.shortestRetentionSeconds == Self.month)
      let usage = try await filesystem.statFilesystem(.root, for: InProcessDomain.owner)
      #expect(usage.trashItems == 3 && usage.trashBytes > 100 * 8_192 && usage.trashBytes < 100 * 8_192 + 50_000)

      clock.advance(seconds: 20 * 86_400)
      _ = try await filesystem.discard("/a/file")
      #expect(try await filesystem.trashKeeper.scan(elapsed: 20 * 86_400)?.removedCount == 0)
      clock.advance(seconds: 11 * 86_400)
      let last = try #require(try await filesystem.trashKeeper.scan(elapsed: 11 * 86_400))
      #expect(last.removedCount == 2 && last.itemCount == 1)
      #expect(try await filesystem.trashed("/a").compactMap(\.trash?.nameInDirectory.original.description) == ["file"])
      #expect(try await filesystem.names("/a") == ["present"])
      // The directories old and sub, their contents, and the file from another directory.
      #expect(try await filesystem.statFilesystem(.root, for: InProcessDomain.owner).usedInodes == before - 104)
    }
  }

  @Test("A changed retention time also applies to kept files; without one, the old time applies")
  func changedRule() async throws {
    try await InProcessDomain.withClock { clock, filesystem in
      for directory in ["/a", "/b"] {
        try await filesystem.makeDirectory(directory)
        try await filesystem.keep(directory, for: 3_600)
        try await filesystem.put("\(directory)/file", [1])
        _ = try await filesystem.discard("\(directory)/file")
      }
      try await filesystem.keep("/a", for: 7_200)
      try await filesystem.keep("/b", for: 0)
      #expect(try await filesystem.trashed("/a").first?.trash?.keptSeconds == 7_200)
      #expect(try await filesystem.trashed("/b").first?.trash?.keptSeconds == 3_600)
      _ = try await filesystem.trashKeeper.scan(elapsed: nil)
      clock.advance(seconds: 3_600)
      #expect(try await filesystem.trashKeeper.scan(elapsed: 3_600)?.removedCount == 1)
      #expect(try await filesystem.trashed("/b").isEmpty)
      #expect(try await filesystem.trashed("/a").count == 1)
      clock.advance(seconds: 3_600)
      #expect(try await filesystem.trashKeeper.scan(elapsed: 3_600)?.removedCount == 1)
    }
  }

  @Test("Setting the clock forward or back removes no file early")
  func clockChange() async throws {
    try await InProcessDomain.withClock { clock, filesystem in
      try await filesystem.keep("/", for: Self.month)
      try await filesystem.put("/before", [1])
      _ = try await filesystem.discard("/before")
      _ = try await filesystem.trashKeeper.scan(elapsed: nil)
      // The clock is ten years ahead for a minute.
      clock.advance(seconds: 3_650 * 86_400)
      #expect(try await filesystem.trashKeeper.scan(elapsed: 60)?.removedCount == 0)
      try await filesystem.put("/meanwhile", [1])
      _ = try await filesystem.discard("/meanwhile")
      clock.advance(seconds: -3_650 * 86_400)
      #expect(try await filesystem.trashKeeper.scan(elapsed: 60)?.itemCount == 2)
      clock.advance(seconds: 10 * 86_400)
      #expect(try await filesystem.trashKeeper.scan(elapsed: 10 * 86_400)?.itemCount == 2)
      // The file removed during that minute does not stay for ten years.
      clock.advance(seconds: 31 * 86_400)
      #expect(try await filesystem.trashKeeper.scan(elapsed: 31 * 86_400)?.itemCount == 0)
    }
  }

  @Test("Holes of files in the trash do not count as bytes that can be freed")
  func sparse() async throws {
    try await InProcessDomain.withClock { _, filesystem in
      try await filesystem.keep("/", for: 60)
      for name in ["/one", "/other"] {
        try await filesystem.put(name, [])
        _ = try await filesystem.truncate(path(name), to: TreeShape.fileByteCountMax, filesystem.asOwner)
        _ = try await filesystem.discard(name)
      }
      let scan = try #require(try await filesystem.trashKeeper.scan(elapsed: nil))
      #expect(scan.itemCount == 2 && scan.byteCount == 0)
    }
  }

  @Test("Emptying continues after a crash, and partly removed items are hidden")
  func brokenOff() async throws {
    try await InProcessDomain.withClock { _, filesystem in
      try await filesystem.keep("/", for: 60)
      try await filesystem.makeDirectory("/a")
      try await filesystem.put("/a/file", [1])
      let item = try #require(try await filesystem.discard("/a"))
      try await filesystem.condemn(item)
      #expect(try await filesystem.trashed("/").isEmpty)
      #expect(try await filesystem.trashKeeper.scan(elapsed: nil)?.removedCount == 1)
      let root = filesystem.homeDirectory
      #expect(try await filesystem.newestEntries(in: root) { $0.name.isInTrash }?.isEmpty == true)
    }
  }

  @Test("Contents of a removed directory can be moved out until the trash begins to delete them")
  func movedOut() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      try await filesystem.keep("/", for: Self.month)
      for name in ["/a", "/a/one", "/a/two"] { try await filesystem.makeDirectory(name) }
      try await filesystem.put("/a/one/file", [1])
      let item = try #require(try await filesystem.discard("/a"))
      let name = try #require(item.nameInDirectory.encodedName)
      try await filesystem.move("/\(name)/one", to: "/one")
      #expect(try await filesystem.get("/one/file") == [1])
      // A change that was checked before the deletion begins cannot be committed after that.
      let place = try await filesystem.resolvedPath(
        of: path("/\(name)/two"), for: InProcessDomain.owner, follow: false)
      let (parent, directory) = try #require(filesystem.trash.directories(onWayTo: place).first)
      var late = Edit(filesystem, caller: InProcessDomain.owner)
      try await TrashEntries.requireNotCondemned(directory, in: parent, &late)
      try await late.advanceVersion(try #require(place.found).state.fileID)
      try await filesystem.condemn(item)
      let records = try await filesystem.commit(&late)
      #expect(records == nil)
      let condemned = try #require(item.nameInDirectory.condemned.encodedName)
      await #expect(throws: FilesystemError.notFound) { try await filesystem.move("/\(condemned)/two", to: "/two") }
    }
  }

  // MARK: Several clusters

  @Test("The parent cluster deletes the expired items of a site only if its members cannot", arguments: [false, true])
  func expiredInSite(onlyStores: Bool) async throws {
    try await DelegatedSite.with(services: onlyStores ? [.sector] : [.sector, .filesystem]) { site in
      let filesystem = onlyStores ? site.rootFilesystem : site.siteFilesystem
      try await site.rootFilesystem.keep("/", for: Self.month)
      try await filesystem.makeDirectory("/site/sub")
      for file in ["/site/file", "/site/sub/file"] {
        try await filesystem.put(file, [1])
        #expect(try await filesystem.discard(file) != nil)
      }
      for days: Int64 in [29, 31] {
        let clock = TrashClock(now: filesystem.now() / 1_000_000_000 + days * 86_400)
        var scan = TrashScan(site.rootFilesystem, clock, visiting: nil, entersSites: true)
        try await scan.countAndPurge()
        let expected: Int = onlyStores && days > 30 ? 2 : 0
        #expect(scan.itemCount == 0 && scan.removedCount == expected)
      }
    }
  }

  @Test("Expired files share commits")
  func expiryInBatches() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      try await filesystem.keep("/", for: Self.month)
      for number in 0..<100 {
        try await filesystem.put("/\(number)", [1])
        _ = try await filesystem.discard("/\(number)")
      }
      let before = filesystem.group.status().appliedIndex
      var scan = TrashScan(filesystem, TrashClock(now: filesystem.now() / 1_000_000_000 + 31 * 86_400), visiting: nil)
      try await scan.countAndPurge()
      #expect(scan.removedCount == 100 && filesystem.group.status().appliedIndex - before <= 4)
      #expect(try await filesystem.trashed("/").isEmpty)
    }
  }

  @Test("The trash works in a delegated directory, and survives a drain")
  func delegated() async throws {
    try await DelegatedSite.with { site in
      let filesystem = site.siteFilesystem
      try await filesystem.keep("/site", for: Self.month)
      try await filesystem.makeDirectory("/site/sub")
      for file in ["/site/file", "/site/sub/file"] {
        try await filesystem.put(file, [1])
        #expect(try await filesystem.discard(file) != nil)
      }
      #expect(try await filesystem.trashKeeper.scan(elapsed: nil)?.itemCount == 2)
      let direct = try #require(try await filesystem.trashed("/site").first?.name)
      try await filesystem.move("/site/\(direct)", to: "/site/file")
      #expect(try await filesystem.get("/site/file") == [1])
      _ = try await filesystem.discard("/site/file")
      try await site.drain()
      for directory in ["/site", "/site/sub"] {
        let name = try #require(try await site.rootFilesystem.trashed(directory).first?.name)
        #expect(try await site.rootFilesystem.get("\(directory)/\(name)") == [1])
      }
      #expect(try await site.rootFilesystem.trashKeeper.scan(elapsed: nil)?.itemCount == 2)
    }
  }
}

extension Filesystem {
  /// Sets a directory's retention time in seconds; nil removes the setting.
  fileprivate func keep(_ text: String, for seconds: UInt32?, as caller: CallerIdentity = InProcessDomain.owner)
    async throws
  {
    var change = AttributeChange()
    change.trash = try TrashRule(keptSeconds: seconds)
    _ = try await self.setAttributes(path(text), follow: true, change, OperationContext(caller: caller))
  }

  fileprivate func discard(
    _ text: String, _ kind: ExpectedFileType = .any, _ keeping: TrashPolicy = .withContents,
    as caller: CallerIdentity = InProcessDomain.owner
  ) async throws -> TrashItem? {
    try await self.remove(path(text), expecting: kind, keeping: keeping, OperationContext(caller: caller))
  }

  /// Renames an item in the root directory's trash, as a check does before it deletes the contents.
  fileprivate func condemn(_ item: TrashItem) async throws {
    var edit = Edit(self, caller: .principal(self.identity.path))
    try await edit.openDirectory(self.homeDirectory)
    let name = try #require(item.nameInDirectory.encodedName)
    let entry = try #require(try await edit.entry(name, in: self.homeDirectory))
    try await TrashEntries.renameIntoTrash(entry, in: self.homeDirectory, as: item.nameInDirectory.condemned, &edit)
    _ = try #require(try await self.commit(&edit))
  }

  fileprivate func trashed(_ text: String, as caller: CallerIdentity = InProcessDomain.owner) async throws
    -> [ListedEntry]
  {
    try await self.list(path(text), after: [], count: 1_000, withInfo: false, inTrash: true, for: caller).entries
  }
}

extension InProcessDomain {
  /// Runs `body` with a domain whose filesystem service uses a clock of the test.
  ///
  /// - Parameter isLarge: whether to treat all directories as large ones.
  static func withClock(isLarge: Bool = false, _ body: (TestClock, Filesystem) async throws -> Void) async throws {
    try await Self.with { domain in
      try await domain.withGroup { group in
        let clock = TestClock()
        let filesystem = try await FilesystemParts(
          sectors: group, identity: domain.process.credential, keys: domain.process.keys, pool: domain.pool,
          format1NameCountMax: isLarge ? 0 : Filesystem.defaultFormat1NameCountMax, now: { clock.now }
        ).core
        try await body(clock, filesystem)
      }
    }
  }
}
