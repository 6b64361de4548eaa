// SPDX-License-Identifier: Apache-2.0

import Foundation
import GRPCCore
import GRPCProtobuf
import Inodes
import SectorStore
import Sectors
import TestClusters
import TestDomains
import TestSupport
import Testing
import Trust

@testable import Filesystem

@Suite("Files")
struct FileTests {
  static let sizes = [
    0, 1, 100, 4_095, 4_096, 4_097, 16_384, 20_000, 262_144, 300_000, 1 << 20, (1 << 20) + 1, 3_500_000,
  ]

  @Test("A file returns what was written, also after a restart", arguments: [4_096, 16_384])
  func roundTrip(sectorSize: Int) async throws {
    try await InProcessDomain.with(sectorSize: sectorSize) { domain in
      let contents = Self.sizes.map { size in makeBytes(size) { UInt8(truncatingIfNeeded: $0 &* 31 &+ size) } }
      try await domain.withFilesystem { (filesystem: Filesystem) async throws in
        for (size, data) in zip(Self.sizes, contents) {
          let info = try await filesystem.put("/file-\(size)", data)
          #expect(info.size == UInt64(size))
          #expect(try await filesystem.get("/file-\(size)") == data)
        }
      }
      try await domain.withFilesystem { (filesystem: Filesystem) async throws in
        for (size, data) in zip(Self.sizes, contents) {
          #expect(try await filesystem.get("/file-\(size)") == data)
        }
      }
    }
  }

  @Test(
    "A service can append to a file that it has not read",
    arguments: [4_096, 16_384, 20_480, 262_144, 266_240, 1 << 20, (1 << 20) + 1])
  func addition(size: Int) async throws {
    try await InProcessDomain.withTwoFilesystems {
      (_: InProcessDomain, one: Filesystem, other: Filesystem) async throws in
      var expected = makeBytes(size) { UInt8(truncatingIfNeeded: $0 &* 31) }
      try await one.put("/f", expected)
      for (filesystem, gap) in [(other, 0), (one, 0), (other, 300_000)] {
        let more = [UInt8](repeating: 7, count: 8_192)
        let offset = expected.count + gap
        _ = try await filesystem.write(more[...], to: path("/f"), at: UInt64(offset), filesystem.asOwner)
        expected += [UInt8](repeating: 0, count: gap) + more
      }
      #expect(try await one.get("/f") == expected)
    }
  }

  @Test("A directory reports its number of subdirectories after any change")
  func directoryCount() async throws {
    try await InProcessDomain.withFilesystem { (_: InProcessDomain, filesystem: Filesystem) async throws in
      func count(_ text: String) async throws -> UInt32? {
        try await filesystem.stat(path(text), follow: true, for: InProcessDomain.owner).directoryCount
      }
      let before = try await count("/")
      for name in ["/a", "/b", "/a/c", "/a/d"] { try await filesystem.makeDirectory(name) }
      try await filesystem.put("/a/f", [1])
      #expect(try await count("/") == before.map { $0 + 2 })
      #expect(try await [count("/a"), count("/b")] == [2, 0])
      #expect(try await count("/a/f") == nil)
      _ = try await filesystem.rename(path("/a/c"), to: path("/b/c"), noReplace: false, filesystem.asOwner)
      #expect(try await [count("/a"), count("/b")] == [1, 1])
      try await filesystem.remove("/a/d")
      try await filesystem.remove("/a/f")
      #expect(try await count("/a") == 0)
    }
  }

  @Test("Ranges can be read up to the end of the file")
  func ranges() async throws {
    try await InProcessDomain.withFilesystem { (_: InProcessDomain, filesystem: Filesystem) async throws in
      let data = (0..<50_000).map { UInt8(truncatingIfNeeded: $0 / 7) }
      try await filesystem.put("/f", data)
      var reader = try await filesystem.openForReading(path("/f"), for: InProcessDomain.owner)
      for (offset, count) in [(0, 1), (4_095, 2), (8_192, 4_096), (49_999, 10), (50_000, 10), (60_000, 1), (1, 49_998)]
      {
        let end = min(offset + count, data.count)
        let expected = offset < end ? Array(data[offset..<end]) : []
        #expect(try await reader.read(offset: UInt64(offset), count: count) == expected)
      }
    }
  }

  @Test("A reader keeps its version while the file is replaced, changed and removed")
  func readerKeepsVersion() async throws {
    try await InProcessDomain.withFilesystem { (_: InProcessDomain, filesystem: Filesystem) async throws in
      let first = [UInt8](repeating: 1, count: 30_000)
      try await filesystem.put("/f", first)
      var reader = try await filesystem.openForReading(path("/f"), for: InProcessDomain.owner)
      _ = try await filesystem.write([9, 9, 9], to: path("/f"), at: 100, filesystem.asOwner)
      _ = try await filesystem.truncate(path("/f"), to: 10, filesystem.asOwner)
      try await filesystem.put("/f", [2, 2])
      try await filesystem.remove(path("/f"), expecting: .file, filesystem.asOwner)
      #expect(try await reader.read(offset: 0, count: 1 << 20) == first)
      await #expect(throws: FilesystemError.notFound) { try await filesystem.get("/f") }
    }
  }

  @Test("A file that was shortened and extended again has zeros in between")
  func truncation() async throws {
    try await InProcessDomain.withFilesystem { (_: InProcessDomain, filesystem: Filesystem) async throws in
      try await filesystem.put("/f", [UInt8](repeating: 7, count: 600_000))
      for size: UInt64 in [500_001, 20_000, 4_096, 4_000, 1, 0] {
        #expect(try await filesystem.truncate(path("/f"), to: size, filesystem.asOwner).size == size)
        #expect(try await filesystem.truncate(path("/f"), to: 700_000, filesystem.asOwner).size == 700_000)
        let data = try await filesystem.get("/f")
        #expect(data.count == 700_000)
        #expect(data[..<Int(size)].allSatisfy { $0 == 7 })
        #expect(data[Int(size)...].allSatisfy { $0 == 0 })
      }
    }
  }

  @Test("A file cannot exceed the maximum size by writing or extending")
  func largest() async throws {
    try await InProcessDomain.withFilesystem { (_: InProcessDomain, filesystem: Filesystem) async throws in
      try await filesystem.put("/f", [1])
      let limit = TreeShape.fileByteCountMax
      await #expect(throws: FilesystemError.outOfRange) {
        try await filesystem.write([1], to: path("/f"), at: limit, filesystem.asOwner)
      }
      await #expect(throws: FilesystemError.outOfRange) {
        try await filesystem.write([1], to: path("/f"), at: .max, filesystem.asOwner)
      }
      await #expect(throws: FilesystemError.outOfRange) {
        try await filesystem.truncate(path("/f"), to: limit + 1, filesystem.asOwner)
      }
      // The last possible byte can be written, and only its path in the tree is stored.
      let info = try await filesystem.write([5], to: path("/f"), at: limit - 1, filesystem.asOwner)
      #expect(info.size == limit)
      var reader = try await filesystem.openForReading(path("/f"), for: InProcessDomain.owner)
      #expect(try await reader.read(offset: limit - 2, count: 10) == [0, 5])
      #expect(try await reader.read(offset: 0, count: 2) == [1, 0])
    }
  }

  @Test("An interrupted upload creates no file, and its data is removed")
  func brokenUpload() async throws {
    try await InProcessDomain.with { domain in
      try await domain.withFilesystem { (filesystem: Filesystem) async throws in
        try await filesystem.put("/kept", [1, 2, 3])
        var upload = try await filesystem.beginUpload(
          path("/kept"), mode: Mode(truncating: 0o644), mustBeNew: false, filesystem.asOwner)
        try await upload.append([UInt8](repeating: 1, count: 5 << 20))
        #expect(try filesystem.group.store.inodes(flag: .pendingMark).count == 1)
        #expect(try await filesystem.get("/kept") == [1, 2, 3])
        await upload.abandon()
        #expect(try filesystem.group.store.inodes(flag: .pendingMark).isEmpty)
        // An upload that is never ended, as when the process dies.
        var lost = try await filesystem.beginUpload(
          path("/lost"), mode: Mode(truncating: 0o644), mustBeNew: true, filesystem.asOwner)
        try await lost.append([UInt8](repeating: 1, count: 5 << 20))
      }
      try await domain.withFilesystem { (filesystem: Filesystem) async throws in
        // Another process might continue the upload.
        #expect(try await filesystem.removeAbandonedUploads(olderThan: 3_600_000_000_000) == 0)
        // A process that shuts down leaves abandoned uploads to others.
        let ending = Task {
          while !Task.isCancelled { await Task.yield() }
          return try await filesystem.removeAbandonedUploads(olderThan: 0)
        }
        ending.cancel()
        #expect(try await ending.value == 0)
        #expect(try await filesystem.removeAbandonedUploads(olderThan: 0) == 1)
        #expect(try await filesystem.removeAbandonedUploads(olderThan: 0) == 0)
        #expect(try await filesystem.get("/kept") == [1, 2, 3])
        #expect(try await filesystem.names("/").sorted() == ["kept", "node1", "owner"])
      }
    }
  }

  @Test("A replaced file keeps its owner, mode and access list")
  func replacementKeepsRules() async throws {
    try await InProcessDomain.withFilesystem { (_: InProcessDomain, filesystem: Filesystem) async throws in
      try await filesystem.put("/f", [1])
      var change = AttributeChange()
      change.mode = Mode(truncating: 0o640)
      change.access = [AccessEntry(.principal(path("/ann")), [.read, .write])]
      _ = try await filesystem.setAttributes(path("/f"), follow: true, change, filesystem.asOwner)
      let info = try await filesystem.put(
        "/f", [2, 3], mode: 0o777, as: OperationContext(caller: .principal(path("/ann"))))
      #expect(info.rules.owner == path("/owner"))
      #expect(info.rules.mode == Mode(truncating: 0o640))
      #expect(info.rules.entries.count == 1)
      #expect(try await filesystem.get("/f") == [2, 3])
    }
  }
}

@Suite("Directories")
struct DirectoryChangeTests {
  @Test("A name is created once, however many callers create it at the same time")
  func concurrentCreation() async throws {
    try await InProcessDomain.withFilesystem { (_: InProcessDomain, filesystem: Filesystem) async throws in
      try await filesystem.makeDirectory("/d")
      let before = filesystem.group.status().appliedIndex
      let made = await withTaskGroup(of: Bool.self) { tasks in
        for number in 0..<200 {
          tasks.addTask {
            // Two callers try each name.
            (try? await filesystem.put("/d/file-\(number / 2)", [UInt8(number / 2)], mustBeNew: true)) != nil
          }
        }
        return await tasks.reduce(into: 0) { if $1 { $0 += 1 } }
      }
      #expect(made == 100)
      #expect(try await filesystem.names("/d", pageSize: 7).sorted() == (0..<100).map { "file-\($0)" }.sorted())
      for number in 0..<100 { #expect(try await filesystem.get("/d/file-\(number)") == [UInt8(number)]) }
      // Changes that waited for the directory shared commits.
      #expect(filesystem.group.status().appliedIndex - before < 100)
    }
  }

  @Test("Several callers can create a directory and its parents at the same time")
  func concurrentParents() async throws {
    try await InProcessDomain.withFilesystem { (_: InProcessDomain, filesystem: Filesystem) async throws in
      for round in 0..<10 {
        let made = await withTaskGroup(of: FileID?.self) { tasks in
          for _ in 0..<8 {
            tasks.addTask {
              try? await filesystem.makeDirectory(
                path("/d-\(round)/a/b"), mode: Mode(truncating: 0o755), parents: true, filesystem.asOwner
              ).fileID
            }
          }
          return await tasks.reduce(into: [FileID?]()) { $0.append($1) }
        }
        #expect(made.allSatisfy { $0 != nil })
        #expect(Set(made).count == 1)
      }
      try await filesystem.put("/d-0/file", [])
      await #expect(throws: FilesystemError.alreadyExists) {
        _ = try await filesystem.makeDirectory(
          path("/d-0/file"), mode: Mode(truncating: 0o755), parents: true, filesystem.asOwner)
      }
    }
  }

  @Test("A listing contains unchanged names exactly once while other names come and go")
  func stableListing() async throws {
    try await InProcessDomain.withFilesystem { (_: InProcessDomain, filesystem: Filesystem) async throws in
      try await filesystem.makeDirectory("/d")
      for number in 0..<300 { try await filesystem.put("/d/stays-\(number)-\(String(repeating: "x", count: 60))", []) }
      for number in 0..<60 { try await filesystem.put("/d/goes-\(number)", []) }
      var seen: [String] = []
      var cursor: [UInt8] = []
      var round = 0
      repeat {
        let page = try await filesystem.list(
          path("/d"), after: cursor, count: 11, withInfo: false, for: InProcessDomain.owner)
        seen += page.entries.map(\.name.description)
        cursor = page.next
        if round < 60 { try await filesystem.remove(path("/d/goes-\(round)"), expecting: .file, filesystem.asOwner) }
        try await filesystem.put("/d/comes-\(round)", [])
        round += 1
      } while !cursor.isEmpty
      let staying = seen.filter { $0.hasPrefix("stays") }
      #expect(Set(staying).count == 300)
      #expect(staying.count == 300)
      #expect(Set(seen).count == seen.count)
    }
  }

  @Test("Only an empty directory can be removed, and nothing can be added during the removal")
  func removal() async throws {
    try await InProcessDomain.withFilesystem { (_: InProcessDomain, filesystem: Filesystem) async throws in
      for _ in 0..<20 {
        try await filesystem.makeDirectory("/d")
        async let removed: Bool = {
          do {
            try await filesystem.remove(path("/d"), expecting: .directory, filesystem.asOwner)
            return true
          } catch {
            return false
          }
        }()
        async let added: Bool = (try? await filesystem.put("/d/f", [1])) != nil
        let (wasRemoved, wasAdded) = await (removed, added)
        #expect(!(wasRemoved && wasAdded))
        if !wasRemoved {
          if wasAdded { #expect(try await filesystem.get("/d/f") == [1]) }
          if wasAdded { try await filesystem.remove(path("/d/f"), expecting: .file, filesystem.asOwner) }
          try await filesystem.remove(path("/d"), expecting: .directory, filesystem.asOwner)
        }
      }
      #expect(try await filesystem.names("/").sorted() == ["node1", "owner"])
    }
  }

  @Test("A directory never ends up in itself, even under concurrent moves")
  func noCycles() async throws {
    try await InProcessDomain.withFilesystem { (_: InProcessDomain, filesystem: Filesystem) async throws in
      try await filesystem.makeDirectory("/a")
      try await filesystem.makeDirectory("/b")
      await #expect(throws: FilesystemError.loop) {
        try await filesystem.rename(path("/a"), to: path("/a/x"), noReplace: false, filesystem.asOwner)
      }
      await withTaskGroup(of: Void.self) { tasks in
        for round in 0..<40 {
          let (from, to) = round % 2 == 0 ? ("/a", "/b/a") : ("/b", "/a/b")
          tasks.addTask {
            _ = try? await filesystem.rename(path(from), to: path(to), noReplace: false, filesystem.asOwner)
          }
        }
      }
      let top = Set(try await filesystem.names("/"))
      // One directory moved into the other, and both are reachable.
      #expect(top.contains("a") != top.contains("b"))
      let outer = top.contains("a") ? "a" : "b"
      #expect(try await filesystem.names("/\(outer)") == [outer == "a" ? "b" : "a"])
    }
  }

  @Test("A directory that contains a credential cannot be renamed")
  func credentialsStay() async throws {
    try await InProcessDomain.withFilesystem { domain, filesystem in
      try await filesystem.makeDirectory("/people")
      let ann = try domain.principal(.user, "/people/ann")
      try await filesystem.add(ann)
      await #expect(throws: FilesystemError.containsCredential) {
        try await filesystem.rename(path("/people"), to: path("/humans"), noReplace: false, filesystem.asOwner)
      }
      await #expect(throws: FilesystemError.self) {
        try await filesystem.rename(path("/people/ann"), to: path("/people/bob"), noReplace: false, filesystem.asOwner)
      }
      #expect(filesystem.isConfirmed(ann.credential))
      try await filesystem.remove(path("/people/ann"), expecting: .credential, filesystem.asOwner)
      #expect(!filesystem.isConfirmed(ann.credential))
    }
  }

  @Test("Only processes with the filesystem mark get the directory's key")
  func readcaps() async throws {
    try await InProcessDomain.withFilesystem { domain, filesystem in
      try await filesystem.makeDirectory("/site")
      for (name, services) in [("nas", [Service.sector]), ("fs", [.sector, .filesystem])] {
        let admission = try await filesystem.add(domain.principal(.process, "/site/\(name)", services: services))
        #expect((admission.readcap != nil) == services.contains(.filesystem))
      }
      let site = try await filesystem.stat(path("/site"), follow: true, for: InProcessDomain.owner)
      let record = try #require(await filesystem.group.record(site.fileID))
      #expect(record.attributes.part.readcaps.map(\.principal) == [path("/site/fs")])
      // A credential issued by a foreign authority is refused.
      let forged = try TestDomain().principal(.user, "/site/eve")
      await #expect(throws: FilesystemError.badCredential("FOREIGN_DOMAIN")) {
        try await filesystem.add(forged)
      }
    }
  }
}

@Suite("Names")
struct FileNameTests {
  @Test("Relative, absolute and upward symbolic links are followed, and loops are detected")
  func symbolicLinks() async throws {
    try await InProcessDomain.withFilesystem { (_: InProcessDomain, filesystem: Filesystem) async throws in
      try await filesystem.makeDirectory("/a")
      try await filesystem.makeDirectory("/a/b")
      try await filesystem.put("/a/f", [1])
      for (name, target) in [
        ("/a/b/up", "../f"), ("/abs", "/a/f"), ("/dir", "a/b"), ("/a/loop", "loop"), ("/gone", "nowhere"),
        ("/top", "../../a/f"),
      ] {
        _ = try await filesystem.makeSymbolicLink(path(name), target: Array(target.utf8), filesystem.asOwner)
        #expect(try await filesystem.readSymbolicLink(path(name), for: InProcessDomain.owner) == Array(target.utf8))
      }
      for name in ["/a/b/up", "/abs", "/dir/up", "/top"] { #expect(try await filesystem.get(name) == [1]) }
      await #expect(throws: FilesystemError.loop) { try await filesystem.get("/a/loop") }
      await #expect(throws: FilesystemError.notFound) { try await filesystem.get("/gone") }
      #expect(try await filesystem.stat(path("/abs"), follow: false, for: InProcessDomain.owner).type == .symbolicLink)
      #expect(try await filesystem.stat(path("/abs"), follow: true, for: InProcessDomain.owner).type == .file)
      // Writing through a link changes its target.
      try await filesystem.put("/abs", [2])
      #expect(try await filesystem.get("/a/f") == [2])
    }
  }

  @Test("A file with several names exists until the last one is removed")
  func hardLinks() async throws {
    try await InProcessDomain.withFilesystem { (_: InProcessDomain, filesystem: Filesystem) async throws in
      try await filesystem.makeDirectory("/d")
      try await filesystem.put("/f", [1, 2])
      #expect(try await filesystem.makeLink(path("/f"), as: path("/d/g"), filesystem.asOwner).linkCount == 2)
      _ = try await filesystem.write([9], to: path("/d/g"), at: 0, filesystem.asOwner)
      #expect(try await filesystem.get("/f") == [9, 2])
      try await filesystem.remove(path("/f"), expecting: .file, filesystem.asOwner)
      let info = try await filesystem.stat(path("/d/g"), follow: true, for: InProcessDomain.owner)
      #expect(info.linkCount == 1)
      try await filesystem.remove(path("/d/g"), expecting: .file, filesystem.asOwner)
      #expect(try await filesystem.group.record(info.fileID) == nil)
      await #expect(throws: FilesystemError.isDirectory) {
        try await filesystem.makeLink(path("/d"), as: path("/e"), filesystem.asOwner)
      }
    }
  }

  @Test("Renaming replaces files and empty directories as in POSIX")
  func rename() async throws {
    try await InProcessDomain.withFilesystem { (_: InProcessDomain, filesystem: Filesystem) async throws in
      try await filesystem.makeDirectory("/d")
      try await filesystem.makeDirectory("/full")
      try await filesystem.put("/full/x", [])
      try await filesystem.put("/f", [1])
      try await filesystem.put("/g", [2])
      func rename(_ from: String, _ to: String, noReplace: Bool = false) async throws {
        _ = try await filesystem.rename(path(from), to: path(to), noReplace: noReplace, filesystem.asOwner)
      }
      await #expect(throws: FilesystemError.alreadyExists) { try await rename("/f", "/g", noReplace: true) }
      await #expect(throws: FilesystemError.isDirectory) { try await rename("/f", "/d") }
      await #expect(throws: FilesystemError.notDirectory) { try await rename("/d", "/f") }
      await #expect(throws: FilesystemError.notEmpty) { try await rename("/d", "/full") }
      await #expect(throws: FilesystemError.notFound) { try await rename("/none", "/x") }
      try await rename("/f", "/g")
      #expect(try await filesystem.get("/g") == [1])
      try await rename("/g", "/full/g")
      #expect(try await filesystem.get("/full/g") == [1])
      try await rename("/full", "/d")
      #expect(try await filesystem.names("/d").sorted() == ["g", "x"])
      // Both names belong to the same file, so nothing happens.
      _ = try await filesystem.makeLink(path("/d/g"), as: path("/d/h"), filesystem.asOwner)
      try await rename("/d/g", "/d/h")
      #expect(try await filesystem.names("/d").sorted() == ["g", "h", "x"])
      #expect(try await filesystem.names("/").sorted() == ["d", "node1", "owner"])
    }
  }
}

@Suite("Permissions")
struct PermissionTests {
  let ann = OperationContext(caller: .principal(path("/people/ann")))
  let anonymous = CallerIdentity.anonymous

  @Test("Every operation checks permissions, and hides missing files from callers without access")
  func table() async throws {
    try await InProcessDomain.withFilesystem { (_: InProcessDomain, filesystem: Filesystem) async throws in
      try await filesystem.makeDirectory("/closed", mode: 0o700)
      try await filesystem.put("/closed/f", [1], mode: 0o600)
      try await filesystem.put("/closed/open", [2], mode: 0o644)
      try await filesystem.put("/shown", [3], mode: 0o644)
      try await filesystem.makeDirectory("/drop", mode: 0o777)
      let caller = self.ann.caller
      // A file's permissions are useless to callers that cannot pass its directory.
      await #expect(throws: FilesystemError.permissionDenied) {
        try await filesystem.get("/closed/open", as: caller)
      }
      // An entry for the caller itself on the file is enough to reach it.
      var share = AttributeChange()
      share.access = [AccessEntry(.principal(path("/people/ann")), .read)]
      _ = try await filesystem.setAttributes(path("/closed/open"), follow: true, share, filesystem.asOwner)
      #expect(try await filesystem.get("/closed/open", as: caller) == [2])
      await #expect(throws: FilesystemError.permissionDenied) {
        try await filesystem.get("/closed/open", as: anonymous)
      }
      #expect(try await filesystem.get("/shown", as: anonymous) == [3])
      // Permissions for others on a directory do not count below a closed one.
      try await filesystem.makeDirectory("/closed/tmp", mode: 0o777)
      try await filesystem.put("/closed/tmp/f", [4], mode: 0o666)
      for (from, to) in [("/closed/tmp/f", "/closed/tmp/g"), ("/closed/tmp/f", "/drop/f"), ("/drop", "/closed/tmp/f")] {
        await #expect(throws: FilesystemError.permissionDenied, "\(from) to \(to)") {
          try await filesystem.rename(path(from), to: path(to), noReplace: false, self.ann)
        }
      }
      await #expect(throws: FilesystemError.permissionDenied) {
        try await filesystem.remove(path("/closed/tmp/f"), expecting: .file, self.ann)
      }
      #expect(try await filesystem.get("/closed/tmp/f") == [4])
      // An entry for the caller itself does.
      share.access = [AccessEntry(.principal(path("/people/ann")), [.write, .execute])]
      _ = try await filesystem.setAttributes(path("/closed/tmp"), follow: true, share, filesystem.asOwner)
      try await filesystem.remove(path("/closed/tmp/f"), expecting: .file, self.ann)
      for name in ["/closed/f", "/closed/none"] {
        await #expect(throws: FilesystemError.permissionDenied) { try await filesystem.get(name, as: caller) }
        await #expect(throws: FilesystemError.permissionDenied) {
          try await filesystem.stat(path(name), follow: true, for: caller)
        }
      }
      await #expect(throws: FilesystemError.notFound) { try await filesystem.get("/none", as: caller) }
      await #expect(throws: FilesystemError.permissionDenied) {
        try await filesystem.list(path("/closed"), after: [], count: 10, withInfo: true, for: caller)
      }
      await #expect(throws: FilesystemError.permissionDenied) { try await filesystem.put("/new", [], as: self.ann) }
      await #expect(throws: FilesystemError.permissionDenied) { try await filesystem.put("/shown", [], as: self.ann) }
      await #expect(throws: FilesystemError.permissionDenied) {
        try await filesystem.write([1], to: path("/shown"), at: 0, self.ann)
      }
      await #expect(throws: FilesystemError.permissionDenied) {
        try await filesystem.remove(path("/shown"), expecting: .any, self.ann)
      }
      await #expect(throws: FilesystemError.permissionDenied) {
        try await filesystem.makeLink(path("/shown"), as: path("/drop/l"), self.ann)
      }
      // No mode permits anonymous callers to write.
      await #expect(throws: FilesystemError.permissionDenied) {
        try await filesystem.put("/drop/x", [], as: OperationContext(caller: anonymous))
      }
      #expect(try await filesystem.put("/drop/x", [4], as: self.ann).rules.owner == path("/people/ann"))
    }
  }

  @Test("The owner changes attributes, and so do owners of directories above")
  func attributes() async throws {
    try await InProcessDomain.withFilesystem { (_: InProcessDomain, filesystem: Filesystem) async throws in
      try await filesystem.makeDirectory("/drop", mode: 0o777)
      try await filesystem.put("/drop/x", [4], as: self.ann)
      try await filesystem.put("/shown", [3])
      var change = AttributeChange()
      change.mode = Mode(truncating: 0o600)
      await #expect(throws: FilesystemError.permissionDenied) {
        try await filesystem.setAttributes(path("/shown"), follow: true, change, self.ann)
      }
      #expect(
        try await filesystem.setAttributes(path("/drop/x"), follow: true, change, self.ann).rules.mode.rawValue == 0o600
      )
      var give = AttributeChange()
      give.owner = path("/owner")
      await #expect(throws: FilesystemError.permissionDenied) {
        try await filesystem.setAttributes(path("/drop/x"), follow: true, give, self.ann)
      }
      let info = try await filesystem.setAttributes(path("/drop/x"), follow: true, give, filesystem.asOwner)
      #expect(info.rules.owner == path("/owner"))
    }
  }

  @Test("Only owners can remove names from a sticky directory")
  func sticky() async throws {
    try await InProcessDomain.withFilesystem { (_: InProcessDomain, filesystem: Filesystem) async throws in
      try await filesystem.makeDirectory("/tmp", mode: 0o1777)
      try await filesystem.put("/tmp/mine", [])
      try await filesystem.put("/tmp/hers", [], as: self.ann)
      await #expect(throws: FilesystemError.permissionDenied) {
        try await filesystem.remove(path("/tmp/mine"), expecting: .file, self.ann)
      }
      await #expect(throws: FilesystemError.permissionDenied) {
        try await filesystem.rename(path("/tmp/mine"), to: path("/tmp/x"), noReplace: false, self.ann)
      }
      try await filesystem.remove(path("/tmp/hers"), expecting: .file, self.ann)
      try await filesystem.remove(path("/tmp/mine"), expecting: .file, filesystem.asOwner)
    }
  }
}

@Suite("Operation ids")
struct OperationTests {
  @Test("Every kind of operation can be repeated safely")
  func repeats() async throws {
    try await InProcessDomain.with { domain in
      let session = try await domain.withFilesystem { (filesystem: Filesystem) async throws in
        let session = try await filesystem.group.openSession(owner: path("/owner"))
        func operation(_ number: UInt64) -> OperationContext {
          OperationContext(caller: InProcessDomain.owner, operation: OperationID(session: session, sequence: number))
        }
        for _ in 0..<3 {
          let made = try await filesystem.makeDirectory("/d", as: operation(1))
          #expect(made.type == .directory)
          #expect(try await filesystem.put("/d/f", [1], as: operation(2), mustBeNew: true).size == 1)
          #expect(try await filesystem.write([5], to: path("/d/f"), at: nil, operation(3)).size == 2)
          let moved = try await filesystem.rename(path("/d/f"), to: path("/d/g"), noReplace: true, operation(4))
          #expect(moved.size == 2)
          if try await filesystem.names("/d") == ["g"] { break }
        }
        // Repeat everything from the start.
        _ = try await filesystem.makeDirectory("/d", as: operation(1))
        _ = try await filesystem.rename(path("/d/f"), to: path("/d/g"), noReplace: true, operation(4))
        try await filesystem.put("/h", [])
        try await filesystem.remove(path("/h"), expecting: .file, operation(5))
        try await filesystem.remove(path("/h"), expecting: .file, operation(5))
        #expect(try await filesystem.get("/d/g") == [1, 5])
        // A repeated write succeeds, even if the file was replaced since.
        let written = try await filesystem.put("/h", [7, 8], as: operation(6))
        try await filesystem.put("/h", [9])
        for _ in 0..<2 {
          let again = try await filesystem.put("/h", [7, 8], as: operation(6))
          #expect(again.fileID == written.fileID && again.size == 2 && again.linkCount == 0)
          if try await filesystem.names("/").contains("h") {
            #expect(try await filesystem.get("/h") == [9])
            try await filesystem.remove("/h")
          }
        }
        #expect(try await !filesystem.names("/").contains("h"))
        return session
      }
      try await domain.withFilesystem { (filesystem: Filesystem) async throws in
        // Operations are remembered after a restart, and only for their own caller.
        let request = OperationContext(
          caller: InProcessDomain.owner, operation: OperationID(session: session, sequence: 5))
        try await filesystem.remove(path("/h"), expecting: .file, request)
        let other = OperationContext(
          caller: .principal(path("/ann")), operation: OperationID(session: session, sequence: 5))
        await #expect(throws: FilesystemError.sector(.sessionUnknown)) {
          try await filesystem.remove(path("/h"), expecting: .file, other)
        }
      }
    }
  }

  @Test("A late attempt of a cancelled operation changes nothing, at any service")
  func cancelled() async throws {
    try await InProcessDomain.withTwoFilesystems {
      (_: InProcessDomain, one: Filesystem, other: Filesystem) async throws in
      let owner = path("/owner")
      let session = try await one.group.openSession(owner: owner)
      func id(_ number: UInt64) -> OperationID { OperationID(session: session, sequence: number) }
      func operation(_ number: UInt64) -> OperationContext {
        OperationContext(caller: InProcessDomain.owner, operation: id(number))
      }
      let made = try await one.makeDirectory("/made", as: operation(1))
      try await one.put("/kept", [1])
      await #expect(throws: FilesystemError.sector(.sessionUnknown)) {
        try await one.results.cancel(id(5), of: path("/ann"))
      }
      for _ in 0..<2 {
        #expect(try await other.results.cancel(id(1), of: owner))
        for number in UInt64(2)...4 { #expect(try await !one.results.cancel(id(number), of: owner)) }
      }
      let refusal = FilesystemError.sector(.operationTooOld)
      await #expect(throws: refusal) { try await other.makeDirectory("/late", as: operation(2)) }
      await #expect(throws: refusal) { try await other.remove(path("/kept"), expecting: .file, operation(3)) }
      await #expect(throws: refusal) { try await other.put("/kept", [2], as: operation(4)) }
      #expect(try await one.get("/kept") == [1])
      #expect(try await !one.names("/").contains("late"))
      // Other operations of the session are not affected.
      #expect(try await other.makeDirectory("/made", as: operation(1)).fileID == made.fileID)
      _ = try await other.makeDirectory("/next", as: operation(5))
    }
  }

  @Test("The upload of a read-only file can be repeated")
  func readOnly() async throws {
    try await InProcessDomain.withFilesystem { (_: InProcessDomain, filesystem: Filesystem) async throws in
      let session = try await filesystem.group.openSession(owner: path("/owner"))
      let request = OperationContext(
        caller: InProcessDomain.owner, operation: OperationID(session: session, sequence: 1))
      let written = try await filesystem.put("/f", [1], mode: 0o444, as: request)
      #expect(try await filesystem.put("/f", [1], mode: 0o444, as: request).fileID == written.fileID)
      await #expect(throws: FilesystemError.permissionDenied) { try await filesystem.put("/f", [2]) }
      #expect(try await filesystem.get("/f") == [1])
    }
  }

  @Test("Concurrent repetitions apply an operation once")
  func concurrentRepeats() async throws {
    try await InProcessDomain.withFilesystem { (_: InProcessDomain, filesystem: Filesystem) async throws in
      let session = try await filesystem.group.openSession(owner: path("/owner"))
      try await filesystem.put("/log", [])
      for number: UInt64 in 1...10 {
        let request = OperationContext(
          caller: InProcessDomain.owner, operation: OperationID(session: session, sequence: number))
        await withTaskGroup(of: Void.self) { tasks in
          for _ in 0..<8 {
            tasks.addTask { _ = try? await filesystem.write([UInt8(number)], to: path("/log"), at: nil, request) }
          }
        }
      }
      #expect(try await filesystem.get("/log") == (1...10).map { UInt8($0) })
    }
  }
}

@Suite("Damaged data on disk")
struct DamageTests {
  /// Flips a bit in the store's files, at the first place where these bytes occur.
  private func damage(
    _ domain: InProcessDomain, in directory: String = "/data", _ needle: [UInt8], at offset: Int
  ) throws -> Bool {
    let data = domain.directory + directory
    for name in try FileManager.default.contentsOfDirectory(atPath: data).sorted() {
      let url = URL(filePath: data + "/" + name)
      guard var bytes = try? Data(contentsOf: url) else { continue }
      if let range = bytes.find(Data(needle)) {
        bytes[range.lowerBound + offset] ^= 0x10
        let handle = try FileHandle(forWritingTo: url)
        try handle.seek(toOffset: UInt64(range.lowerBound + offset))
        try handle.write(contentsOf: Data([bytes[range.lowerBound + offset]]))
        try handle.close()
        return true
      }
    }
    return false
  }

  @Test("A damaged sector or tree node is reported with file and offset, and the rest stays readable")
  func sectors() async throws {
    try await InProcessDomain.with { domain in
      let data = makeBytes(400_000) { UInt8(truncatingIfNeeded: $0 / 3) }
      var seals: [(index: UInt64, bytes: [UInt8])] = []
      var node: [UInt8] = []
      var file = FileID.rootDirectory
      try await domain.withFilesystem { (filesystem: Filesystem) async throws in
        let info = try await filesystem.put("/f", data)
        try await filesystem.put("/other", [1, 2, 3])
        file = info.fileID
        for index: UInt64 in [0, 17, 97] {
          let blocks = try await filesystem.group.read(
            file, level: 0, indexes: index..<index + 1, version: info.version)
          seals.append((index, Array(try #require(blocks[index]))))
        }
        let nodes = try await filesystem.group.read(file, level: 1, indexes: 0..<1, version: info.version)
        node = Array(try #require(nodes[0]))
      }
      for (index, bytes) in seals {
        #expect(try self.damage(domain, Array(bytes.prefix(64)), at: 33))
        try await domain.withFilesystem { (filesystem: Filesystem) async throws in
          let error = await #expect(throws: FilesystemError.self) { try await filesystem.get("/f") }
          #expect(error == .dataLoss(file, .content(offset: index * 4_096)))
          #expect(try await filesystem.get("/other") == [1, 2, 3])
          var reader = try await filesystem.openForReading(path("/f"), for: InProcessDomain.owner)
          #expect(try await reader.read(offset: 200_000, count: 1_000) == Array(data[200_000..<201_000]))
        }
        var repaired = bytes
        repaired[33] ^= 0x10
        #expect(try self.damage(domain, Array(repaired.prefix(64)), at: 33))
      }
      try await domain.withFilesystem { (filesystem: Filesystem) async throws in
        #expect(try await filesystem.get("/f") == data)
      }
      #expect(try self.damage(domain, Array(node.prefix(64)), at: 5))
      try await domain.withFilesystem { (filesystem: Filesystem) async throws in
        let error = await #expect(throws: FilesystemError.self) { try await filesystem.get("/f") }
        guard case .dataLoss(file, .content) = error else {
          Issue.record("\(String(describing: error))")
          return
        }
      }
    }
  }

  @Test("A damaged directory is reported, and files elsewhere stay readable")
  func directory() async throws {
    try await InProcessDomain.with { domain in
      var file = FileID.rootDirectory
      var sector: [UInt8] = []
      try await domain.withFilesystem { (filesystem: Filesystem) async throws in
        file = try await filesystem.makeDirectory("/d").fileID
        for number in 0..<100 { try await filesystem.put("/d/file-\(number)", [1]) }
        try await filesystem.put("/other", [2])
        let record = try #require(await filesystem.group.record(file))
        let blocks = try await filesystem.group.read(file, level: 0, indexes: 1..<2, version: record.version)
        sector = Array(try #require(blocks[1]))
      }
      #expect(try self.damage(domain, Array(sector.prefix(64)), at: 20))
      try await domain.withFilesystem { (filesystem: Filesystem) async throws in
        let damage = FilesystemError.dataLoss(file, .content(offset: 4_096))
        await #expect(throws: damage) { try await filesystem.names("/d") }
        await #expect(throws: damage) { try await filesystem.get("/d/file-0") }
        await #expect(throws: damage) { try await filesystem.put("/d/new", [1]) }
        await #expect(throws: damage) { try await filesystem.remove("/d") }
        #expect(damage.status.code == .dataLoss)
        #expect(try await filesystem.get("/other") == [2])
        let page = try await filesystem.list(
          path("/"), after: [], count: 10, withInfo: true, for: InProcessDomain.owner)
        #expect(page.entries.count == 4)
        #expect(page.entries.allSatisfy { $0.info != nil && !$0.isDamaged })
      }
    }
  }

  @Test("A damaged record is reported with its file, and its entry is marked in listings")
  func record() async throws {
    try await InProcessDomain.with { domain in
      var file = FileID.rootDirectory
      var body: [UInt8] = []
      try await domain.withFilesystem { (filesystem: Filesystem) async throws in
        try await filesystem.makeDirectory("/d")
        file = try await filesystem.put("/d/f", [1]).fileID
        try await filesystem.put("/d/g", [2])
        body = try #require(await filesystem.group.record(file)).content.body
      }
      #expect(try self.damage(domain, in: "", body, at: body.count / 2))
      try await domain.withFilesystem { (filesystem: Filesystem) async throws in
        let damage = FilesystemError.dataLoss(file, .record)
        await #expect(throws: damage) { try await filesystem.get("/d/f") }
        await #expect(throws: damage) {
          try await filesystem.stat(path("/d/f"), follow: true, for: InProcessDomain.owner)
        }
        await #expect(throws: damage) { try await filesystem.put("/d/f", [3]) }
        #expect(try await filesystem.get("/d/g") == [2])
        let page = try await filesystem.list(
          path("/d"), after: [], count: 10, withInfo: true, for: InProcessDomain.owner)
        #expect(page.entries.map(\.name.description).sorted() == ["f", "g"])
        for entry in page.entries {
          #expect(entry.isDamaged == (entry.fileID == file))
          #expect((entry.info == nil) == entry.isDamaged)
        }
        #expect(try await filesystem.names("/d").sorted() == ["f", "g"])
      }
    }
  }

  @Test("A damaged page of the index marks only its own files in listings")
  func indexPage() async throws {
    try await InProcessDomain.with { domain in
      var body: [UInt8] = []
      try await domain.withFilesystem { (filesystem: Filesystem) async throws in
        try await filesystem.makeDirectory("/d")
        for number in 0..<40 {
          let file: FileID = try await filesystem.put("/d/f\(number)", [1]).fileID
          if number == 20 { body = try #require(await filesystem.group.record(file)).content.body }
        }
      }
      let index: URL = URL(filePath: domain.directory + "/index.sqlite")
      var bytes: Data = try Data(contentsOf: index)
      let found: Int? = bytes.find(Data(body))?.lowerBound
      let offset: Int = try #require(found)
      bytes[offset - offset % 4_096] = 0
      try bytes.write(to: index)
      try await domain.withFilesystem { (filesystem: Filesystem) async throws in
        let page = try await filesystem.list(
          path("/d"), after: [], count: 100, withInfo: true, for: InProcessDomain.owner)
        let damaged: [String] = page.entries.filter(\.isDamaged).map(\.name.description)
        #expect(page.entries.count == 40)
        #expect(damaged.contains("f20") && damaged.count < 10)
      }
    }
  }

  @Test("A missing inode is reported with its file, also when it is replaced, moved or listed")
  func missing() async throws {
    try await InProcessDomain.withFilesystem { (_: InProcessDomain, filesystem: Filesystem) async throws in
      try await filesystem.makeDirectory("/d")
      let directory = try await filesystem.makeDirectory("/d/inner").fileID
      let file = try await filesystem.put("/d/f", [1]).fileID
      var commit = Commit()
      commit.removals = [directory, file]
      _ = try await filesystem.group.perform(commit, by: filesystem.identity)
      let (isFileMissing, isDirectoryMissing) = (
        FilesystemError.dataLoss(file, .missing), FilesystemError.dataLoss(directory, .missing)
      )
      await #expect(throws: isFileMissing) { try await filesystem.get("/d/f") }
      await #expect(throws: isFileMissing) { try await filesystem.put("/d/f", [2]) }
      await #expect(throws: isFileMissing) { try await filesystem.move("/d/f", to: "/d/g") }
      await #expect(throws: isDirectoryMissing) { try await filesystem.get("/d/inner/f") }
      await #expect(throws: isDirectoryMissing) { try await filesystem.put("/d/inner/f", [2]) }
      let page = try await filesystem.list(path("/d"), after: [], count: 10, withInfo: true, for: InProcessDomain.owner)
      #expect(page.entries.count == 2)
      #expect(page.entries.allSatisfy { $0.isDamaged && $0.info == nil })
    }
  }

  @Test("The store's files never contain plain text")
  func ciphertextOnly() async throws {
    try await InProcessDomain.with { domain in
      let secret = Array("a sentence that nobody else may read".utf8)
      try await domain.withFilesystem { (filesystem: Filesystem) async throws in
        try await filesystem.makeDirectory("/a-secret-directory-name")
        try await filesystem.put(
          "/a-secret-directory-name/a-secret-file-name", Array(repeating: secret, count: 300).flatMap { $0 })
        _ = try await filesystem.makeSymbolicLink(
          path("/link"), target: Array("a-secret-target".utf8), filesystem.asOwner)
      }
      let files = try #require(FileManager.default.enumerator(atPath: domain.directory)).compactMap { $0 as? String }
      #expect(files.count > 3)
      for name in files {
        guard let bytes = FileManager.default.contents(atPath: domain.directory + "/" + name) else { continue }
        for needle in [secret, Array("a-secret".utf8)] {
          #expect(bytes.find(Data(needle)) == nil, "\(name)")
        }
      }
    }
  }
}

@Suite("Taking over other principals' files")
struct TakeoverTests {
  let ann = OperationContext(caller: .principal(path("/ann")))
  let bob = OperationContext(caller: .principal(path("/bob")))

  @Test("Moving or linking a file into the caller's own directory does not change its owner")
  func moving() async throws {
    try await InProcessDomain.withFilesystem { (_: InProcessDomain, filesystem: Filesystem) async throws in
      try await filesystem.makeDirectory("/shared", mode: 0o777)
      try await filesystem.makeDirectory("/home", mode: 0o777)
      try await filesystem.makeDirectory("/home/bob", mode: 0o755, as: self.bob)
      try await filesystem.put("/shared/secret", [1], mode: 0o600, as: self.ann)
      _ = try await filesystem.rename(path("/shared/secret"), to: path("/home/bob/s"), noReplace: true, self.bob)
      var change = AttributeChange()
      change.mode = Mode(truncating: 0o644)
      await #expect(throws: FilesystemError.permissionDenied) {
        try await filesystem.setAttributes(path("/home/bob/s"), follow: true, change, self.bob)
      }
      var take = AttributeChange()
      take.owner = path("/bob")
      await #expect(throws: FilesystemError.permissionDenied) {
        try await filesystem.setAttributes(path("/home/bob/s"), follow: true, take, self.bob)
      }
      await #expect(throws: FilesystemError.permissionDenied) {
        try await filesystem.get("/home/bob/s", as: self.bob.caller)
      }
    }
  }

  @Test("A removed credential can only be restored by a caller that may write its directory")
  func revocation() async throws {
    try await InProcessDomain.withFilesystem { (domain: InProcessDomain, filesystem: Filesystem) async throws in
      let bob = try domain.principal(.user, "/bob")
      try await filesystem.add(bob)
      try await filesystem.remove(path("/bob"), expecting: .credential, filesystem.asOwner)
      await #expect(throws: FilesystemError.permissionDenied) {
        try await filesystem.addCredential(bob.file.bytes, self.ann)
      }
      #expect(!filesystem.isConfirmed(bob.credential))
    }
  }
}
