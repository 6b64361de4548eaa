// SPDX-License-Identifier: Apache-2.0

import Foundation
import Inodes
import Sectors
import TestClusters
import TestDomains
import TestSupport
import Testing
import Trust

@testable import Filesystem

/// Tests directories of format 2. They have few names, but the services take them for large.
@Suite("Large directories", .timeLimit(.minutes(15)))
struct LargeDirectoryTests {
  private static let format1NameCountMax = 20

  private static func withFilesystem(_ body: (InProcessDomain, SectorCluster, Filesystem) async throws -> Void)
    async throws
  {
    try await InProcessDomain.with { domain in
      try await domain.withGroup { group in
        try await body(
          domain, group, domain.filesystem(group, format1NameCountMax: Self.format1NameCountMax))
      }
    }
  }

  private static func format(of text: String, _ filesystem: Filesystem) async throws -> UInt32 {
    let place = try await filesystem.resolvedPath(of: path(text), for: InProcessDomain.owner, follow: true)
    let state = try #require(place.found?.state)
    return try #require(await filesystem.newestRecord(state.fileID)).content.part.directoryFormat
  }

  /// Creates many files at the same time, so that several changes share a commit.
  private static func fill(
    _ directory: String, _ numbers: Range<Int>, _ filesystem: Filesystem, ending: String = ""
  ) async throws {
    try await withThrowingTaskGroup(of: Void.self) { tasks in
      for number in numbers {
        tasks.addTask { try await filesystem.put("\(directory)/file-\(number)\(ending)", [UInt8(number % 256)]) }
      }
      try await tasks.waitForAll()
    }
  }

  @Test("A directory gets the new format when it is large, and loses it when empty")
  func formats() async throws {
    try await Self.withFilesystem { domain, group, filesystem in
      try await filesystem.makeDirectory("/d")
      try await Self.fill("/d", 0..<40, domain.filesystem(group))
      #expect(try await Self.format(of: "/d", filesystem) == DirectoryList.format)
      // A listing that begins before the conversion continues after it, and misses nothing.
      let first = try await filesystem.list(
        path("/d"), after: [], count: 10, withInfo: false, for: InProcessDomain.owner)
      #expect(try await Self.format(of: "/d", filesystem) == DirectoryList.format)
      try await filesystem.remove("/d/file-0")
      #expect(try await Self.format(of: "/d", filesystem) == DirectoryTree.format)
      var names = Set(first.entries.map(\.name.description))
      var cursor = first.next
      while !cursor.isEmpty {
        let page = try await filesystem.list(
          path("/d"), after: cursor, count: 10, withInfo: true, for: InProcessDomain.owner)
        names.formUnion(page.entries.map(\.name.description))
        cursor = page.next
      }
      #expect(names.union(["file-0"]) == Set((0..<40).map { "file-\($0)" }))
      // Another service reads it without any cache.
      let other = try await domain.filesystem(group)
      #expect(try await other.names("/d", pageSize: 7).sorted() == (1..<40).map { "file-\($0)" }.sorted())
      for number in 1..<40 { #expect(try await other.get("/d/file-\(number)") == [UInt8(number)]) }
      await #expect(throws: FilesystemError.notFound) { try await other.get("/d/file-0") }
      await #expect(throws: FilesystemError.notEmpty) { try await other.remove("/d") }
      for number in 1..<40 { try await other.remove("/d/file-\(number)") }
      #expect(try await Self.format(of: "/d", other) == DirectoryList.format)
      try await filesystem.remove("/d")
    }
  }

  @Test("A page is filled past any number of names that it leaves out, until its deadline")
  func filledPage() async throws {
    try await Self.withFilesystem { _, _, filesystem in
      let owner = InProcessDomain.owner
      try await filesystem.makeDirectory("/d")
      var change = AttributeChange()
      change.trash = try TrashRule(keptSeconds: 86_400)
      _ = try await filesystem.setAttributes(path("/d"), follow: true, change, filesystem.asOwner)
      // With long names, the directory has more leaves than one step reads.
      for start in stride(from: 0, to: 1_500, by: 300) {
        try await Self.fill("/d", start..<start + 300, filesystem, ending: String(repeating: "x", count: 220))
      }
      try await Self.fill("/d", 0..<20, filesystem)
      for number in 0..<20 {
        _ = try await filesystem.remove(
          path("/d/file-\(number)"), expecting: .any, keeping: .filesAndEmptyDirectories, filesystem.asOwner)
      }
      func page(count: Int, inTrash: Bool, after cursor: [UInt8] = [], within time: Duration = .seconds(600))
        async throws -> (names: [String], next: [UInt8])
      {
        let found = try await filesystem.parts.listings.list(
          path("/d"), after: cursor, count: count, withInfo: false, inTrash: inTrash,
          turns: ReadTurns(in: filesystem, for: owner, nil), filling: PageFilling(deadline: ContinuousClock.now + time),
          for: owner)
        return (found.entries.map(\.name.description), found.next)
      }
      let whole = try await page(count: 1_000, inTrash: true)
      #expect(whole.names.count == 20 && whole.next.isEmpty)
      let first = try await page(count: 19, inTrash: true)
      let rest = try await page(count: 19, inTrash: true, after: first.next)
      #expect(first.names.count == 19 && first.names + rest.names == whole.names)
      let late = try await page(count: 1_000, inTrash: true, within: .zero)
      #expect(!late.next.isEmpty)
      let files = try await page(count: 1_000, inTrash: false)
      #expect(files.names.count == 1_000)
    }
  }

  @Test("The change with which a conversion begins is stored, too")
  func firstStep() async throws {
    try await Self.withFilesystem { domain, group, filesystem in
      try await filesystem.makeDirectory("/d")
      // With long names, one step does not convert the whole directory.
      let filler = try await domain.filesystem(group, format1NameCountMax: .max)
      for start in stride(from: 0, to: 2_400, by: 300) {
        try await Self.fill("/d", start..<start + 300, filler, ending: String(repeating: "x", count: 220))
      }
      let place = try await filesystem.resolvedPath(of: path("/d"), for: InProcessDomain.owner, follow: true)
      let state = try #require(place.found?.state)
      let entries = try #require(await filesystem.newestEntries(in: state)).sorted { $0.name < $1.name }
      var edit = Edit(filesystem, caller: InProcessDomain.owner)
      #expect(try await EntryRemoval.removeNames(Array(entries.prefix(64)), from: state, &edit))
      #expect(try await Self.format(of: "/d", filesystem) == DirectoryTree.format)
      // Another service reads it without any cache.
      let other = try await domain.filesystem(group)
      #expect(try await Set(other.names("/d")) == Set(entries.dropFirst(64).map(\.name.description)))
    }
  }

  @Test("Names are added, replaced, linked, moved and kept in the trash as in small directories")
  func changes() async throws {
    try await Self.withFilesystem { domain, group, filesystem in
      for name in ["/d", "/e"] {
        try await filesystem.makeDirectory(name)
        try await Self.fill(name, 0..<300, filesystem)
        #expect(try await Self.format(of: name, filesystem) == DirectoryTree.format)
      }
      let other = try await domain.filesystem(group, format1NameCountMax: Self.format1NameCountMax)
      await #expect(throws: FilesystemError.alreadyExists) {
        try await filesystem.put("/d/file-7", [1], mustBeNew: true)
      }
      try await filesystem.put("/d/file-7", [1, 2])
      #expect(try await other.get("/d/file-7") == [1, 2])
      _ = try await other.makeLink(path("/d/file-8"), as: path("/e/link"), other.asOwner)
      try await filesystem.move("/d/file-9", to: "/e/moved")
      try await filesystem.move("/d/file-10", to: "/e/file-10")
      try await other.makeDirectory("/d/below")
      try await other.put("/d/below/x", [3])
      try await filesystem.move("/d/below", to: "/e/below")
      #expect(try await other.get("/e/link") == [8])
      #expect(try await other.get("/e/moved") == [9])
      #expect(try await other.get("/e/below/x") == [3])
      let names = ["/e/link", "/d/file-8"]
      var files: Set<FileID> = []
      for name in names {
        files.insert(try await other.stat(path(name), follow: false, for: InProcessDomain.owner).fileID)
      }
      #expect(files.count == 1)
      var change = AttributeChange()
      change.trash = try TrashRule(keptSeconds: 1_000)
      _ = try await filesystem.setAttributes(path("/e"), follow: true, change, filesystem.asOwner)
      let removed = try await filesystem.remove(
        path("/e/moved"), expecting: .any, keeping: .withContents, filesystem.asOwner)
      #expect(removed != nil)
      #expect(try await other.names("/e").count == 302)
      let trash = try await other.list(
        path("/e"), after: [], count: 10, withInfo: false, inTrash: true, for: InProcessDomain.owner)
      #expect(trash.entries.count == 1)
      #expect(try await other.names("/d").count == 298)
    }
  }

  @Test(
    "A service counts the directory sectors that it reads", arguments: [DirectoryList.format, DirectoryTree.format])
  func sectorsRead(format: UInt32) async throws {
    try await Self.withFilesystem { domain, group, converter in
      let filesystem = format == DirectoryTree.format ? converter : try await domain.filesystem(group)
      try await filesystem.makeDirectory("/d")
      try await Self.fill("/d", 0..<300, filesystem)
      let content = [UInt8](repeating: 7, count: 20_000)
      try await filesystem.put("/d/file", content)
      #expect(try await Self.format(of: "/d", filesystem) == format)
      // Another service has no cache. It first reads the root directory, which has one sector.
      let other = try await domain.filesystem(group)
      let directory = try await other.stat(path("/d"), follow: false, for: InProcessDomain.owner)
      #expect(other.directorySectorCountRead == 1)
      let sectorCount = try #require(await other.newestRecord(directory.fileID)).content.part.sectorCount
      try #require(sectorCount > 2)
      _ = try await other.stat(path("/d/file"), follow: false, for: InProcessDomain.owner)
      // Format 1 is read as a whole. In format 2, this lookup needs the root and one leaf.
      let expected: UInt64 = 1 + (format == DirectoryTree.format ? 2 : sectorCount)
      #expect(other.directorySectorCountRead == expected)
      // Cached sectors and the sectors of files do not count.
      #expect(try await other.get("/d/file") == content)
      #expect(other.directorySectorCountRead == expected)
    }
  }

  @Test("A listing contains unchanged names exactly once while another service adds and removes names")
  func stableListing() async throws {
    try await Self.withFilesystem { domain, group, filesystem in
      try await filesystem.makeDirectory("/d")
      // With long names, a sector holds few of them, so the changes split sectors.
      let ending = String(repeating: "x", count: 220)
      try await Self.fill("/d", 0..<200, filesystem, ending: ending)
      #expect(try await Self.format(of: "/d", filesystem) == DirectoryTree.format)
      let other = try await domain.filesystem(group, format1NameCountMax: Self.format1NameCountMax)
      var seen: [String] = []
      var cursor: [UInt8] = []
      var round = 0
      repeat {
        let page = try await filesystem.list(
          path("/d"), after: cursor, count: 11, withInfo: false, for: InProcessDomain.owner)
        seen += page.entries.map(\.name.description)
        cursor = page.next
        if round < 10 {
          for number in round * 10..<round * 10 + 10 { try await other.remove("/d/file-\(number * 2)\(ending)") }
          try await Self.fill("/d", 200 + round * 30..<230 + round * 30, other, ending: ending)
        }
        round += 1
      } while !cursor.isEmpty
      let missing = stride(from: 1, to: 200, by: 2).filter { !seen.contains("file-\($0)\(ending)") }
      #expect(missing == [])
      #expect(Set(seen).count == seen.count)
    }
  }

  @Test("Two services change one directory at the same time, and lose nothing")
  func concurrency() async throws {
    try await Self.withFilesystem { domain, group, filesystem in
      let other = try await domain.filesystem(group, format1NameCountMax: Self.format1NameCountMax)
      try await filesystem.makeDirectory("/d")
      try await withThrowingTaskGroup(of: Void.self) { tasks in
        for (service, numbers) in [(filesystem, 0..<200), (other, 200..<400)] {
          for start in stride(from: numbers.lowerBound, to: numbers.upperBound, by: 50) {
            tasks.addTask {
              for number in start..<start + 50 {
                try await service.put("/d/file-\(number)", [UInt8(number % 256)])
                if number.isMultiple(of: 2) { try await service.remove("/d/file-\(number)") }
              }
            }
          }
        }
        try await tasks.waitForAll()
      }
      let expected = stride(from: 1, to: 400, by: 2).map { "file-\($0)" }.sorted()
      for service in [filesystem, other, try await domain.filesystem(group)] {
        #expect(try await service.names("/d", pageSize: 33).sorted() == expected)
      }
      let place = try await filesystem.resolvedPath(of: path("/d"), for: InProcessDomain.owner, follow: true)
      let state = try #require(place.found?.state)
      #expect(try await filesystem.newestEntries(in: state)?.count == expected.count)
    }
  }

  @Test("A directory of two clusters gets the new format, and can be taken back")
  func twoClusters() async throws {
    try await DelegatedSite.with(format1NameCountMax: 3) { site in
      let filesystem = site.siteFilesystem
      func format() async throws -> UInt32 {
        try #require(await site.root.record(filesystem.home.fileID)).content.part.directoryFormat
      }
      try await filesystem.makeDirectory("/site/below")
      for number in 0..<30 {
        try await filesystem.put("/site/file-\(number)", [UInt8(number)])
        try await filesystem.put("/site/below/\(number)", [UInt8(number)])
      }
      // The root directory's cluster stores the names in /site, and the site's own cluster those below.
      try await filesystem.remove("/site/file-0")
      try await filesystem.remove("/site/file-1")
      try await filesystem.remove("/site/below/1")
      #expect(try await format() == DirectoryTree.format)
      #expect(try await Self.format(of: "/site/below", filesystem) == DirectoryTree.format)
      #expect(try await filesystem.names("/site").count == 30)
      try await site.drain()
      for number in 2..<30 {
        #expect(try await site.rootFilesystem.get("/site/file-\(number)") == [UInt8(number)])
        #expect(try await site.rootFilesystem.get("/site/below/\(number)") == [UInt8(number)])
      }
      #expect(try await site.rootFilesystem.names("/site/below").count == 29)
    }
  }
}
