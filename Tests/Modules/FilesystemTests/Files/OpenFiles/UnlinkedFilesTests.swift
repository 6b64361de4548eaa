// SPDX-License-Identifier: Apache-2.0

import Actors
import Inodes
import SectorStore
import Sectors
import Synchronization
import TestClusters
import TestDomains
import Testing
import Trust

@testable import Filesystem

@Suite("Open files without a name")
struct UnlinkedFilesTests {
  typealias Process = OpenFilesTests.Process

  private static func inodeCount(_ filesystem: Filesystem) async throws -> UInt64 {
    try await filesystem.statFilesystem(.root, for: InProcessDomain.owner).usedInodes
  }

  @Test("A removed file can be used through any process until the last opening is closed")
  func unlinked() async throws {
    try await InProcessDomain.withTwoFilesystems { _, one, other in
      let (first, second) = (Process(one), Process(other))
      try await one.put("/file", Array("one".utf8))
      let count = try await Self.inodeCount(one)
      let (file, elsewhere) = (try await first.open("/file"), try await second.open("/file"))
      try await other.remove("/file")
      await #expect(throws: FilesystemError.notFound) { try await one.get("/file") }
      // Another file has the name now.
      try await one.put("/file", Array("another".utf8))
      try await first.write("two, longer", to: file)
      #expect(try await second.read(elsewhere) == "two, longer")
      _ = try await second.files.truncate(elsewhere, to: 3, other.asOwner)
      try await first.write("!", to: file, at: nil)
      let info = try await first.files.stat(file, for: InProcessDomain.owner)
      #expect(info.size == 4 && info.linkCount == 0)
      var change = AttributeChange()
      change.mode = Mode(truncating: 0o400)
      #expect(try await first.files.setAttributes(file, change, one.asOwner).rules.mode.rawValue == 0o400)
      try await first.write("T", to: file)
      try await first.lock(file, .exclusive)
      try await first.files.close([file], for: InProcessDomain.owner)
      // Cleanup of abandoned files does not remove it.
      #expect(try await one.removeAbandonedUploads(olderThan: 0) == 0)
      #expect(try await second.read(elsewhere) == "Two!")
      #expect(try await Self.inodeCount(one) == count + 1)
      try await second.files.close([elsewhere], for: InProcessDomain.owner)
      #expect(try await Self.inodeCount(one) == count)
      #expect(try await one.get("/file") == Array("another".utf8))
      for process in [first, second] { await process.end() }
    }
  }

  @Test("A file replaced by a rename or an upload can be used in the same way")
  func replaced() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      let process = Process(filesystem)
      for name in ["/renamed", "/uploaded", "/new"] { try await filesystem.put(name, Array("old".utf8)) }
      let files = [try await process.open("/renamed"), try await process.open("/uploaded")]
      let count = try await Self.inodeCount(filesystem)
      try await filesystem.move("/new", to: "/renamed")
      try await filesystem.put("/uploaded", Array("new".utf8))
      for file in files {
        try await process.write("OLD", to: file)
        #expect(try await process.read(file) == "OLD")
      }
      #expect(try await filesystem.get("/renamed") == Array("old".utf8))
      #expect(try await filesystem.get("/uploaded") == Array("new".utf8))
      #expect(try await Self.inodeCount(filesystem) == count + 1)
      try await process.files.close(files, for: InProcessDomain.owner)
      #expect(try await Self.inodeCount(filesystem) == count - 1)
      await process.end()
    }
  }

  @Test("The file is removed when the process that had it open is gone")
  func lost() async throws {
    try await InProcessDomain.with { domain in
      let clock = Process.Clock()
      try await domain.withGroup(uptime: { clock.now }) { group in
        let filesystem = try await domain.filesystem(group)
        let process = Process(filesystem, clock: clock)
        try await filesystem.put("/file", [1])
        let count = try await Self.inodeCount(filesystem)
        let file = try await process.open("/file")
        try await filesystem.remove("/file")
        for _ in 0..<3 {
          process.wait(LockLimits.lease * 0.8)
          _ = try process.files.renewLeases([file], for: InProcessDomain.owner)
          await process.files.runDueMaintenance()
          #expect(try await filesystem.removeAbandonedUploads(olderThan: 0) == 0)
        }
        try await process.write("x", to: file)
        // No process reports the file as open any more.
        process.wait(LockLimits.lease * 1.01)
        #expect(try await filesystem.removeAbandonedUploads(olderThan: 0) == 1)
        #expect(try await Self.inodeCount(filesystem) == count - 1)
        await process.end()
      }
    }
  }

  @Test("The file stays under a new leader that has not been told of it yet")
  func newLeader() async throws {
    try await InProcessDomain.with { domain in
      let clock = Process.Clock()
      let (file, process): (FileID, Process) = try await domain.withGroup(uptime: { clock.now }) { group in
        let filesystem = try await domain.filesystem(group)
        let process = Process(filesystem, clock: clock)
        let file = try await filesystem.put("/file", [1]).fileID
        _ = try await process.open("/file")
        return (file, process)
      }
      try await domain.withGroup(uptime: { clock.now }) { group in
        let filesystem = try await domain.filesystem(group)
        try await filesystem.remove("/file")
        try await filesystem.makeDirectory("/directory")
        // Only files can be open, so the directory goes at once.
        try await filesystem.remove("/directory")
        #expect(try await filesystem.removeAbandonedUploads(olderThan: 0) == 0)
        #expect(try await filesystem.newestRecord(file) != nil)
        clock.offset.withLock { $0 += LockLimits.lease * 1.01 }
        #expect(try await filesystem.removeAbandonedUploads(olderThan: 0) == 1)
        #expect(try await filesystem.newestRecord(file) == nil)
      }
      await process.runtime.shutdown()
    }
  }

  @Test("The file also stays if another cluster stores its directory's names")
  func site() async throws {
    try await DelegatedSite.with { site in
      let process = Process(site.siteFilesystem, path: "/site/nas1")
      let file = try await site.siteFilesystem.put("/site/file", [1]).fileID
      let address = try await process.open("/site/file")
      try await site.siteFilesystem.remove("/site/file")
      await #expect(throws: FilesystemError.notFound) { try await site.siteFilesystem.get("/site/file") }
      try await process.write("two", to: address)
      #expect(try await process.read(address) == "two")
      #expect(try await site.siteFilesystem.settleMarks(olderThan: 0) == 0)
      #expect(try await process.read(address) == "two")
      try await process.files.close([address], for: InProcessDomain.owner)
      #expect(try await site.siteFilesystem.newestRecord(file) == nil)
      await process.end()
    }
  }

  @Test("An abandoned upload in a delegated directory is not removed while it may be open")
  func unfinished() async throws {
    try await DelegatedSite.with { site in
      let filesystem = site.siteFilesystem
      var upload = try await filesystem.beginUpload(
        path("/site/file"), mode: Mode(truncating: 0o644), mustBeNew: true, filesystem.asOwner)
      try await upload.append([UInt8](repeating: 1, count: 2 * Upload.bufferByteCount + 1))
      let inode = try #require(try site.site.store.inodes(flag: .pendingMark).first)
      let file = FileID(generation: DelegatedSite.generation, inode: InodeNumber(inode))
      let open = OpenInode(file, opening: .random())
      try await filesystem.keepOpen([open], in: file.generation)
      func directoryVersion() async throws -> UInt64? {
        try await filesystem.newestRecord(filesystem.home.fileID)?.version.rawValue
      }
      let before = try #require(try await directoryVersion())
      await upload.abandon()
      // The directory is not changed again for each cleanup.
      #expect(try await directoryVersion() == before + 1)
      #expect(try await filesystem.newestRecord(file) != nil)
      await filesystem.releaseHandle(of: open)
      #expect(try await filesystem.settleMarks(olderThan: 0) == 1)
      #expect(try await filesystem.newestRecord(file) == nil)
    }
  }

  @Test("The creator of a file can write to it despite its mode", arguments: [0o444, 0] as [UInt32])
  func made(mode: UInt32) async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      let process = Process(filesystem)
      let made = try await process.make("/file", mode: mode)
      #expect(made.wasMade && made.info.rules.mode.rawValue == UInt16(mode))
      try await process.write("text", to: made.address)
      #expect(try await process.read(made.address) == "text")
      // Opening the file later does not create it, so its mode applies.
      await #expect(throws: FilesystemError.permissionDenied) { try await process.make("/file") }
      await #expect(throws: FilesystemError.alreadyExists) { try await process.make("/file", isExclusive: true) }
      try await filesystem.put("/other", [1])
      #expect(try await !process.make("/other").wasMade)
      await process.end()
    }
  }

  @Test("One of several exclusive creations succeeds, and a repeated one does not create a second file")
  func exclusive() async throws {
    try await InProcessDomain.withTwoFilesystems { _, one, other in
      let processes = [Process(one), Process(other)]
      for number in 0..<10 {
        let madeCount = await withTaskGroup(of: Bool.self) { group in
          for process in processes + processes {
            group.addTask { (try? await process.make("/file\(number)", isExclusive: true))?.wasMade ?? false }
          }
          return await group.reduce(0) { $0 + ($1 ? 1 : 0) }
        }
        #expect(madeCount == 1)
      }
      let session = try await one.openSession(owner: path("/owner"))
      let operation = OperationID(session: session, sequence: 1)
      let first = try await processes[0].make("/repeated", mode: 0o444, isExclusive: true, operation: operation)
      let again = try await processes[1].make("/repeated", mode: 0o444, isExclusive: true, operation: operation)
      #expect(first.wasMade && again.wasMade && first.info.fileID == again.info.fileID)
      try await processes[1].write("text", to: again.address)
      await #expect(throws: FilesystemError.alreadyExists) {
        try await processes[1].make(
          "/repeated", isExclusive: true, operation: OperationID(session: session, sequence: 2))
      }
      // A dangling link counts as an existing file.
      _ = try await one.makeSymbolicLink(path("/link"), target: Array("nowhere".utf8), one.asOwner)
      await #expect(throws: FilesystemError.alreadyExists) {
        try await processes[0].make("/link", isExclusive: true)
      }
      #expect(try await processes[0].make("/link").wasMade)
      #expect(try await one.get("/nowhere") == [])
      for process in processes { await process.end() }
    }
  }

  @Test("The file gets a new key when a permission with the key is revoked")
  func keys() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      let process = Process(filesystem)
      try await filesystem.makeDirectory("/directory")
      let epoch = try await filesystem.put("/directory/file", [1]).keyEpoch
      let file = try await process.open("/directory/file")
      _ = try await filesystem.rekey(path("/directory"), filesystem.asOwner)
      try await process.write("new", to: file)
      #expect(try await process.files.stat(file, for: InProcessDomain.owner).keyEpoch > epoch)
      #expect(try await process.read(file) == "new")
      #expect(try await filesystem.get("/directory/file") == Array("new".utf8))
      await process.end()
    }
  }
}
