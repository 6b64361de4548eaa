// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import Inodes
import Sectors
import TestClusters
import TestDomains
import Testing
import Trust

@testable import Filesystem

@Suite("Held files")
struct HeldFileTests {
  /// The cleanup of a node, with a clock that only the test advances.
  private struct Cleanup {
    private var cleanup: HeldFileCleanup
    private var now = ContinuousClock.now

    init(_ filesystem: Filesystem) { self.cleanup = HeldFileCleanup(filesystem) }

    mutating func run(after pause: Duration = .zero) async throws {
      self.now += pause
      try await self.cleanup.removeUnlockedFiles(at: self.now)
    }

    /// Runs one round now, and one after the time for locking a new file.
    mutating func runTwice() async throws {
      try await self.run()
      try await self.run(after: HeldFileCleanup.gracePeriod)
    }
  }

  @discardableResult
  private func create(_ text: String, _ filesystem: Filesystem, size: Int = 20) async throws -> FileID {
    var request = filesystem.asOwner
    request.createsHeldFile = true
    return try await filesystem.put(text, Array(repeating: 1, count: size), as: request, mustBeNew: true).fileID
  }

  private func lock(_ file: FileID, _ kind: LockKind?, by holder: LockHolder, _ filesystem: Filesystem) async throws {
    let request = LockRequest(holder: holder, kind: kind, range: 0..<UInt64.max, owner: path("/owner"))
    _ = try await filesystem.changeLock(request, on: file)
  }

  private func makeDirectoryWithTrash(_ text: String, _ filesystem: Filesystem) async throws {
    try await filesystem.makeDirectory(text)
    var change = AttributeChange()
    change.trash = try TrashRule(keptSeconds: 3_600)
    _ = try await filesystem.setAttributes(path(text), follow: false, change, filesystem.asOwner)
  }

  private func trashCount(_ text: String, _ filesystem: Filesystem) async throws -> Int {
    try await filesystem.list(
      path(text), after: [], count: 100, withInfo: false, inTrash: true, for: InProcessDomain.owner
    ).entries.count
  }

  @Test("Only CREATE makes a held file, of at most 64 KiB, and it follows no symbolic link")
  func creation() async throws {
    try await RequestSender.with { _, sender, _ in
      let header = "is_held: true write_mode: WRITE_MODE_CREATE"
      #expect(try await sender.send("write { header { path: '/held' \(header) } data: 'a' }").isHeld)
      #expect(try await sender.send("stat { path: '/held' }").isHeld)
      #expect(try await !sender.send("write { header { path: '/plain' } data: 'a' }").isHeld)
      for mode in ["REPLACE", "APPEND"] {
        await #expect(throws: FilesystemError.invalid(field: "is_held")) {
          try await sender.send(
            "write { header { path: '/plain' is_held: true write_mode: WRITE_MODE_\(mode) } data: 'a' }")
        }
      }
      try await sender.send("make_symbolic_link { path: '/link' target: 'nothing' }")
      await #expect(throws: FilesystemError.alreadyExists) {
        try await sender.send("write { header { path: '/link' \(header) } data: 'a' }")
      }
      try await self.create("/full", sender.filesystem, size: 65_536)
      await #expect(throws: FilesystemError.tooLarge("data", limit: 65_536, found: 65_537)) {
        try await self.create("/large", sender.filesystem, size: 65_537)
      }
    }
  }

  @Test("A held file cannot be renamed, exchanged, replaced or linked")
  func refusals() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      try await self.makeDirectoryWithTrash("/d", filesystem)
      let file = try await self.create("/d/held", filesystem)
      try await filesystem.put("/d/plain", [2])
      let (held, plain) = (path("/d/held"), path("/d/plain"))
      for policy in [TrashPolicy.nothing, .filesAndEmptyDirectories] {
        var request = filesystem.asOwner
        request.replacementTrashPolicy = policy
        for (from, to, exchanges) in [
          (held, path("/d/new"), false), (held, plain, false), (plain, held, false), (held, plain, true),
          (plain, held, true),
        ] {
          await #expect(throws: FilesystemError.isHeld) {
            try await filesystem.rename(from, to: to, noReplace: false, exchanges: exchanges, request)
          }
        }
        await #expect(throws: FilesystemError.isHeld) { try await filesystem.put("/d/held", [3], as: request) }
        await #expect(throws: FilesystemError.isHeld) {
          try await filesystem.makeLink(held, as: path("/d/new"), request)
        }
      }
      #expect(try await filesystem.names("/d").sorted() == ["held", "plain"])
      #expect(try await filesystem.stat(held, follow: false, for: InProcessDomain.owner).fileID == file)
      #expect(try await self.trashCount("/d", filesystem) == 0)
    }
  }

  @Test("The trash keeps no held file, and a held file does not take over a removed file as its version")
  func trash() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      try await self.makeDirectoryWithTrash("/d", filesystem)
      var request = filesystem.asOwner
      (request.replacementTrashPolicy, request.origin) = (.filesAndEmptyDirectories, RequestOrigin(process: 7))
      let file = path("/d/file")
      try await filesystem.put("/d/file", Array(repeating: 2, count: 20))
      #expect(try await filesystem.remove(file, expecting: .file, keeping: .filesAndEmptyDirectories, request) != nil)
      request.createsHeldFile = true
      try await filesystem.put("/d/file", Array(repeating: 1, count: 20), as: request, mustBeNew: true)
      (request.createsHeldFile, request.deletesVersions) = (false, true)
      #expect(try await filesystem.truncate(file, to: 0, request).isHeld)
      #expect(try await filesystem.remove(file, expecting: .file, keeping: .filesAndEmptyDirectories, request) == nil)
      #expect(try await self.trashCount("/d", filesystem) == 1)
    }
  }

  @Test("The leader removes a held file when its exclusive lock has ended, and a new one after ten seconds")
  func cleanup() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      try await self.makeDirectoryWithTrash("/d", filesystem)
      var cleanup = Cleanup(filesystem)
      let (live, released) = (
        try await self.create("/d/live", filesystem), try await self.create("/d/released", filesystem)
      )
      let holder = LockHolder.random()
      try await self.lock(live, .exclusive, by: .random(), filesystem)
      try await self.lock(released, .exclusive, by: holder, filesystem)
      try await self.lock(self.create("/d/awaited", filesystem), .shared, by: .random(), filesystem)
      // A reader can get this lock.
      let flock = LockRequest(holder: .random(), kind: .exclusive, range: 1 << 63..<1 << 63 + 1, owner: path("/owner"))
      _ = try await filesystem.changeLock(flock, on: self.create("/d/flocked", filesystem))
      for number in 0..<69 { try await self.create("/d/\(number)", filesystem) }
      try await filesystem.put("/d/plain", [1])
      try await cleanup.run()
      #expect(try await filesystem.names("/d").count == 74)
      try await self.lock(released, nil, by: holder, filesystem)
      try await cleanup.run(after: .seconds(9))
      #expect(try await filesystem.names("/d").count == 73)
      await #expect(throws: FilesystemError.notFound) { try await filesystem.get("/d/released") }
      try await cleanup.run(after: .seconds(1))
      #expect(try await filesystem.names("/d").sorted() == ["live", "plain"])
      #expect(try await self.trashCount("/d", filesystem) == 0)
      #expect(try await filesystem.member?.locks.heldFiles().map(\.file) == [live])
    }
  }

  @Test("A held file does not stay in a removed directory")
  func removedDirectory() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      try await self.makeDirectoryWithTrash("/d", filesystem)
      try await filesystem.makeDirectory("/d/sub")
      let file = try await self.create("/d/sub/held", filesystem)
      let item = try await filesystem.remove(
        path("/d/sub"), expecting: .any, keeping: .withContents, filesystem.asOwner)
      #expect(item != nil)
      var cleanup = Cleanup(filesystem)
      try await cleanup.runTwice()
      #expect(try await filesystem.newestRecord(file) == nil)
      #expect(try await self.trashCount("/d", filesystem) == 1)
    }
  }

  @Test("A site refuses held files in its top directory, and removes those below it without its parent")
  func site() async throws {
    try await DelegatedSite.with { site in
      let filesystem = site.siteFilesystem
      await #expect(throws: FilesystemError.heldFileNotRemovable) { try await self.create("/site/held", filesystem) }
      try await filesystem.makeDirectory("/site/d")
      try await self.create("/site/d/held", filesystem)
      #expect(try await filesystem.names("/site").sorted() == ["d", "nas1"])
      site.rootGate.cutOff()
      var cleanup = Cleanup(filesystem)
      try await cleanup.runTwice()
      site.rootGate.open()
      #expect(try await filesystem.names("/site/d").isEmpty)
    }
  }

  @Test("After a drain, the parent cluster removes the copies of held files")
  func drain() async throws {
    try await DelegatedSite.with { site in
      try await site.siteFilesystem.makeDirectory("/site/d")
      try await self.create("/site/d/held", site.siteFilesystem)
      try await site.drain()
      #expect(try await site.rootFilesystem.names("/site/d") == ["held"])
      var cleanup = Cleanup(site.rootFilesystem)
      try await cleanup.runTwice()
      #expect(try await site.rootFilesystem.names("/site/d").isEmpty)
    }
  }
}
