// SPDX-License-Identifier: Apache-2.0

import Inodes
import SectorStore
import Sectors
import TestClusters
import TestDomains
import Testing
import Trust

@testable import Filesystem

/// Interrupts operations that span two clusters before each of their commits. Another service, without knowledge of
/// the operation, then checks the result.
@Suite("Interrupted operations over two clusters")
struct CrossingTests {
  /// An operation on a site with the files a and b and the empty directory d, and the names that may exist after it.
  struct Step: Sendable, CustomStringConvertible {
    let description: String
    let before: [String: UInt8]
    let after: [String: UInt8]
    let perform: @Sendable (Filesystem) async throws -> Void
  }

  static let steps: [Step] = [
    Step(description: "making a file", before: ["a": 1, "b": 2], after: ["a": 1, "b": 2, "c": 3]) {
      try await $0.put("/site/c", [3])
    },
    Step(description: "replacing a file", before: ["a": 1, "b": 2], after: ["a": 3, "b": 2]) {
      try await $0.put("/site/a", [3])
    },
    Step(description: "renaming a file", before: ["a": 1, "b": 2], after: ["c": 1, "b": 2]) {
      try await $0.move("/site/a", to: "/site/c")
    },
    Step(description: "renaming a file over another", before: ["a": 1, "b": 2], after: ["b": 1]) {
      try await $0.move("/site/a", to: "/site/b")
    },
    Step(description: "removing a file", before: ["a": 1, "b": 2], after: ["b": 2]) {
      try await $0.remove("/site/a")
    },
  ]

  @Test("The space in a site that only stores is that of its own cluster")
  func space() async throws {
    try await DelegatedSite.with(services: [.sector]) { site in
      let root = site.rootFilesystem
      try await root.makeDirectory("/site/work")
      for (name, generation) in [("/", 1), ("/site", 2), ("/site/work", 2)] as [(String, UInt64)] {
        #expect(try await root.statFilesystem(path(name), for: InProcessDomain.owner).generation.rawValue == generation)
      }
    }
  }

  /// The root's service does the work for a site that only stores data. The site's own service would bypass the gate
  /// for commits of the site's generation.
  @Test("An interrupted operation is complete or undone, and leaves no inodes behind", arguments: Self.steps)
  func brokenOff(_ step: Step) async throws {
    var outcomes: Set<Bool> = []
    for count in 0..<4 {
      try await DelegatedSite.with(services: [.sector]) { site in
        try await site.rootFilesystem.put("/site/a", [1])
        try await site.rootFilesystem.put("/site/b", [2])
        // Interrupt the operation before this commit to the site's cluster.
        site.siteGate.close(after: count)
        let isDone = (try? await step.perform(site.rootFilesystem)) != nil
        site.siteGate.open()
        let other = try await FilesystemParts(
          sectors: site.root, identity: site.domain.process.credential, keys: site.domain.process.keys,
          pool: site.domain.pool,
          volumes: Volumes(site), now: presentTime
        ).core
        let names = try await Self.contents(other)
        #expect(names == step.before || names == step.after, "\(step), broken off after \(count)")
        if isDone { #expect(names == step.after) }
        outcomes.insert(names == step.after)
        try await Self.reconcile(site, by: other)
        #expect(try await Self.contents(other) == names)
        #expect(try site.markedCount == 0, "\(step), broken off after \(count)")
        // There are as many inodes as names.
        #expect(site.site.status().inodes == UInt64(names.count), "\(step), broken off after \(count)")
        // The site still works.
        try await other.put("/site/z", [9])
        #expect(try await other.get("/site/z") == [9])
      }
    }
    #expect(outcomes == [false, true])
  }

  @Test("A new inode gets no name after cleanup has removed it as abandoned")
  func condemned() async throws {
    try await DelegatedSite.with(services: [.sector]) { site in
      let filesystem = site.rootFilesystem
      try await filesystem.put("/site/a", [1])
      site.rootGate.open()
      let place = try await filesystem.resolvedPath(of: path("/site/a"), for: InProcessDomain.owner, follow: false)
      let directory = try #require(place.parentWithinHome)
      // A service pauses for long between the first and the second commit.
      let volume = try #require(try await filesystem.volumeForChildrenIfPresent(of: directory))
      let file = try await filesystem.numbers.next(in: volume)
      var edit = Edit(filesystem, caller: InProcessDomain.owner)
      try await edit.openDirectory(directory)
      var content = ContentPart(
        fileID: file, version: 1, sectorSize: 4_096, contentID: Filesystem.randomContentID(), modified: edit.time)
      content.directoryFormat = DirectoryList.format
      try await edit.createInode(
        DirectoryEntry(name: try PathComponent("late"), fileID: file, type: .directory, key: .random()), in: directory,
        content: content, mode: Mode(truncating: 0o755), owner: path("/owner"))
      let parted = try edit.splitByDirectoryGeneration()
      _ = try #require(await filesystem.markInodes(parted.others, of: directory.fileID, for: edit))
      // Meanwhile cleanup treats the inode as abandoned.
      #expect(try await filesystem.reconcileMark(file, in: directory, mayDeleteNameless: true) == .done)
      #expect(try await filesystem.newestRecord(file) == nil)
      #expect(try await filesystem.commit(&edit) == nil)
      #expect(try await Self.contents(filesystem) == ["a": 1])
    }
  }

  @Test("A new file is kept if the answer to its naming was lost", arguments: [false, true])
  func lostAnswer(isReplaced: Bool) async throws {
    try await DelegatedSite.with { site in
      let filesystem = site.siteFilesystem
      if isReplaced { try await filesystem.put("/site/a", [1]) }
      site.rootGate.loseAnswers()
      await #expect(throws: FilesystemError.self) { try await filesystem.put("/site/a", [2]) }
      await #expect(throws: FilesystemError.self) { try await filesystem.makeDirectory("/site/d") }
      site.rootGate.open()
      let other = try await site.anotherSiteFilesystem()
      #expect(try await other.get("/site/a") == [2])
      #expect(try await other.names("/site/d").isEmpty)
      for inode in try site.site.store.inodes(flag: .pendingMark) {
        let file = FileID(generation: DelegatedSite.generation, inode: InodeNumber(inode))
        await other.reconcileMarkWithRetries(file, in: other.homeDirectory, mayDeleteNameless: true)
      }
      #expect(try await other.get("/site/a") == [2])
      #expect(try site.markedCount == 0)
      #expect(site.site.status().inodes == 2)
    }
  }

  /// A service prepares to remove an empty directory. Another service adds a file before the removal is committed.
  @Test("A directory that is filled during its removal stays", arguments: ["creation", "rename"])
  func filledMeanwhile(how: String) async throws {
    try await DelegatedSite.with { site in
      let (one, other) = (site.siteFilesystem, try await site.anotherSiteFilesystem())
      try await one.makeDirectory("/site/d")
      try await one.makeDirectory("/site/e")
      try await one.put("/site/e/x", [1])
      let place = try await one.resolvedPath(of: path("/site/d"), for: InProcessDomain.owner, follow: false)
      let (home, entry) = (try #require(place.parentWithinHome), try #require(place.found?.entry))
      var removal = Edit(one, caller: InProcessDomain.owner)
      try await removal.openDirectory(home)
      try await removal.requireEmpty(entry)
      try await removal.removeEntry(entry.name, in: home)
      try await removal.removeInodeLink(entry.fileID, from: home.fileID)
      let parted = try removal.splitByDirectoryGeneration()
      let marked = try #require(await one.markInodes(parted.others, of: home.fileID, for: removal))
      if how == "creation" {
        try await other.put("/site/d/x", [1])
      } else {
        try await other.move("/site/e/x", to: "/site/d/x")
      }
      // Try the second commit, based on the outdated state.
      var own = parted.own
      let sealed = try await own.sealDirectories()
      let prepared = Edit.PreparedCommit(commit: try own.sign(), directories: sealed)
      #expect(try await one.commit(prepared, of: own) == nil)
      #expect(marked.count == 1)
      #expect(try await other.get("/site/d/x") == [1])
      #expect(try await one.get("/site/d/x") == [1])
      #expect(try site.markedCount == 0)
    }
  }

  @Test("If two services create the same file at once, one succeeds, and the other leaves no inode behind")
  func sameNewFile() async throws {
    try await DelegatedSite.with { site in
      let (one, other) = (site.siteFilesystem, try await site.anotherSiteFilesystem())
      let mode = Mode(truncating: 0o644)
      for round in 0..<20 {
        let file = path("/site/f\(round)")
        async let first: Bool = (try? await one.makeFile(file, mode: mode, one.asOwner)) != nil
        async let second: Bool = (try? await other.makeFile(file, mode: mode, other.asOwner)) != nil
        let (isFirst, isSecond) = await (first, second)
        #expect(isFirst != isSecond)
      }
      #expect(try site.markedCount == 0)
      #expect(site.site.status().inodes == 20)
    }
  }

  @Test("A new file can be linked and removed before its link count is committed")
  func uncounted() async throws {
    try await DelegatedSite.with(services: [.sector]) { site in
      let filesystem = site.rootFilesystem
      try await filesystem.makeDirectory("/site/d")
      // The third commit fails.
      let count = site.siteGate.passed
      site.siteGate.close(after: 1)
      try await filesystem.put("/site/a", [1])
      #expect(site.siteGate.passed == count + 1)
      #expect(try site.markedCount == 1)
      site.siteGate.open()
      _ = try await filesystem.makeLink(path("/site/a"), as: path("/site/d/b"), filesystem.asOwner)
      #expect(try await filesystem.stat(path("/site/a"), follow: true, for: InProcessDomain.owner).linkCount == 2)
      try await filesystem.remove("/site/d/b")
      #expect(try await filesystem.get("/site/a") == [1])
      try await filesystem.remove("/site/a")
      #expect(site.site.status().inodes == 1)
      #expect(try site.markedCount == 0)
    }
  }

  @Test("If the link count cannot be committed, one more attempt is made, and the rest is left to the cleanup")
  func unreachableForCommits() async throws {
    try await DelegatedSite.with(services: [.sector]) { site in
      let filesystem = site.rootFilesystem
      let directory = try await site.directory
      let before = try #require(await site.root.record(directory)).version
      // The third commit fails.
      site.siteGate.close(after: 1)
      try await filesystem.put("/site/a", [1])
      #expect(try site.markedCount == 1)
      // The directory gets a new version with the name, and with each attempt to remove the mark.
      #expect(try await site.root.record(directory)?.version == before.next.next)
      site.siteGate.open()
      try await Self.reconcile(site, by: filesystem)
      #expect(try site.markedCount == 0)
    }
  }

  /// All files of the site, with their first byte.
  private static func contents(_ filesystem: Filesystem) async throws -> [String: UInt8] {
    var contents: [String: UInt8] = [:]
    for name in try await filesystem.names("/site") where name != "nas1" {
      contents[name] = try await filesystem.get("/site/\(name)").first
    }
    return contents
  }

  private static func reconcile(_ site: DelegatedSite, by filesystem: Filesystem) async throws {
    let place = try await filesystem.resolvedPath(of: path("/site/x"), for: InProcessDomain.owner, follow: false)
    let directory = try #require(place.parentWithinHome)
    for inode in try site.site.store.inodes(flag: .pendingMark) {
      let file = FileID(generation: DelegatedSite.generation, inode: InodeNumber(inode))
      #expect(try await filesystem.reconcileMark(file, in: directory, mayDeleteNameless: true) == .done)
    }
  }

  /// The site's volume, without a gate.
  private struct Volumes: RemoteVolumeSource {
    let site: SectorCluster

    init(_ site: DelegatedSite) { self.site = site.site }

    func volume(
      _ generation: Generation, serving directory: TreePath, _ id: FileID
    ) async throws(SectorError) -> any Volume { self.site }
  }
}
