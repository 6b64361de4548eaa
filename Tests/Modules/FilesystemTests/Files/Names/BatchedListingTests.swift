// SPDX-License-Identifier: Apache-2.0

import Foundation
import Inodes
import SectorStore
import Sectors
import TestClusters
import TestDomains
import TestSupport
import Testing
import Trust

@testable import Filesystem

@Suite("Listings read records in batches")
struct BatchedListingTests {
  @discardableResult
  private func fill(_ directory: String, count: Int, _ filesystem: Filesystem) async throws -> [FileID] {
    var files: [FileID] = []
    for number in 0..<count { files.append(try await filesystem.put("\(directory)/f\(number)", [1]).fileID) }
    return files
  }

  private func list(_ text: String, inTrash: Bool = false, _ filesystem: Filesystem) async throws -> [ListedEntry] {
    try await filesystem.list(
      path(text), after: [], count: 1_000, withInfo: true, inTrash: inTrash, for: InProcessDomain.owner
    ).entries
  }

  /// - Parameter record: stands in for the directory's record.
  private func describer(
    of text: String, as record: InodeRecord? = nil, _ filesystem: Filesystem
  ) async throws -> (EntryDescriber, [DirectoryEntry]) {
    let place = try await filesystem.resolvedPath(of: path(text), for: InProcessDomain.owner, follow: false)
    let state = try #require(place.found?.state)
    let known = try await filesystem.existingDirectory(state)
    let describer = EntryDescriber(
      filesystem, in: state, record ?? known.record, at: place, withInfo: true, for: InProcessDomain.owner, trash: nil)
    return (describer, try await filesystem.newestEntries(in: state) ?? [])
  }

  @Test("A cold page takes one reader job for 128 entries and verifies all signatures; later reads take no job")
  func jobs() async throws {
    try await InProcessDomain.with { domain in
      try await domain.withFilesystem { (filesystem: Filesystem) async throws in
        try await filesystem.makeDirectory("/d")
        try await self.fill("/d", count: 140, filesystem)
      }
      try await domain.withFilesystem { (filesystem: Filesystem) async throws in
        let group = filesystem.group
        let names = try await filesystem.names("/d")
        let (jobs, signatures) = (group.store.readerJobCount, group.signatures.count)
        let entries = try await self.list("/d", filesystem)
        #expect(entries.map(\.name.description) == names)
        #expect(entries.count == 140 && entries.allSatisfy { $0.info?.fileID == $0.fileID })
        #expect(group.store.readerJobCount == jobs + 2)
        // The last file shares some signatures with the directory.
        #expect(group.signatures.count >= signatures + 4 * 139)
        #expect(try await self.list("/d", filesystem) == entries)
        _ = try await filesystem.stat(path("/d/f7"), follow: true, for: InProcessDomain.owner)
        #expect(group.store.readerJobCount == jobs + 2)
      }
    }
  }

  @Test("Only a damaged record is read again alone, and only its entry is marked")
  func damage() async throws {
    try await InProcessDomain.with { domain in
      var body: [UInt8] = []
      try await domain.withFilesystem { (filesystem: Filesystem) async throws in
        try await filesystem.makeDirectory("/d")
        let files = try await self.fill("/d", count: 12, filesystem)
        body = try #require(await filesystem.group.record(files[5])).content.body
      }
      let index = URL(filePath: domain.directory + "/index.sqlite")
      var bytes = try Data(contentsOf: index)
      // Free space in a page can hold a former copy of the row.
      while let range = bytes.find(Data(body)) { bytes[range.lowerBound + body.count / 2] ^= 0x10 }
      try bytes.write(to: index)
      try await domain.withFilesystem { (filesystem: Filesystem) async throws in
        _ = try await filesystem.names("/d")
        let jobs = filesystem.group.store.readerJobCount
        let entries = try await self.list("/d", filesystem)
        #expect(filesystem.group.store.readerJobCount == jobs + 2)
        #expect(entries.filter(\.isDamaged).map(\.name.description) == ["f5"])
        #expect(entries.compactMap(\.info).count == 11)
      }
    }
  }

  @Test("A batch sees the changes and removals since the previous batch, although their records were cached")
  func changeBetweenBatches() async throws {
    try await InProcessDomain.withTwoFilesystems { _, filesystem, other in
      try await filesystem.makeDirectory("/d")
      try await self.fill("/d", count: 4, filesystem)
      var (describer, entries) = try await self.describer(of: "/d", filesystem)
      entries.sort { $0.name < $1.name }
      let before = try await describer.describe(entries)
      #expect(before.map { $0.info?.linkCount } == [1, 1, 1, 1])
      try await other.remove("/d/f1")
      var change = AttributeChange()
      change.mode = Mode(truncating: 0o600)
      let changed = try await other.setAttributes(path("/d/f2"), follow: true, change, other.asOwner)
      let after = try await describer.describe(Array(entries.dropFirst()))
      #expect(after.map(\.name.description) == ["f2", "f3"])
      #expect(after.map { $0.info?.version } == [changed.version, before.last?.info?.version])
    }
  }

  @Test("The records of a large directory enter no cache")
  func largeDirectory() async throws {
    try await InProcessDomain.with { domain in
      var large: InodeRecord?
      try await domain.withFilesystem { (filesystem: Filesystem) async throws in
        try await filesystem.makeDirectory("/d")
        try await self.fill("/d", count: 3, filesystem)
        let file = try await filesystem.put("/large", [UInt8](repeating: 1, count: (2 << 20) + 1), mode: 0o755)
        large = try await filesystem.group.record(file.fileID)
      }
      try await domain.withFilesystem { (filesystem: Filesystem) async throws in
        let made = try await self.describer(of: "/d", as: large, filesystem)
        var describer = made.0
        let (jobs, cached) = (filesystem.group.store.readerJobCount, filesystem.inodes.byteCount)
        for round in 1...2 {
          #expect(try await describer.describe(made.1).compactMap(\.info).count == 3)
          #expect(filesystem.group.store.readerJobCount == jobs + round)
        }
        #expect(filesystem.inodes.byteCount == cached)
      }
    }
  }

  @Test("A cold trash takes one reader job")
  func trash() async throws {
    try await InProcessDomain.with { domain in
      try await domain.withFilesystem { (filesystem: Filesystem) async throws in
        for name in ["/d", "/empty"] { try await filesystem.makeDirectory(name) }
        var change = AttributeChange()
        change.trash = try TrashRule(keptSeconds: 86_400)
        _ = try await filesystem.setAttributes(.root, follow: true, change, filesystem.asOwner)
        try await self.fill("/d", count: 12, filesystem)
        for number in 0..<12 {
          _ = try await filesystem.remove(
            path("/d/f\(number)"), expecting: .any, keeping: .withContents, filesystem.asOwner)
        }
      }
      try await domain.withFilesystem { (filesystem: Filesystem) async throws in
        _ = try await filesystem.names("/d")
        _ = try await self.list("/empty", inTrash: true, filesystem)
        let jobs = filesystem.group.store.readerJobCount
        let entries = try await self.list("/d", inTrash: true, filesystem)
        #expect(entries.count == 12 && entries.allSatisfy { $0.trash != nil && $0.info != nil })
        #expect(filesystem.group.store.readerJobCount == jobs + 1)
      }
    }
  }

  @Test("A site lists files of both clusters, with one request to its parent cluster")
  func site() async throws {
    func prepare(_ filesystem: Filesystem) async throws {
      try await filesystem.makeDirectory("/site/d")
      try await self.fill("/site/d", count: 20, filesystem)
    }
    try await DelegatedSite.with(before: prepare) { site in
      let (made, entries) = try await self.describer(of: "/site/d", site.siteFilesystem)
      var describer = made
      let new = try await site.siteFilesystem.put("/site/new", [1])
      let mixed =
        entries + (try await self.describer(of: "/site", site.siteFilesystem).1.filter { $0.fileID == new.fileID })
      site.rootGate.interrupt(after: 1) {}
      #expect(try await describer.describe(mixed).compactMap(\.info).count == 21)
      #expect(!site.rootGate.endInterruption())
      site.rootGate.cutOff()
      let unreachable = try await describer.describe(mixed)
      #expect(unreachable.count == 21 && !unreachable.contains(where: \.isDamaged))
      #expect(unreachable.compactMap(\.info?.fileID) == [new.fileID])
    }
  }
}
