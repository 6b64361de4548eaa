// SPDX-License-Identifier: Apache-2.0

import Inodes
import SectorStore
import Sectors
import Synchronization
import TestClusters
import TestDomains
import TestSupport
import Testing
import Trust

@testable import Filesystem

@Suite("Limits on space in the tree")
struct SpaceLimitTests {
  private static let sector = 4_096
  private static let ann = OperationContext(caller: .principal(path("/ann")))

  private static func bytes(_ sectorCount: Int) -> [UInt8] { [UInt8](repeating: 5, count: sectorCount * self.sector) }

  /// Runs `body` in a domain that allows limits.
  private static func withDomain(_ body: (SectorCluster, Filesystem) async throws -> Void) async throws {
    try await InProcessDomain.with { domain in
      try await domain.withGroup { group in
        try await body(group, domain.filesystem(group))
      }
    }
  }

  /// Expects that a limit refuses an operation.
  private func expectRefusal(
    by limit: String, _ operation: () async throws -> Void, _ location: SourceLocation = #_sourceLocation
  ) async throws {
    do {
      try await operation()
      Issue.record("the limit was ignored", sourceLocation: location)
    } catch FilesystemError.sector(.quotaExceeded(let quota)) {
      #expect(quota.path == limit, sourceLocation: location)
    }
  }

  @Test("A limit needs a directory of this cluster")
  func conditions() async throws {
    try await InProcessDomain.with { domain in
      try await domain.withGroup { group in
        // Removing a limit that does not exist succeeds.
        try await group.quotas.setQuota(ofOwner: path("/ann"), limit: nil)
        let missing = FileID(generation: .root, inode: 999)
        await #expect(throws: SectorError.notFound(missing)) {
          try await group.quotas.setQuota(below: missing, path: path("/missing"), limit: 1)
        }
        let file = try await domain.filesystem(group).put("/file", [1])
        await #expect(throws: SectorError.invalid(field: "directory")) {
          try await group.quotas.setQuota(below: file.fileID, path: path("/file"), limit: 1)
        }
      }
    }
  }

  @Test("Files below a limited directory cannot grow beyond it, and can be replaced, removed and linked elsewhere")
  func directory() async throws {
    try await Self.withDomain { group, filesystem in
      let home = try await filesystem.makeDirectory("/home")
      try await filesystem.makeDirectory("/home/below")
      try await filesystem.put("/home/below/old", Self.bytes(3))
      // The directory below counts, too.
      try await group.limit(home, "/home", to: 10 * Self.sector)
      try await self.expectRefusal(by: "/home") { try await filesystem.put("/home/new", Self.bytes(7)) }
      #expect(try await filesystem.names("/home") == ["below"])
      try await filesystem.put("/home/new", Self.bytes(6))
      try await self.expectRefusal(by: "/home") { try await filesystem.put("/home/more", []) }
      try await filesystem.put("/other", Self.bytes(50))
      // Also a change in place, a link and a move count.
      try await self.expectRefusal(by: "/home") {
        _ = try await filesystem.write(Self.bytes(1)[...], to: path("/home/new"), at: nil, filesystem.asOwner)
      }
      try await self.expectRefusal(by: "/home") { try await filesystem.move("/other", to: "/home/other") }
      // At the limit, files can be saved again with the same size.
      try await filesystem.put("/home/new", Self.bytes(6))
      try await filesystem.remove("/home/below/old")
      try await filesystem.put("/home/more", Self.bytes(3))

      let info = try await filesystem.statFilesystem(path("/home/more"), for: InProcessDomain.owner)
      let limit = try #require(info.limits?.first)
      #expect(info.limits?.count == 1 && limit.used == limit.limit && limit.isCounted)
      #expect(try await filesystem.statFilesystem(path("/other"), for: InProcessDomain.owner).limits == [])
    }
  }

  @Test("The limit of a directory in the trash remains, and can be removed by its path")
  func directoryInTrash() async throws {
    try await Self.withDomain { group, filesystem in
      var change = AttributeChange()
      change.trash = try TrashRule(keptSeconds: 86_400)
      _ = try await filesystem.setAttributes(path("/"), follow: true, change, filesystem.asOwner)
      for _ in 0..<2 {
        try await group.limit(try await filesystem.makeDirectory("/home"), "/home", to: 10 * Self.sector)
        _ = try await filesystem.remove(path("/home"), expecting: .any, keeping: .withContents, filesystem.asOwner)
      }
      try await group.limit(try await filesystem.makeDirectory("/other"), "/other", to: 10 * Self.sector)
      try await group.quotas.setQuota(ofOwner: path("/home"), limit: 1 << 20)
      #expect(try await group.quotas.all().count == 4)
      try await group.quotas.removeDirectoryQuotas(listedAs: path("/home"))
      let remaining = try await group.quotas.all().map { String(decoding: $0.path, as: UTF8.self) }
      #expect(remaining == ["/other", "/home"])
    }
  }

  @Test("A directory moves into a limit only if all of its files fit")
  func moving() async throws {
    try await Self.withDomain { group, filesystem in
      let home = try await filesystem.makeDirectory("/home")
      try await group.limit(home, "/home", to: 10 * Self.sector)
      try await filesystem.makeDirectory("/photos")
      try await filesystem.makeDirectory("/photos/2026")
      try await filesystem.put("/photos/2026/one", Self.bytes(5))
      try await filesystem.put("/photos/two", Self.bytes(4))
      try await self.expectRefusal(by: "/home") { try await filesystem.move("/photos", to: "/home/photos") }
      try await filesystem.put("/photos/two", Self.bytes(3))
      try await filesystem.move("/photos", to: "/home/photos")
      try await self.expectRefusal(by: "/home") { try await filesystem.put("/home/more", []) }
      try await filesystem.move("/home/photos", to: "/photos")
      #expect(try await group.quotas.all().map(\.used) == [0])
    }
  }

  @Test("A limit for an owner counts files in all directories")
  func owner() async throws {
    try await Self.withDomain { group, filesystem in
      try await group.quotas.setQuota(ofOwner: path("/ann"), limit: UInt64(4 * Self.sector))
      try await group.countAll()
      for directory in ["/a", "/b"] { try await filesystem.makeDirectory(directory, mode: 0o777) }
      try await filesystem.put("/a/file", Self.bytes(3), as: Self.ann)
      try await self.expectRefusal(by: "/ann") { try await filesystem.put("/b/file", Self.bytes(2), as: Self.ann) }
      try await filesystem.put("/b/file", Self.bytes(2))
      try await filesystem.put("/b/small", Self.bytes(1), as: Self.ann)
      // Only users who may write a file learn the limit of its owner.
      let bob = CallerIdentity.principal(path("/bob"))
      #expect(try await filesystem.statFilesystem(path("/b/small"), for: bob).limits == [])
      var change = AttributeChange()
      change.mode = Mode(truncating: 0o666)
      _ = try await filesystem.setAttributes(path("/b/small"), follow: true, change, Self.ann)
      #expect(try await filesystem.statFilesystem(path("/b/small"), for: bob).limits?.count == 1)
    }
  }

  @Test("At a limit, files can be replaced although there is no space for their former versions")
  func versions() async throws {
    try await Self.withDomain { group, filesystem in
      let home = try await filesystem.makeDirectory("/home")
      var change = AttributeChange()
      change.trash = try TrashRule(keptSeconds: 86_400)
      _ = try await filesystem.setAttributes(path("/home"), follow: true, change, filesystem.asOwner)
      try await group.limit(home, "/home", to: 10 * Self.sector)
      var request = filesystem.asOwner
      request.replacementTrashPolicy = .filesAndEmptyDirectories
      try await filesystem.put("/home/file", Self.bytes(5))
      try await filesystem.put("/home/file", Self.bytes(6), as: request)
      // The trash would get a copy of a file with two names.
      _ = try await filesystem.makeLink(path("/home/file"), as: path("/home/link"), filesystem.asOwner)
      try await filesystem.put("/home/file", Self.bytes(3), as: request)
      try await filesystem.put("/new", Self.bytes(4))
      _ = try await filesystem.rename(path("/new"), to: path("/home/file"), noReplace: false, request)
      #expect(try await filesystem.get("/home/file").count == 4 * Self.sector)
      #expect(try await filesystem.get("/home/link").count == 6 * Self.sector)
      #expect(try await group.quotas.all().map(\.used) == [UInt64(10 * Self.sector)])
      // A file that does not fit in any case changes nothing.
      try await self.expectRefusal(by: "/home") {
        try await filesystem.put("/home/file", Self.bytes(5), as: request)
      }
      #expect(try await filesystem.get("/home/file").count == 4 * Self.sector)
    }
  }

  @Test("At a limit, the oldest files in the trash are deleted, so that others can be saved")
  func trash() async throws {
    try await Self.withDomain { group, filesystem in
      let home = try await filesystem.makeDirectory("/home")
      var change = AttributeChange()
      change.trash = try TrashRule(keptSeconds: 86_400)
      _ = try await filesystem.setAttributes(path("/home"), follow: true, change, filesystem.asOwner)
      await filesystem.registerTrashIgnoringErrors()
      try await group.limit(home, "/home", to: 10 * Self.sector)
      for name in ["first", "second", "third"] {
        try await filesystem.put("/home/\(name)", Self.bytes(3))
        _ = try await filesystem.remove(
          path("/home/\(name)"), expecting: .any, keeping: .withContents, filesystem.asOwner)
        // The times in the trash have milliseconds.
        try await Task.sleep(for: .milliseconds(2))
      }
      try await filesystem.put("/home/new", Self.bytes(4))
      let entries = try await filesystem.list(
        path("/home"), after: [], count: 10, withInfo: false, inTrash: true, for: InProcessDomain.owner
      ).entries
      #expect(Set(entries.compactMap { $0.trash?.nameInDirectory.original.description }) == ["second", "third"])
      // A file that never fits deletes nothing.
      try await self.expectRefusal(by: "/home") { try await filesystem.put("/home/huge", Self.bytes(11)) }
      #expect(try await filesystem.get("/home/new").count == 4 * Self.sector)
    }
  }

  @Test("Under a new leader, a write waits until deleting from the trash frees space")
  func trashAfterElection() async throws {
    try await InProcessDomain.with { domain in
      try await domain.withGroup { group in
        let filesystem = try await domain.filesystem(group)
        let home = try await filesystem.makeDirectory("/home")
        var change = AttributeChange()
        change.trash = try TrashRule(keptSeconds: 86_400)
        _ = try await filesystem.setAttributes(path("/home"), follow: true, change, filesystem.asOwner)
        await filesystem.registerTrashIgnoringErrors()
        try await group.limit(home, "/home", to: 10 * Self.sector)
        try await filesystem.put("/home/removed", Self.bytes(8))
        _ = try await filesystem.remove(
          path("/home/removed"), expecting: .any, keeping: .withContents, filesystem.asOwner)
        try await group.keepOpen([OpenInode(home.fileID, opening: .random())], closed: [])
      }
      let offset = Mutex(Duration.zero)
      try await domain.withGroup(uptime: { .now + offset.withLock { $0 } }) { group in
        let filesystem = try await domain.filesystem(group)
        async let stored = filesystem.put("/home/new", Self.bytes(4))
        try await eventually("the write is refused once") { filesystem.trashKeeper.searchCount > 0 }
        offset.withLock { $0 = LockLimits.lease }
        _ = try await stored
        #expect(try await group.quotas.all().map(\.used) == [UInt64(4 * Self.sector)])
      }
    }
  }

  @Test("A change that does not fit without the trash either deletes nothing from it")
  func trashThatIsTooSmall() async throws {
    try await Self.withDomain { group, filesystem in
      let home = try await filesystem.makeDirectory("/home")
      var change = AttributeChange()
      change.trash = try TrashRule(keptSeconds: 86_400)
      _ = try await filesystem.setAttributes(path("/home"), follow: true, change, filesystem.asOwner)
      try await group.limit(home, "/home", to: 12 * Self.sector)
      func trash() async throws -> Set<String> {
        let entries = try await filesystem.list(
          path("/home"), after: [], count: 10, withInfo: false, inTrash: true, for: InProcessDomain.owner
        ).entries
        return Set(entries.compactMap { $0.trash?.nameInDirectory.original.description })
      }
      // In the trash: a file with 1 sector, and a directory with 2, with that of its file.
      try await filesystem.put("/home/removed", Self.bytes(1))
      try await filesystem.makeDirectory("/home/directory")
      try await filesystem.put("/home/directory/file", Self.bytes(1))
      for name in ["removed", "directory"] {
        _ = try await filesystem.remove(
          path("/home/\(name)"), expecting: .any, keeping: .withContents, filesystem.asOwner)
      }
      try await filesystem.put("/home/file", Self.bytes(7))
      try await self.expectRefusal(by: "/home") { try await filesystem.put("/home/new", Self.bytes(6)) }
      #expect(try await trash() == ["removed", "directory"])
      // There is no space for the former version, even without the trash. So the file is replaced without it.
      var request = filesystem.asOwner
      request.replacementTrashPolicy = .filesAndEmptyDirectories
      try await filesystem.put("/home/file", Self.bytes(8), as: request)
      #expect(try await trash() == ["removed", "directory"])
      // A smaller change fits without the trash, also right after a refusal.
      try await self.expectRefusal(by: "/home") { try await filesystem.put("/home/new", Self.bytes(5)) }
      try await filesystem.put("/home/new", Self.bytes(4))
      #expect(try await trash() == [])
      #expect(try await group.quotas.all().map(\.used) == [UInt64(12 * Self.sector)])
    }
  }

  /// A second use of a file in the trash.
  enum OtherUse: CaseIterable {
    case open, nameWithinLimit, nameOutsideOfLimit, nameInTrash
  }

  @Test("A file in the trash makes room only if deleting it frees its space", arguments: OtherUse.allCases)
  func trashInUse(_ use: OtherUse) async throws {
    try await Self.withDomain { group, filesystem in
      let home = try await filesystem.makeDirectory("/home")
      var change = AttributeChange()
      change.trash = try TrashRule(keptSeconds: 86_400)
      _ = try await filesystem.setAttributes(path("/home"), follow: true, change, filesystem.asOwner)
      await filesystem.registerTrashIgnoringErrors()
      try await group.limit(home, "/home", to: 10 * Self.sector)
      try await filesystem.put("/home/small", Self.bytes(1))
      let large = try await filesystem.put("/home/large", Self.bytes(8))
      if use != .open {
        let link = path(use == .nameOutsideOfLimit ? "/link" : "/home/link")
        _ = try await filesystem.makeLink(path("/home/large"), as: link, filesystem.asOwner)
      }
      for name in ["small", "large"] + (use == .nameInTrash ? ["link"] : []) {
        _ = try await filesystem.remove(
          path("/home/\(name)"), expecting: .any, keeping: .withContents, filesystem.asOwner)
      }
      if use == .open { try await group.keepOpen([OpenInode(large.fileID, opening: .random())], closed: []) }
      guard use == .open || use == .nameWithinLimit else {
        try await filesystem.put("/home/new", Self.bytes(4))
        #expect(try await filesystem.get("/home/new") == Self.bytes(4))
        return
      }
      try await self.expectRefusal(by: "/home") { try await filesystem.put("/home/new", Self.bytes(4)) }
      let entries = try await filesystem.list(
        path("/home"), after: [], count: 10, withInfo: false, inTrash: true, for: InProcessDomain.owner
      ).entries
      #expect(Set(entries.compactMap { $0.trash?.nameInDirectory.original.description }) == ["small", "large"])
    }
  }

  @Test("The trash also makes room for a long upload, which is stored in several pieces")
  func longUpload() async throws {
    try await Self.withDomain { group, filesystem in
      let home = try await filesystem.makeDirectory("/home")
      var change = AttributeChange()
      change.trash = try TrashRule(keptSeconds: 86_400)
      _ = try await filesystem.setAttributes(path("/home"), follow: true, change, filesystem.asOwner)
      try await group.limit(home, "/home", to: 2_200 * Self.sector)
      for name in ["first", "second"] {
        try await filesystem.put("/home/\(name)", Self.bytes(1_000))
        _ = try await filesystem.remove(
          path("/home/\(name)"), expecting: .any, keeping: .withContents, filesystem.asOwner)
      }
      try await filesystem.put("/home/long", Self.bytes(1_500))
      #expect(try await filesystem.get("/home/long").count == 1_500 * Self.sector)
    }
  }

  @Test("At an owner's limit, only the owner's files in the trash are searched for and deleted")
  func trashOfOwner() async throws {
    try await Self.withDomain { group, filesystem in
      try await filesystem.makeDirectory("/shared", mode: 0o777)
      var change = AttributeChange()
      change.trash = try TrashRule(keptSeconds: 86_400)
      _ = try await filesystem.setAttributes(path("/shared"), follow: true, change, filesystem.asOwner)
      try await group.quotas.setQuota(ofOwner: path("/ann"), limit: UInt64(4 * Self.sector))
      try await group.countAll()
      for (name, request) in [("older", filesystem.asOwner), ("own", Self.ann)] {
        try await filesystem.put("/shared/\(name)", Self.bytes(3), as: request)
        _ = try await filesystem.remove(path("/shared/\(name)"), expecting: .any, keeping: .withContents, request)
      }
      // Otherwise, many older files of other owners would hide those of the owner.
      var shortage = Shortage()
      shortage.set(.quota(.owner(path("/ann").bytes)), missing: 1)
      let maker = RoomMaker(keeper: filesystem.trashKeeper, generation: .root, timeout: .seconds(600))
      var search = EvictionSearch(maker, for: shortage, writer: path("/bob"))
      var found = try await search.run()[.allItems] ?? EvictionCandidates()
      let name = found.takeOldest().flatMap { TrashName($0.name) }
      #expect(name?.original.description == "own" && found.count == 0)
      try await filesystem.put("/shared/new", Self.bytes(4), as: Self.ann)
      let entries = try await filesystem.list(
        path("/shared"), after: [], count: 10, withInfo: false, inTrash: true, for: InProcessDomain.owner
      ).entries
      #expect(entries.compactMap { $0.trash?.nameInDirectory.original.description } == ["older"])
    }
  }
}

extension SectorCluster {
  /// Limits a directory, and waits until the limit applies.
  fileprivate func limit(_ directory: FileInfo, _ text: String, to byteCount: Int) async throws {
    try await self.quotas.setQuota(below: directory.fileID, path: TestDomains.path(text), limit: UInt64(byteCount))
    try await self.countAll()
  }

  func countAll() async throws {
    while self.store.hasUncountedQuotas { try await self.quotas.countNextInodesForQuotas() }
  }
}

extension Filesystem {
  /// A node does this when it sets the time for which removed files are kept.
  fileprivate func registerTrashIgnoringErrors() async { try? await self.trashLedger.register() }
}
