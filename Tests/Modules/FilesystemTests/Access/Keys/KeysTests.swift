// SPDX-License-Identifier: Apache-2.0

import Foundation
import Inodes
import SectorStore
import Sectors
import TestClusters
import TestDomains
import TestSupport
import Testing
import Transport
import Trust

@testable import Filesystem

private let bob = path("/people/bob")
private let asBob = CallerIdentity.principal(bob)

private func contains(_ sectors: [[UInt8]], _ text: String) -> Bool {
  sectors.contains { $0.starts(with: Array(text.utf8)) }
}

/// Runs `body` with a domain that has a second principal, Bob, who keeps all keys that he gets.
private func withBob(
  _ body: (InProcessDomain, Filesystem, KeyHolder) async throws -> Void
) async throws {
  try await InProcessDomain.withFilesystem { domain, filesystem in
    try await filesystem.makeDirectory("/people")
    let bob = try domain.principal(.user, "/people/bob")
    try await filesystem.add(bob)
    try await body(domain, filesystem, KeyHolder(bob))
  }
}

extension Filesystem {
  fileprivate func id(_ text: String) async throws -> FileID {
    try await self.stat(path(text), follow: false, for: InProcessDomain.owner).fileID
  }

  fileprivate func record(_ text: String) async throws -> InodeRecord {
    try await #require(self.newestRecord(self.id(text)))
  }

  fileprivate func grantKey(_ text: String, to principal: TreePath = bob) async throws {
    _ = try await self.grantPermission(
      path(text), to: .principal(principal), [.read, .execute], withKey: true, self.asOwner)
  }

  @discardableResult
  fileprivate func revokeKey(_ text: String, from principal: TreePath = bob) async throws -> TaskProgress? {
    try await self.revoke(path(text), from: .principal(principal), self.asOwner).task
  }

  /// Runs a background task to its end.
  fileprivate func run(_ task: TaskProgress?) async throws -> String {
    let task = try #require(task)
    return try await self.rekey(task.record, task)
  }

  /// Whether anything at or below a path is sealed under, or readable with, a former key.
  fileprivate func isAnythingFormer(_ text: String) async throws -> Bool {
    let record = try await self.record(text)
    let content = record.content.part
    if !content.earlierKeys.isEmpty { return true }
    var tree = IntegrityTree(content)
    try await self.content.loadTreeNodes(
      &tree, for: 0..<content.sectorCount, of: record.fileID, version: record.version)
    for index in 0..<content.sectorCount {
      let leaf = try tree.leaf(at: index)
      if !leaf.isHole, leaf.epoch != content.keyEpoch { return true }
    }
    guard record.attributes.part.type == .directory, let place = try await self.locateInode(record.fileID) else {
      return false
    }
    for entry in try await self.newestEntries(in: place.state) ?? [] where entry.type != .credential {
      if entry.isCompromised(in: content.keyEpoch) { return true }
      if try await self.isAnythingFormer(text == "/" ? "/\(entry.name)" : "\(text)/\(entry.name)") { return true }
    }
    return false
  }
}

@Suite("Granted permissions")
struct GrantTests {
  @Test("Access to a file in a closed directory does not extend to other files there")
  func oneFile() async throws {
    try await withBob { _, filesystem, _ in
      try await filesystem.makeDirectory("/closed", mode: 0o700)
      try await filesystem.put("/closed/a", Array("for bob".utf8), mode: 0o600)
      try await filesystem.put("/closed/b", Array("not for bob".utf8), mode: 0o644)
      await #expect(throws: FilesystemError.permissionDenied) { try await filesystem.get("/closed/a", as: asBob) }
      _ = try await filesystem.grantPermission(
        path("/closed/a"), to: .principal(bob), .read, withKey: false, filesystem.asOwner)
      #expect(try await filesystem.get("/closed/a", as: asBob) == Array("for bob".utf8))
      for other in ["/closed/b", "/closed/none"] {
        await #expect(throws: FilesystemError.permissionDenied) { try await filesystem.get(other, as: asBob) }
      }
      #expect(try await filesystem.record("/closed/a").attributes.part.readcaps.isEmpty)
      try await filesystem.revokeKey("/closed/a")
      await #expect(throws: FilesystemError.permissionDenied) { try await filesystem.get("/closed/a", as: asBob) }
    }
  }

  @Test("A grant with the key opens everything below, through the service and from stored sectors alone")
  func subtree() async throws {
    try await withBob { _, filesystem, holder in
      var holder = holder
      try await filesystem.makeDirectory("/closed", mode: 0o700)
      try await filesystem.makeDirectory("/closed/docs", mode: 0o700)
      try await filesystem.makeDirectory("/closed/docs/deep", mode: 0o700)
      try await filesystem.put("/closed/docs/deep/file", Array("deep text".utf8), mode: 0o600)
      try await filesystem.put("/closed/other", Array("other text".utf8), mode: 0o644)
      try await filesystem.grantKey("/closed/docs")
      #expect(try await filesystem.get("/closed/docs/deep/file", as: asBob) == Array("deep text".utf8))
      await #expect(throws: FilesystemError.notFound) { try await filesystem.get("/closed/docs/none", as: asBob) }
      for closed in ["/closed/other", "/closed/none"] {
        await #expect(throws: FilesystemError.permissionDenied) { try await filesystem.get(closed, as: asBob) }
      }
      // Read permission does not include writing.
      await #expect(throws: FilesystemError.permissionDenied) {
        try await filesystem.put("/closed/docs/deep/file", [1], as: OperationContext(caller: asBob))
      }
      holder.takeReadcap(of: try await filesystem.record("/closed/docs"))
      let found = try await holder.explore(.rootDirectory, in: filesystem.group)
      #expect(found[.rootDirectory]?.isEmpty == true)
      let docs = try await filesystem.id("/closed/docs")
      let below = try await holder.explore(docs, in: filesystem.group)
      #expect(try await contains(#require(below[filesystem.id("/closed/docs/deep/file")]), "deep text"))
      // An upward link leads out of the granted part, so the target's own permissions apply.
      _ = try await filesystem.makeSymbolicLink(
        path("/closed/docs/up"), target: Array("../other".utf8), filesystem.asOwner)
      await #expect(throws: FilesystemError.permissionDenied) { try await filesystem.get("/closed/docs/up", as: asBob) }
    }
  }

  @Test("Only owners can grant, groups cannot have keys, and a key requires read permission")
  func refusals() async throws {
    try await withBob { _, filesystem, _ in
      try await filesystem.put("/a", [1])
      let request = OperationContext(caller: asBob)
      await #expect(throws: FilesystemError.permissionDenied) {
        try await filesystem.grantPermission(path("/a"), to: .principal(bob), [.read, .write], withKey: true, request)
      }
      await #expect(throws: FilesystemError.permissionDenied) { try await filesystem.rekey(path("/a"), request) }
      await #expect(throws: FilesystemError.permissionDenied) {
        try await filesystem.revoke(path("/a"), from: .principal(path("/owner")), request)
      }
      await #expect(throws: FilesystemError.invalid(field: "with_key")) {
        try await filesystem.grantPermission(
          path("/a"), to: .group(path("/people")), .read, withKey: true, filesystem.asOwner)
      }
      await #expect(throws: FilesystemError.invalid(field: "permission")) {
        try await filesystem.grantPermission(path("/a"), to: .principal(bob), .write, withKey: true, filesystem.asOwner)
      }
      await #expect(throws: FilesystemError.notFound) {
        try await filesystem.grantPermission(
          path("/a"), to: .principal(path("/people/eve")), .read, withKey: true, filesystem.asOwner)
      }
      await #expect(throws: FilesystemError.permissionDenied) {
        try await filesystem.tasks(at: path("/a"), for: asBob)
      }
    }
  }

  @Test("Changing a symbolic link during a revocation does not revoke access to another owner's file")
  func changedLink() async throws {
    try await withBob { _, filesystem, _ in
      let ann = OperationContext(caller: .principal(path("/ann")))
      try await filesystem.put("/closed", [1], mode: 0o600)
      try await filesystem.grantKey("/closed")
      try await filesystem.makeDirectory("/shared", mode: 0o777)
      _ = try await filesystem.makeSymbolicLink(path("/shared/link"), target: Array("own".utf8), ann)
      _ = try await filesystem.makeSymbolicLink(path("/shared/other"), target: Array("/closed".utf8), ann)
      for _ in 0..<40 {
        // Each file needs a task of its own, and storing it takes long enough for the link to change.
        try await filesystem.put("/shared/own", [2], as: ann)
        _ = try await filesystem.grantPermission(path("/shared/own"), to: .principal(bob), .read, withKey: true, ann)
        async let exchange = filesystem.rename(
          path("/shared/link"), to: path("/shared/other"), noReplace: true, exchanges: true, ann)
        _ = try? await filesystem.revoke(path("/shared/link"), from: .principal(bob), ann)
        _ = try await exchange
      }
      let attributes = try await filesystem.record("/closed").attributes.part
      #expect(attributes.readcaps.map(\.principal) == [bob])
      #expect(attributes.rules.entries.map(\.subject) == [.principal(bob)])
      #expect(try await filesystem.get("/closed", as: asBob) == [1])
    }
  }

  @Test("Revoking a permission without the key does not replace the key")
  func noKey() async throws {
    try await withBob { _, filesystem, _ in
      try await filesystem.put("/a", [1])
      _ = try await filesystem.grantPermission(
        path("/a"), to: .principal(bob), .read, withKey: false, filesystem.asOwner)
      #expect(try await filesystem.revokeKey("/a") == nil)
      #expect(try await filesystem.record("/a").content.part.keyEpoch == 1)
    }
  }
}

@Suite("Revoked keys")
struct RevocationTests {
  /// Lets Bob read everything with the key, then revokes it.
  private func withRevoked(
    _ body: (Filesystem, inout KeyHolder, TaskProgress) async throws -> Void
  ) async throws {
    try await withBob { _, filesystem, holder in
      var holder = holder
      for directory in ["/docs", "/docs/a", "/docs/a/b", "/docs/c"] { try await filesystem.makeDirectory(directory) }
      try await filesystem.put("/docs/a/b/file", Array("first".utf8) + [UInt8](repeating: 1, count: 300_000))
      try await filesystem.put("/docs/c/small", Array("small".utf8))
      _ = try await filesystem.makeSymbolicLink(path("/docs/link"), target: Array("c/small".utf8), filesystem.asOwner)
      try await filesystem.grantKey("/docs")
      holder.takeReadcap(of: try await filesystem.record("/docs"))
      let before = try await holder.explore(try await filesystem.id("/docs"), in: filesystem.group)
      #expect(try await contains(#require(before[filesystem.id("/docs/a/b/file")]), "first"))
      let task = try #require(try await filesystem.revokeKey("/docs"))
      try await body(filesystem, &holder, task)
    }
  }

  @Test("A revoked key opens nothing written afterwards, at any depth, even before background work")
  func newWrites() async throws {
    try await self.withRevoked { filesystem, holder, _ in
      _ = try await filesystem.write(
        Array("second".utf8)[...], to: path("/docs/a/b/file"), at: 0, filesystem.asOwner)
      try await filesystem.put("/docs/a/b/new", Array("newest".utf8))
      try await filesystem.put("/docs/c/small", Array("replaced".utf8))
      try await filesystem.makeDirectory("/docs/a/fresh")
      _ = try await filesystem.move("/docs/c/small", to: "/docs/c/renamed")
      let found = try await holder.explore(try await filesystem.id("/docs"), in: filesystem.group)
      let texts = found.values.flatMap { $0 }
      for text in ["second", "newest", "replaced"] { #expect(!contains(texts, text), "\(text)") }
      for name in ["fresh", "renamed", "new"] {
        let bytes = Array(name.utf8)
        #expect(
          !texts.contains { sector in
            sector.indices.dropLast(bytes.count).contains { sector[$0...].starts(with: bytes) }
          })
      }
      // The contents are intact.
      #expect(try await filesystem.get("/docs/a/b/file").prefix(8) == Array("second".utf8) + [1, 1])
      #expect(try await filesystem.get("/docs/c/renamed") == Array("replaced".utf8))
    }
  }

  @Test("After the background work a revoked key opens nothing, and contents, times and listings are unchanged")
  func background() async throws {
    try await self.withRevoked { filesystem, holder, task in
      let names = try await filesystem.names("/docs")
      let file = try await filesystem.stat(path("/docs/a/b/file"), follow: false, for: InProcessDomain.owner)
      let content = try await filesystem.get("/docs/a/b/file")
      #expect(try await filesystem.isAnythingFormer("/docs"))
      #expect(try await filesystem.run(task) == "")
      #expect(try await !filesystem.isAnythingFormer("/docs"))
      #expect(
        try await holder.explore(try await filesystem.id("/docs"), in: filesystem.group).values.allSatisfy(\.isEmpty))
      #expect(try await filesystem.names("/docs") == names)
      let after = try await filesystem.stat(path("/docs/a/b/file"), follow: false, for: InProcessDomain.owner)
      #expect((after.modified, after.size) == (file.modified, file.size))
      #expect(try await filesystem.get("/docs/a/b/file") == content)
      #expect(try await filesystem.get("/docs/link") == Array("small".utf8))
      let figures = task.figures
      // Three directories besides /docs, two files and a link.
      #expect(figures.inodesDone == 7)
      #expect(figures.bytesDone >= 300_000)
    }
  }

  @Test("The background work skips the holes of the largest possible file", .timeLimit(.minutes(5)))
  func sparseFile() async throws {
    try await withBob { _, filesystem, _ in
      let end = TreeShape.fileByteCountMax
      try await filesystem.put("/f", [1])
      _ = try await filesystem.truncate(path("/f"), to: end, filesystem.asOwner)
      for offset in [end / 2, end - 1] {
        _ = try await filesystem.write([2], to: path("/f"), at: offset, filesystem.asOwner)
      }
      try await filesystem.grantKey("/f")
      #expect(try await filesystem.run(filesystem.revokeKey("/f")) == "")
      let content = try await filesystem.record("/f").content.part
      #expect(content.keyEpoch == 2 && content.earlierKeys.isEmpty)
      var reader = try await filesystem.openForReading(path("/f"), for: InProcessDomain.owner)
      for (offset, byte) in [(0, 1), (end / 2, 2), (end - 1, 2)] as [(UInt64, UInt8)] {
        #expect(try await reader.read(offset: offset, count: 1) == [byte])
      }
    }
  }

  @Test("Other principals keep their access and get the new key")
  func others() async throws {
    try await withBob { domain, filesystem, holder in
      var holder = holder
      let ann = try domain.principal(.user, "/people/ann")
      try await filesystem.add(ann)
      try await filesystem.makeDirectory("/docs", mode: 0o700)
      try await filesystem.put("/docs/a", Array("text".utf8), mode: 0o600)
      try await filesystem.grantKey("/docs")
      try await filesystem.grantKey("/docs", to: path("/people/ann"))
      holder.takeReadcap(of: try await filesystem.record("/docs"))
      let task = try await filesystem.revokeKey("/docs")
      #expect(try await filesystem.run(task) == "")
      #expect(try await filesystem.get("/docs/a", as: .principal(path("/people/ann"))) == Array("text".utf8))
      await #expect(throws: FilesystemError.permissionDenied) { try await filesystem.get("/docs/a", as: asBob) }
      var other = KeyHolder(ann)
      other.takeReadcap(of: try await filesystem.record("/docs"))
      let docs = try await filesystem.id("/docs")
      #expect(try await contains(other.explore(docs, in: filesystem.group).values.flatMap { $0 }, "text"))
      holder.takeReadcap(of: try await filesystem.record("/docs"))
      #expect(try await holder.explore(docs, in: filesystem.group).values.allSatisfy(\.isEmpty))
    }
  }

  @Test("Revoking the key of a single file replaces it under all of the file's names")
  func hardLinks() async throws {
    try await withBob { _, filesystem, holder in
      var holder = holder
      try await filesystem.makeDirectory("/a")
      try await filesystem.makeDirectory("/b")
      try await filesystem.put("/a/one", Array("text".utf8))
      _ = try await filesystem.makeLink(path("/a/one"), as: path("/a/two"), filesystem.asOwner)
      _ = try await filesystem.makeLink(path("/a/one"), as: path("/b/three"), filesystem.asOwner)
      try await filesystem.grantKey("/a/one")
      holder.takeReadcap(of: try await filesystem.record("/a/one"))
      #expect(try await filesystem.run(try await filesystem.revokeKey("/b/three")) == "")
      for name in ["/a/one", "/a/two", "/b/three"] {
        #expect(try await filesystem.get(name) == Array("text".utf8))
        #expect(try await !filesystem.isAnythingFormer(name))
      }
      let file = try await filesystem.id("/a/one")
      #expect(try await holder.explore(file, in: filesystem.group)[file]?.isEmpty == true)
    }
  }

  @Test("Resealing keeps holes, and processes a long file in pieces")
  func holes() async throws {
    try await withBob { _, filesystem, _ in
      try await filesystem.put("/a", [])
      _ = try await filesystem.truncate(path("/a"), to: 40 << 20, filesystem.asOwner)
      var generator = SeededRandom(seed: 5)
      let data = makeBytes(3 << 20) { _ in UInt8(truncatingIfNeeded: generator.next()) }
      for (number, start) in stride(from: 0, to: data.count, by: 1 << 20).enumerated() {
        _ = try await filesystem.write(
          data[start..<start + (1 << 20)], to: path("/a"), at: UInt64(10 << 20) + UInt64(number << 20) + 77,
          filesystem.asOwner)
      }
      try await filesystem.grantKey("/a")
      #expect(try await filesystem.run(try await filesystem.revokeKey("/a")) == "")
      #expect(try await !filesystem.isAnythingFormer("/a"))
      let content = try await filesystem.get("/a")
      #expect(content.count == 40 << 20)
      let start = (10 << 20) + 77
      #expect(content[start..<start + data.count] == data[...])
      let record = try await filesystem.record("/a")
      var tree = IntegrityTree(record.content.part)
      try await filesystem.content.loadTreeNodes(&tree, for: 0..<16, of: record.fileID, version: record.version)
      for index in UInt64(0)..<16 { #expect(try tree.leaf(at: index).isHole) }
    }
  }

  @Test("Small files and directories share the commits that reseal them")
  func commitsForSmallFiles() async throws {
    try await withBob { domain, filesystem, _ in
      let directories = ["/d"] + (0..<9).map { "/d/\($0)" }
      let files = directories.flatMap { directory in (0..<8).map { "\(directory)/f\($0)" } }
      func content(_ file: String) -> [UInt8] { Array(repeatElement(file.utf8, count: 800).joined()) }
      for directory in directories { try await filesystem.makeDirectory(directory) }
      for file in files { try await filesystem.put(file, content(file)) }
      _ = try await filesystem.makeLink(path("/d/f0"), as: path("/d/second"), filesystem.asOwner)
      try await filesystem.grantKey("/d")
      let task = try await filesystem.revokeKey("/d")
      let before = filesystem.group.status().appliedIndex
      #expect(try await filesystem.run(task) == "")
      // Each directory needs one commit for the new keys in it.
      #expect(filesystem.group.status().appliedIndex - before <= directories.count + 15)
      #expect(task?.figures.inodesDone == UInt64(directories.count + files.count + 1))
      #expect(try await !filesystem.isAnythingFormer("/d"))
      for reader in [filesystem, try await domain.filesystem(filesystem.group)] {
        for file in files { #expect(try await reader.get(file) == content(file)) }
      }
    }
  }

  @Test("A write at any moment of a rekey is kept")
  func writeDuringRekey() async throws {
    try await DelegatedSite.with(services: [.sector]) { site in
      let (root, writer) = (site.rootFilesystem, try await site.anotherRootFilesystem())
      var content = [UInt8](repeating: 7, count: 9_000)
      try await root.makeDirectory("/site/d")
      for name in ["a", "b"] { try await root.put("/site/d/\(name)", content) }
      for moment in 0..<500 {
        let task = try await root.rekey(path("/site/d"), root.asOwner).task
        site.siteGate.interrupt(after: moment) {
          await #expect(throws: Never.self) {
            try await writer.write([1], to: path("/site/d/a"), at: UInt64(moment), writer.asOwner)
          }
        }
        #expect(try await root.run(task) == "")
        guard site.siteGate.endInterruption() else { return #expect(moment > 10) }
        content[moment] = 1
        let isKept = try await root.get("/site/d/a") == content
        #expect(isKept, "moment \(moment)")
        #expect(try await !root.isAnythingFormer("/site/d"), "moment \(moment)")
      }
      Issue.record("The rekey does not end.")
    }
  }

  @Test("A rekey counts no file whose commit has failed, and another service finishes it")
  func refusedReseal() async throws {
    try await DelegatedSite.with(services: [.sector]) { site in
      let (root, content) = (site.rootFilesystem, [UInt8](repeating: 7, count: 9_000))
      try await root.makeDirectory("/site/d")
      for name in ["a", "b"] { try await root.put("/site/d/\(name)", content) }
      let task = try await root.rekey(path("/site/d"), root.asOwner).task
      // Only the commit with the files' new keys passes.
      site.siteGate.close(after: 1)
      await #expect(throws: FilesystemError.sector(.unreachable(0))) { try await root.run(task) }
      #expect(task.figures.inodesTotal == 3 && task.figures.inodesDone <= 1)
      #expect(try await root.isAnythingFormer("/site/d/a"))
      site.siteGate.open()
      let next = try await site.anotherRootFilesystem()
      #expect(try await next.run(TaskProgress(task.record)) == "")
      #expect(try await !next.isAnythingFormer("/site/d"))
      #expect(try await next.get("/site/d/b") == content)
    }
  }

  @Test("The last key of an isolated directory cannot be revoked, and isolating needs a key holder")
  func lastReader() async throws {
    try await withBob { _, filesystem, _ in
      try await filesystem.makeDirectory("/docs")
      await #expect(throws: FilesystemError.invalid(field: "is_cut_off")) {
        try await filesystem.cutOff(path("/docs"), true, filesystem.asOwner)
      }
      try await filesystem.grantKey("/docs")
      #expect(try await filesystem.cutOff(path("/docs"), true, filesystem.asOwner).isCutOff)
      await #expect(throws: FilesystemError.invalid(field: "principal")) { try await filesystem.revokeKey("/docs") }
    }
  }
}

@Suite("Replacing keys")
struct FileKeyTests {
  @Test("Another service continues the replacement after a restart")
  func restart() async throws {
    try await InProcessDomain.with { domain in
      try await domain.withFilesystem { filesystem in
        try await filesystem.makeDirectory("/docs")
        for number in 0..<20 { try await filesystem.put("/docs/\(number)", [UInt8(number)]) }
        _ = try await filesystem.rekey(path("/docs"), filesystem.asOwner)
      }
      try await domain.withFilesystem { filesystem in
        #expect(try await filesystem.isAnythingFormer("/docs"))
        let work = Task { await filesystem.runTasks() }
        defer { work.cancel() }
        var tasks: [TaskProgress] = []
        repeat {
          try await Task.sleep(for: .milliseconds(20))
          tasks = try await filesystem.tasks(at: .root, for: InProcessDomain.owner)
        } while tasks.contains { $0.figures.state != .finished }
        #expect(tasks.count == 1)
        #expect(tasks.first?.figures.problem == "")
        #expect(try await !filesystem.isAnythingFormer("/docs"))
        work.cancel()
        await work.value
      }
      try await domain.withFilesystem { (filesystem: Filesystem) async throws in
        #expect(try filesystem.group.tasks.all().isEmpty)
        for number in 0..<20 { #expect(try await filesystem.get("/docs/\(number)") == [UInt8(number)]) }
      }
    }
  }

  @Test("Removing a process replaces its keys, including that of the root directory")
  func removedProcess() async throws {
    try await InProcessDomain.withFilesystem { domain, filesystem in
      let node = try domain.principal(.process, "/node2", services: [.sector, .filesystem])
      try await filesystem.add(node)
      try await filesystem.put("/a", Array("text".utf8))
      var holder = KeyHolder(node)
      holder.takeReadcap(of: try await filesystem.record("/"))
      #expect(try await !holder.explore(.rootDirectory, in: filesystem.group).values.flatMap { $0 }.isEmpty)
      try await filesystem.removeCredential("/node2")
      #expect(try await filesystem.record("/").content.part.keyEpoch == 2)
      try await filesystem.put("/b", Array("after".utf8))
      let found = try await holder.explore(.rootDirectory, in: filesystem.group)
      #expect(!contains(found.values.flatMap { $0 }, "after"))
      let task = try #require(filesystem.tasks.unfinishedTasks.first)
      #expect(try await filesystem.run(task) == "")
      #expect(try await !filesystem.isAnythingFormer("/"))
      #expect(try await holder.explore(.rootDirectory, in: filesystem.group).values.allSatisfy(\.isEmpty))
      #expect(try await filesystem.get("/a") == Array("text".utf8))
      // Old and new services use the new key.
      #expect(try await domain.filesystem(filesystem.group).get("/b") == Array("after".utf8))
    }
  }

  @Test("Removing a user's credential revokes all granted keys")
  func removedUser() async throws {
    try await withBob { _, filesystem, holder in
      var holder = holder
      try await filesystem.makeDirectory("/docs")
      try await filesystem.put("/docs/a", Array("text".utf8))
      try await filesystem.grantKey("/docs/a")
      holder.takeReadcap(of: try await filesystem.record("/docs/a"))
      try await filesystem.removeCredential("/people/bob")
      #expect(try await filesystem.run(filesystem.tasks.unfinishedTasks.first) == "")
      #expect(try await filesystem.record("/docs/a").attributes.part.readcaps.isEmpty)
      let file = try await filesystem.id("/docs/a")
      #expect(try await holder.explore(file, in: filesystem.group)[file]?.isEmpty == true)
    }
  }

  @Test("A removal replaces the key of a moved file, even if its readcap is long gone", arguments: [false, true])
  func formerReadcap(removesDirectory: Bool) async throws {
    try await withBob { _, filesystem, _ in
      for name in ["/shared", "/private"] { try await filesystem.makeDirectory(name) }
      try await filesystem.put("/shared/file", [UInt8](repeating: 7, count: 20_000))
      try await filesystem.grantKey("/shared")
      try await filesystem.move("/shared/file", to: "/private/file")
      if removesDirectory {
        try await filesystem.remove("/shared")
      } else {
        #expect(try await filesystem.run(filesystem.revokeKey("/shared")) == "")
      }
      #expect(try await filesystem.isAnythingFormer("/private"))
      try await filesystem.removeCredential("/people/bob")
      #expect(try await filesystem.run(filesystem.unfinishedTasks().first { $0.record.revokedPrincipal != nil }) == "")
      #expect(try await !filesystem.isAnythingFormer("/private"))
    }
  }

  @Test(
    "A removal reads no file of a site unless the user had a key, and waits for a silent site",
    arguments: [false, true])
  func removalAsksSites(hadKey: Bool) async throws {
    try await DelegatedSite.with(services: [.sector]) { site in
      let root = site.rootFilesystem
      try await root.add(site.domain.principal(.user, "/ann"))
      try await root.put("/site/file", [1])
      if hadKey { try await root.grantKey("/site/file", to: path("/ann")) }
      try await root.removeCredential("/ann")
      let task = try #require(root.unfinishedTasks().first)
      site.siteGate.cutOff()
      for _ in 0..<2 {
        await #expect(throws: FilesystemError.sector(.unreachable(DelegatedSite.generation))) {
          try await root.run(task)
        }
        #expect(task.figures.inodesTotal == 0)
      }
      site.siteGate.open()
      #expect(try await root.run(task) == "")
      #expect((task.figures.inodesTotal > 0) == hadKey)
      #expect(try await root.record("/site/file").attributes.part.readcaps.isEmpty)
    }
  }

  @Test("A waiting removal names the silent site")
  func removalNamesSilentSite() async throws {
    try await DelegatedSite.with(services: [.sector]) { site in
      let root = site.rootFilesystem
      try await root.add(site.domain.principal(.user, "/ann"))
      try await root.removeCredential("/ann")
      site.siteGate.cutOff()
      let task: TaskProgress = try #require(root.tasks.startNext())
      await root.runDueTasks(from: task)
      #expect(task.figures.problem == "The cluster that stores /site does not answer.")
    }
  }

  @Test("A removal's walk spares a principal that has a credential for the same key again")
  func removalSparesReturnedPrincipal() async throws {
    try await withBob { _, filesystem, _ in
      try await filesystem.makeDirectory("/docs")
      try await filesystem.grantKey("/docs")
      let readcaps = try await filesystem.record("/docs").attributes.part.readcaps
      let holder = TaskRecord.RevokedPrincipal(principal: bob, keyID: readcaps.first?.recipientKeyID)
      let task = TaskRecord(kind: .rekey, path: path("/"), file: .rootDirectory, holder: holder, started: 1)
      var run: RekeyRun = RekeyRun(keys: filesystem.parts.keys, progress: TaskProgress(task))
      try await run.revokeReadcaps(holder, from: .rootDirectory)
      #expect(try await filesystem.record("/docs").attributes.part.readcaps.count == 1)
      try await filesystem.removeCredential("/people/bob")
      try await run.revokeReadcaps(holder, from: .rootDirectory)
      #expect(try await filesystem.record("/docs").attributes.part.readcaps.isEmpty)
    }
  }

  @Test("A user who is removed at a site loses the keys outside it, once the parent can be told")
  func removalAtSite() async throws {
    try await DelegatedSite.with { site in
      let (root, below) = (site.rootFilesystem, site.siteFilesystem)
      let sam = try site.domain.principal(.user, "/site/staff/sam")
      try await below.makeDirectory("/site/staff")
      try await below.add(sam)
      try await root.makeDirectory("/plans")
      // The root's service cannot look up the site's credentials here, as a grant would.
      let state = try #require(try await root.locateInode(root.id("/plans"))?.state)
      var edit = Edit(root, caller: InProcessDomain.owner)
      let readcap = try root.makeReadcap(
        #require(state.key), of: state.fileID, to: sam.file.claims.agreementKey, at: path("/site/staff/sam"))
      try await ReadcapChanges.add(readcap, to: state.fileID, &edit)
      _ = try await root.commit(&edit)

      try await below.removeCredential("/site/staff/sam")
      let task = try #require(below.unfinishedTasks().first)
      site.rootGate.cutOff()
      await #expect(throws: FilesystemError.self) { try await below.run(task) }
      site.rootGate.open()
      #expect(try await below.run(task) == "")
      try await RemovalReports(core: root).beginTasks(in: root.parts.tasks, as: #require(root.member))
      #expect(try ReportedRemoval.all(in: site.root).isEmpty)
      #expect(try await root.run(root.unfinishedTasks().first) == "")
      let record = try await root.record("/plans")
      #expect(record.attributes.part.readcaps.isEmpty && record.content.part.keyEpoch == 2)
    }
  }

  @Test("A cluster that may lack facts about former keys walks for its first removal only")
  func firstRemovalWalks() async throws {
    try await DelegatedSite.with { site in
      let below = site.siteFilesystem
      try await below.makeDirectory("/site/staff")
      for (user, walks) in [("/site/staff/sam", true), ("/site/staff/sue", false)] {
        try await below.add(site.domain.principal(.user, user))
        try await below.removeCredential(user)
        let task = try #require(below.unfinishedTasks().first { $0.record.revokedPrincipal?.principal == path(user) })
        #expect(try await below.run(task) == "")
        #expect((task.figures.inodesTotal > 0) == walks)
      }
    }
  }

  @Test("A grant that a removal overtakes is withdrawn")
  func grantDuringRemoval() async throws {
    try await DelegatedSite.with(services: [.sector]) { site in
      let root = site.rootFilesystem
      try await root.add(site.domain.principal(.user, "/ann"))
      try await root.put("/site/file", [1])
      // The grant has read the credential when it first asks the site.
      site.siteGate.interrupt(after: 0) {
        try? await root.removeCredential("/ann")
        for task in root.unfinishedTasks() where (try? await root.run(task)) != nil { try? await root.cancel(task) }
      }
      await #expect(throws: FilesystemError.notFound) { try await root.grantKey("/site/file", to: path("/ann")) }
      #expect(try await root.run(root.unfinishedTasks().first) == "")
      #expect(try await root.record("/site/file").attributes.part.readcaps.isEmpty)
    }
  }

  @Test("Another service learns of a new key with its next request")
  func anotherService() async throws {
    try await InProcessDomain.withTwoFilesystems { _, first, second in
      try await first.makeDirectory("/docs")
      try await first.makeDirectory("/docs/a")
      try await first.put("/docs/a/file", Array("text".utf8))
      #expect(try await second.get("/docs/a/file") == Array("text".utf8))
      for round in 0..<5 {
        let task = try await first.rekey(path(round.isMultiple(of: 2) ? "/docs" : "/"), first.asOwner).task
        #expect(try await second.get("/docs/a/file") == Array("text".utf8))
        try await second.put("/docs/a/new-\(round)", [UInt8(round)])
        _ = try await second.write([1, 2][...], to: path("/docs/a/new-\(round)"), at: nil, second.asOwner)
        #expect(try await first.run(task) == "")
        #expect(try await first.get("/docs/a/new-\(round)") == [UInt8(round), 1, 2])
      }
      #expect(try await first.names("/docs/a").count == 6)
    }
  }

  @Test("Moving a file out of a shared directory replaces its key, and moving others does not")
  func moves() async throws {
    try await withBob { _, filesystem, holder in
      var holder = holder
      for directory in ["/open", "/shared", "/shared/in", "/private"] { try await filesystem.makeDirectory(directory) }
      for directory in ["/open", "/shared/in"] { try await filesystem.put("\(directory)/file", Array("text".utf8)) }
      try await filesystem.grantKey("/shared")
      holder.takeReadcap(of: try await filesystem.record("/shared"))
      _ = try await holder.explore(try await filesystem.id("/shared"), in: filesystem.group)
      try await filesystem.move("/open/file", to: "/private/first")
      try await filesystem.move("/shared/in/file", to: "/private/second")
      for name in ["/private/first", "/private/second"] {
        _ = try await filesystem.write(Array("more".utf8)[...], to: path(name), at: 0, filesystem.asOwner)
      }
      #expect(try await filesystem.record("/private/first").content.part.keyEpoch == 1)
      #expect(try await filesystem.record("/private/second").content.part.keyEpoch == 2)
      let file = try await filesystem.id("/private/second")
      #expect(try await !contains(holder.explore(file, in: filesystem.group).values.flatMap { $0 }, "more"))
    }
  }

  @Test("A missing key is reported, and work on the directories above skips the isolated one")
  func cutOff() async throws {
    try await withBob { domain, filesystem, holder in
      var holder = holder
      try await filesystem.makeDirectory("/docs")
      try await filesystem.put("/docs/a", Array("text".utf8))
      try await filesystem.grantKey("/docs")
      let docs = try await filesystem.id("/docs")
      _ = try await filesystem.cutOff(path("/docs"), true, filesystem.asOwner)
      await #expect(throws: FilesystemError.noKey(docs)) { try await filesystem.get("/docs/a") }
      await #expect(throws: FilesystemError.noKey(docs)) { try await filesystem.put("/docs/b", [1]) }
      #expect(try await filesystem.names("/").contains("docs"))
      holder.takeReadcap(of: try await filesystem.record("/docs"))
      #expect(try await contains(holder.explore(docs, in: filesystem.group).values.flatMap { $0 }, "text"))
      let task = try await filesystem.rekey(path("/"), filesystem.asOwner).task
      #expect(try await filesystem.run(task) == "")
      #expect(try await filesystem.stat(path("/docs"), follow: false, for: InProcessDomain.owner).isCutOff)
    }
  }

  @Test("A process with the key can rejoin an isolated directory to the one above")
  func joined() async throws {
    try await InProcessDomain.withFilesystem { domain, filesystem in
      try await filesystem.makeDirectory("/docs")
      try await filesystem.put("/docs/a", Array("text".utf8))
      try await filesystem.grantKey("/docs", to: path("/node1"))
      _ = try await filesystem.cutOff(path("/docs"), true, filesystem.asOwner)
      // This process has a readcap.
      #expect(try await filesystem.get("/docs/a") == Array("text".utf8))
      try await filesystem.put("/docs/b", Array("more".utf8))
      #expect(try await !filesystem.cutOff(path("/docs"), false, filesystem.asOwner).isCutOff)
      #expect(try await filesystem.get("/docs/b") == Array("more".utf8))
      #expect(try await domain.filesystem(filesystem.group).get("/docs/a") == Array("text".utf8))
    }
  }
}

extension Array {
  fileprivate func asyncMap<Result>(_ body: (Element) async throws -> Result) async rethrows -> [Result] {
    var results: [Result] = []
    for element in self { results.append(try await body(element)) }
    return results
  }
}

@Suite("Replacing keys over two clusters")
struct CrossingKeyTests {
  private func contents(_ filesystem: Filesystem) async throws -> [String: [UInt8]] {
    var contents: [String: [UInt8]] = [:]
    for name in ["/site/a", "/site/d/b", "/site/d/linked", "/site/old"] {
      contents[name] = try await filesystem.get(name)
    }
    return contents
  }

  private func fill(_ filesystem: Filesystem) async throws {
    try await filesystem.put("/site/a", [1])
    try await filesystem.makeDirectory("/site/d")
    try await filesystem.put("/site/d/b", [2])
    _ = try await filesystem.makeLink(path("/site/a"), as: path("/site/d/linked"), filesystem.asOwner)
  }

  private static let expected: [String: [UInt8]] = [
    "/site/a": [1], "/site/d/b": [2], "/site/d/linked": [1], "/site/old": [3],
  ]

  @Test("The cluster above can replace the keys of everything that the one below stores, during writes")
  func fromAbove() async throws {
    try await DelegatedSite.with(before: { try await $0.put("/site/old", [3]) }) { site in
      let (root, below) = (site.rootFilesystem, site.siteFilesystem)
      try await self.fill(below)
      let task = try await root.rekey(path("/site"), root.asOwner).task
      #expect(try await self.contents(below) == Self.expected)
      #expect(try await root.run(task) == "")
      #expect(try await self.contents(below) == Self.expected)
      #expect(try await self.contents(site.anotherSiteFilesystem()) == Self.expected)
      for file in [try await below.id("/site/a"), try await below.id("/site/d"), try await below.id("/site/d/b")] {
        // A file with names in several directories may get a new key for each.
        #expect(try await site.site.record(file)?.content.part.keyEpoch ?? 0 >= 2)
      }
      #expect(try await root.record("/site").content.part.keyEpoch == 2)
      // Repeat it with new files written in between.
      try await below.put("/site/d/new", [4])
      #expect(try await root.run(try await root.rekey(path("/"), root.asOwner).task) == "")
      #expect(try await self.contents(below) == Self.expected)
      #expect(try await below.get("/site/d/new") == [4])
      let epochs = try await ["/site/d", "/site/d/b", "/site/d/new"].asyncMap {
        try await below.record($0).content.part.keyEpoch
      }
      #expect(epochs == [3, 3, 2])
    }
  }

  @Test("Files stay readable wherever a key replacement is interrupted, and another service completes it")
  func brokenOff() async throws {
    for gateOfRoot in [false, true] {
      for count in 0..<6 {
        try await DelegatedSite.with(before: { try await $0.put("/site/old", [3]) }) { site in
          let below = site.siteFilesystem
          try await self.fill(below)
          let root = site.rootFilesystem
          _ = try await root.rekey(path("/site"), root.asOwner)
          // The site's process writes, but one cluster accepts only this many of its commits.
          let other = try await site.anotherSiteFilesystem()
          try await other.refreshAncestors()
          let gate = gateOfRoot ? site.rootGate : site.siteGate
          gate.close(after: count)
          _ = try? await other.write([7][...], to: path("/site/d/b"), at: 1, other.asOwner)
          let task = try? await root.beginTask(.rekey, path("/site"), root.id("/site"))
          if let task { _ = try? await root.rekey(task.record, task) }
          for filesystem in [below, try await site.anotherSiteFilesystem()] {
            var contents = try await self.contents(filesystem)
            contents["/site/d/b"] = Array(contents["/site/d/b"]?.prefix(1) ?? [])
            #expect(contents == Self.expected, "\(gateOfRoot) \(count)")
          }
          gate.open()
          let again = try await root.beginTask(.rekey, path("/site"), root.id("/site"))
          #expect(try await root.rekey(again.record, again) == "", "\(gateOfRoot) \(count)")
          try await below.refreshAncestors()
          for name in ["/site/a", "/site/d", "/site/d/b"] {
            let record = try #require(await site.site.record(below.id(name)))
            #expect(record.content.part.keyEpoch >= 2 && record.content.part.earlierKeys.isEmpty, "\(name) \(count)")
          }
          #expect(try await below.write([8][...], to: path("/site/d/b"), at: 0, below.asOwner).size >= 1)
        }
      }
    }
  }

  @Test("Only its own processes have the key of an isolated directory, and they continue to work")
  func cutOff() async throws {
    try await DelegatedSite.with(before: { try await $0.put("/site/old", [3]) }) { site in
      let (root, below) = (site.rootFilesystem, site.siteFilesystem)
      try await self.fill(below)
      _ = try await root.cutOff(path("/site"), true, root.asOwner)
      try await below.refreshAncestors()
      #expect(try await self.contents(below) == Self.expected)
      try await below.put("/site/new", [5])
      #expect(try await below.get("/site/new") == [5])
      // The cluster above redirects callers to them.
      await #expect {
        try await root.get("/site/a")
      } throws: { error in
        guard case FilesystemError.redirected = error else { return false }
        return true
      }
      let state = try #require(try await root.locateInode(root.id("/site"))?.state)
      #expect(state.key == nil)
      // They can also revoke readcaps.
      let task = try await below.beginTask(.rekey, path("/site"), below.home.fileID)
      #expect(try await below.rekey(task.record, task) == "")
      #expect(try await below.record("/site/d").content.part.keyEpoch == 2)
      #expect(try await self.contents(site.anotherSiteFilesystem()) == Self.expected)
    }
  }

  @Test("An isolated directory's own processes give the key to new processes and revoke it from removed ones")
  func cutOffMembers() async throws {
    try await DelegatedSite.with(before: { try await $0.put("/site/old", [3]) }) { site in
      let (root, below) = (site.rootFilesystem, site.siteFilesystem)
      try await self.fill(below)
      let nas = try site.domain.principal(.process, "/site/nas2", services: [.sector, .filesystem])
      // Until the directory is isolated, the processes above do this.
      await #expect {
        try await below.add(nas)
      } throws: {
        if case FilesystemError.redirected(let there) = $0 { there.directory == .root } else { false }
      }
      _ = try await root.cutOff(path("/site"), true, root.asOwner)
      try await below.refreshAncestors()
      await #expect {
        try await root.add(nas)
      } throws: {
        if case FilesystemError.redirected(let there) = $0 { there.directory == path("/site") } else { false }
      }
      let admission = try await below.add(nas)
      let readcap = try #require(admission.readcap).readcap
      let home = try #require(await site.root.record(below.home.fileID))
      #expect(home.attributes.part.readcaps.contains(readcap))
      #expect(site.root.credentials.entry(path("/site/nas2"))?.directory == home.fileID)
      var holder = KeyHolder(nas)
      holder.takeReadcap(of: home)
      #expect(holder.keys.map(\.epoch) == [home.content.part.keyEpoch])

      await #expect {
        try await root.remove(path("/site/nas2"), expecting: .credential, root.asOwner)
      } throws: {
        if case FilesystemError.redirected(let there) = $0 { there.directory == path("/site") } else { false }
      }
      try await below.remove(path("/site/nas2"), expecting: .credential, below.asOwner)
      #expect(site.root.credentials.entry(path("/site/nas2")) == nil)
      // The directory has a new key that the removed process does not know.
      let now = try #require(await site.root.record(home.fileID))
      #expect(now.content.part.keyEpoch > home.content.part.keyEpoch)
      holder.takeReadcap(of: now)
      #expect(holder.keys.count == 1)
      #expect(try await self.contents(below) == Self.expected)
    }
  }
}

@Suite("Replacing keys during other changes")
struct KeyMeetingTests {
  @Test("A file linked in a directory and a subdirectory gets its new key together with the subdirectory")
  func namesBelow() async throws {
    try await withBob { domain, filesystem, _ in
      try await filesystem.makeDirectory("/a")
      try await filesystem.makeDirectory("/a/d")
      try await filesystem.put("/a/x", Array("text".utf8))
      _ = try await filesystem.makeLink(path("/a/x"), as: path("/a/d/y"), filesystem.asOwner)
      try await filesystem.put("/a/d/z", [1])
      for _ in 0..<4 {
        #expect(try await filesystem.run(try await filesystem.rekey(path("/a"), filesystem.asOwner).task) == "")
        for name in ["/a/x", "/a/d/y"] { #expect(try await filesystem.get(name) == Array("text".utf8)) }
        #expect(try await domain.filesystem(filesystem.group).get("/a/d/z") == [1])
        #expect(try await !filesystem.isAnythingFormer("/a"))
      }
    }
  }

  @Test("A file can become shorter while it is resealed")
  func shorter() async throws {
    try await withBob { _, filesystem, _ in
      try await filesystem.put("/a", [UInt8](repeating: 3, count: 400_000))
      _ = try await filesystem.rekey(path("/a"), filesystem.asOwner)
      let state = try #require(try await filesystem.locateInode(filesystem.id("/a"))?.state)
      guard case .piece(let next, _) = try await filesystem.resealPiece(of: state, from: 0, byteCountMax: 200_000)
      else {
        Issue.record("nothing was sealed anew")
        return
      }
      _ = try await filesystem.truncate(path("/a"), to: 5_000, filesystem.asOwner)
      guard case .end = try await filesystem.resealPiece(of: state, from: next, byteCountMax: 200_000) else {
        Issue.record("there is something left")
        return
      }
      #expect(try await filesystem.get("/a") == [UInt8](repeating: 3, count: 5_000))
      #expect(try await !filesystem.isAnythingFormer("/a"))
    }
  }

  @Test("The last process with the root directory's key keeps it")
  func lastProcess() async throws {
    try await withBob { _, filesystem, _ in
      try await filesystem.put("/a", [1])
      await #expect(throws: FilesystemError.invalid(field: "principal")) {
        try await filesystem.revokeKey("/", from: path("/node1"))
      }
      #expect(try await filesystem.get("/a") == [1])
      // A person's key can be revoked.
      try await filesystem.revokeKey("/", from: path("/owner"))
      #expect(try await filesystem.get("/a") == [1])
      #expect(try await !filesystem.record("/").attributes.part.readcaps.map(\.principal).contains(path("/owner")))
    }
  }

  @Test("A file moved or linked out of a directory gets a new key if the directory's key was revoked")
  func movedAfterwards() async throws {
    try await withBob { _, filesystem, holder in
      var holder = holder
      for directory in ["/shared", "/shared/in", "/private"] { try await filesystem.makeDirectory(directory) }
      for name in ["moved", "linked"] { try await filesystem.put("/shared/in/\(name)", Array("text".utf8)) }
      try await filesystem.grantKey("/shared")
      holder.takeReadcap(of: try await filesystem.record("/shared"))
      _ = try await holder.explore(try await filesystem.id("/shared"), in: filesystem.group)
      try await filesystem.revokeKey("/shared")
      try await filesystem.move("/shared/in/moved", to: "/private/moved")
      _ = try await filesystem.makeLink(path("/shared/in/linked"), as: path("/private/linked"), filesystem.asOwner)
      for name in ["moved", "linked"] {
        _ = try await filesystem.write(Array("more".utf8)[...], to: path("/private/\(name)"), at: 0, filesystem.asOwner)
        let file = try await filesystem.id("/private/\(name)")
        let opened = try await holder.explore(file, in: filesystem.group)[file] ?? []
        #expect(!contains(opened, "more"), "\(name)")
      }
    }
  }

  @Test("A file that loses its name in a shared directory gets a new key under its other names")
  func lostNames() async throws {
    try await withBob { _, filesystem, holder in
      var holder = holder
      for directory in ["/a", "/b", "/b/in", "/b/tree", "/c"] { try await filesystem.makeDirectory(directory) }
      let links = ["in/removed", "in/replaced", "in/overwritten", "in/moved", "tree/purged", "in/late", "late"]
      for (number, link) in links.enumerated() {
        try await filesystem.put("/a/\(number)", Array("text".utf8))
        _ = try await filesystem.makeLink(path("/a/\(number)"), as: path("/b/\(link)"), filesystem.asOwner)
      }
      // More directories than one commit marks.
      for number in 0..<17 {
        try await filesystem.makeDirectory("/c/\(number)")
        _ = try await filesystem.makeLink(path("/a/0"), as: path("/c/\(number)/f"), filesystem.asOwner)
      }
      try await filesystem.grantKey("/b")
      holder.takeReadcap(of: try await filesystem.record("/b"))
      _ = try await holder.explore(try await filesystem.id("/b"), in: filesystem.group)
      try await filesystem.remove("/b/in/removed")
      try await filesystem.put("/b/new", [1])
      try await filesystem.move("/b/new", to: "/b/in/replaced")
      try await filesystem.put("/b/in/overwritten", [1])
      try await filesystem.move("/b/in/moved", to: "/c/moved")
      let tree = try #require(try await filesystem.directory(at: filesystem.id("/b/tree")))
      var edit = Edit(filesystem, caller: InProcessDomain.owner)
      #expect(try await EntryRemoval.removeNames(filesystem.newestEntries(in: tree) ?? [], from: tree, &edit))
      let task = try await filesystem.revokeKey("/b")
      for name in ["/b/in/late", "/b/late"] { try await filesystem.remove(name) }
      #expect(try await filesystem.run(task) == "")
      for name in ["/c/16/f"] + links.indices.map({ "/a/\($0)" }) {
        _ = try await filesystem.write(Array("more".utf8)[...], to: path(name), at: 0, filesystem.asOwner)
        let file = try await filesystem.id(name)
        #expect(try await holder.explore(file, in: filesystem.group)[file]?.isEmpty == true, "\(name)")
        #expect(try await filesystem.get(name) == Array("more".utf8))
      }
    }
  }

  @Test("After a directory has left a shared one, writes through hard links elsewhere use keys that stay secret")
  func linksOfMovedDirectory() async throws {
    try await withBob { _, filesystem, holder in
      var holder = holder
      let (uses, owner) = (["path", "open", "attribute"], filesystem.asOwner)
      for directory in ["/a", "/b", "/c"] { try await filesystem.makeDirectory(directory) }
      try await filesystem.grantKey("/b")
      for use in uses {
        for directory in ["/b/\(use)", "/b/\(use)/in"] { try await filesystem.makeDirectory(directory) }
        try await filesystem.put("/b/\(use)/in/f", [1])
        _ = try await filesystem.makeLink(path("/b/\(use)/in/f"), as: path("/a/\(use)"), owner)
        _ = try await filesystem.write([2], to: path("/a/\(use)"), at: 0, owner)
        #expect(try await filesystem.record("/a/\(use)").content.part.keyEpoch == 2)
        // The name that the write has cached becomes stale.
        try await filesystem.move("/b/\(use)/in", to: "/b/\(use)/deep")
      }
      holder.takeReadcap(of: try await filesystem.record("/b"))
      _ = try await holder.explore(try await filesystem.id("/b"), in: filesystem.group)
      let process = OpenFilesTests.Process(filesystem)
      let open = try await process.open("/a/open")
      for use in uses {
        try await filesystem.move("/b/\(use)", to: "/c/\(use)")
        let link = path("/a/\(use)")
        for _ in 0..<2 {
          switch use {
          case "path": _ = try await filesystem.write([3], to: link, at: 0, owner)
          case "open": _ = try await process.files.write([3], to: open, at: 0, owner)
          default: _ = try await filesystem.changeExtendedAttribute("user.a", of: link, follow: true, .set([3]), owner)
          }
        }
        // Bob looks for new keys in the directories that he knew.
        for directory in ["/c/\(use)", "/c/\(use)/deep"] {
          _ = try await holder.explore(try await filesystem.id(directory), in: filesystem.group)
        }
        let key = try #require(try await filesystem.locateInode(filesystem.id("/a/\(use)"))?.state.key)
        #expect(key.epoch == 3 && !holder.keys.contains(key), "\(use)")
        #expect(try await filesystem.get("/c/\(use)/deep/f") == [use == "attribute" ? 2 : 3])
      }
      await process.end()
    }
  }

  @Test("Without shared keys, a file gets a new key only if it ends up in an isolated directory")
  func lostNamesWithoutSharing() async throws {
    try await withBob { _, filesystem, _ in
      for directory in ["/a", "/b", "/cut"] { try await filesystem.makeDirectory(directory) }
      try await filesystem.grantKey("/cut", to: path("/node1"))
      _ = try await filesystem.cutOff(path("/cut"), true, filesystem.asOwner)
      for (name, epoch) in [("/b/linked", 1), ("/cut/linked", 2), ("/cut/moved", 2)] {
        try await filesystem.put("/a/f", [1])
        if name == "/cut/moved" {
          try await filesystem.move("/a/f", to: name)
        } else {
          _ = try await filesystem.makeLink(path("/a/f"), as: path(name), filesystem.asOwner)
          try await filesystem.remove("/a/f")
        }
        _ = try await filesystem.write([2], to: path(name), at: 0, filesystem.asOwner)
        #expect(try await filesystem.record(name).content.part.keyEpoch == UInt32(epoch), "\(name)")
      }
    }
  }

  @Test("A directory's readcap neither opens isolated directories below it nor allows writing")
  func cutOffBelow() async throws {
    try await withBob { _, filesystem, _ in
      try await filesystem.makeDirectory("/docs")
      try await filesystem.makeDirectory("/docs/secret", mode: 0o700)
      try await filesystem.makeDirectory("/docs/closed", mode: 0o700)
      try await filesystem.put("/docs/secret/a", [1], mode: 0o644)
      try await filesystem.put("/docs/closed/a", [2], mode: 0o666)
      try await filesystem.grantKey("/docs/secret", to: path("/node1"))
      _ = try await filesystem.cutOff(path("/docs/secret"), true, filesystem.asOwner)
      try await filesystem.grantKey("/docs")
      await #expect(throws: FilesystemError.permissionDenied) { try await filesystem.get("/docs/secret/a", as: asBob) }
      #expect(try await filesystem.get("/docs/closed/a", as: asBob) == [2])
      await #expect(throws: FilesystemError.permissionDenied) {
        try await filesystem.write([3][...], to: path("/docs/closed/a"), at: 0, OperationContext(caller: asBob))
      }
      // The owner of a directory may not own all later contents, so it cannot grant the key.
      let ann = try await filesystem.setAttributes(
        path("/docs/closed"), follow: false,
        {
          var change = AttributeChange()
          change.owner = bob
          return change
        }(), filesystem.asOwner)
      #expect(ann.rules.owner == bob)
      await #expect(throws: FilesystemError.permissionDenied) {
        try await filesystem.grantPermission(
          path("/docs/closed"), to: .principal(bob), .read, withKey: true, OperationContext(caller: asBob))
      }
    }
  }

  @Test("The owner of a file in a closed directory can overwrite it, but not create others there")
  func overwriting() async throws {
    try await withBob { _, filesystem, _ in
      try await filesystem.makeDirectory("/closed", mode: 0o700)
      try await filesystem.put("/closed/a", [1])
      var change = AttributeChange()
      change.owner = bob
      _ = try await filesystem.setAttributes(path("/closed/a"), follow: false, change, filesystem.asOwner)
      let request = OperationContext(caller: asBob)
      let long = [UInt8](repeating: 5, count: 5 << 20)
      await #expect(throws: FilesystemError.permissionDenied) {
        try await filesystem.put("/closed/new", long, as: request)
      }
      for start in stride(from: 0, to: long.count, by: 1 << 20) {
        _ = try await filesystem.write(
          long[start..<start + (1 << 20)], to: path("/closed/a"), at: UInt64(start), request)
      }
      try await filesystem.put("/closed/a", Array(long.reversed()), as: request)
      #expect(try await filesystem.get("/closed/a", as: asBob) == Array(long.reversed()))
    }
  }

  @Test("Repeating a key replacement does not replace the key again")
  func repeated() async throws {
    try await withBob { _, filesystem, _ in
      try await filesystem.makeDirectory("/docs")
      let session = try await filesystem.group.openSession(owner: path("/owner"))
      for (number, name) in ["/docs", "/"].enumerated() {
        let request = OperationContext(
          caller: InProcessDomain.owner, operation: OperationID(session: session, sequence: UInt64(number + 1)))
        let first = try await filesystem.rekey(path(name), request).info
        let second = try await filesystem.rekey(path(name), request).info
        #expect((first.keyEpoch, second.keyEpoch) == (2, 2), "\(name)")
      }
      #expect(filesystem.tasks.unfinishedTasks.count == 2)
    }
  }

  @Test("Concurrent revocations all take effect")
  func together() async throws {
    try await withBob { _, filesystem, _ in
      for round in 0..<8 {
        let name = "/file-\(round)"
        try await filesystem.put(name, [1])
        let others = ["/people/bob", "/owner", "/node1"].map { AccessEntry.Subject.principal(path($0)) }
        for other in others {
          _ = try await filesystem.grantPermission(path(name), to: other, .read, withKey: false, filesystem.asOwner)
        }
        await withTaskGroup(of: Void.self) { group in
          for other in others {
            group.addTask { _ = try? await filesystem.revoke(path(name), from: other, filesystem.asOwner) }
          }
        }
        #expect(try await filesystem.record(name).attributes.part.rules.entries.isEmpty)
      }
    }
  }

  @Test("Retiring a trusted process replaces all keys, and seals no sector again")
  func keysOnly() async throws {
    try await withBob { domain, filesystem, _ in
      let bytes = [UInt8](repeating: 7, count: 20_000)
      try await filesystem.put("/people/file", bytes)
      for (keysOnly, epoch) in [(true, UInt32(2)), (false, 3)] {
        try await filesystem.add(domain.principal(.process, "/old\(epoch)", services: [.filesystem]))
        try await filesystem.parts.removals.remove(
          path("/old\(epoch)"), expecting: .credential, keysOnly: keysOnly, filesystem.asOwner)
        // Run the stored task, as the next leader would.
        let (id, stored) = try #require(try filesystem.group.tasks.all().first)
        #expect(try await filesystem.run(TaskProgress(TaskRecord(id: id, bytes: stored))) == "")
        try await filesystem.setTask(id, [])
        let record = try await filesystem.record("/people/file")
        var tree = IntegrityTree(record.content.part)
        try await filesystem.content.loadTreeNodes(&tree, for: 0..<5, of: record.fileID, version: record.version)
        let resealedCount = try (UInt64(0)..<5).count { try tree.leaf(at: $0).epoch == epoch }
        #expect(record.content.part.keyEpoch == epoch && resealedCount == (keysOnly ? 0 : 5))
        #expect(try await filesystem.get("/people/file") == bytes)
      }
      await #expect(throws: FilesystemError.invalid(field: "keys_only")) {
        try await filesystem.parts.removals.remove(bob, expecting: .credential, keysOnly: true, filesystem.asOwner)
      }
    }
  }

  @Test("After trusted processes were retired, a removal reseals just what its principal could open", arguments: 0...2)
  func afterKeysOnly(finishedEarlier: Int) async throws {
    try await withBob { domain, filesystem, _ in
      func runTasks() async throws {
        let tasks = try filesystem.group.tasks.all().map { try TaskRecord(id: $0, bytes: $1) }
        for task in tasks.sorted(by: { $0.started < $1.started }) {
          #expect(try await filesystem.run(TaskProgress(task)) == "")
          try await filesystem.setTask(task.id, [])
        }
      }
      for name in ["/docs", "/other"] { try await filesystem.makeDirectory(name) }
      for name in ["/docs/a", "/docs/moved", "/other/granted", "/other/closed"] {
        try await filesystem.put(name, [UInt8](repeating: 7, count: 20_000))
      }
      for name in ["/docs", "/other/granted"] { try await filesystem.grantKey(name) }
      try await filesystem.move("/docs/moved", to: "/other/moved")
      for number in 0..<2 {
        try await filesystem.add(domain.principal(.process, "/old\(number)", services: [.filesystem]))
        try await filesystem.parts.removals.remove(
          path("/old\(number)"), expecting: .credential, keysOnly: true, filesystem.asOwner)
        if number < finishedEarlier { try await runTasks() }
      }
      try await filesystem.parts.removals.remove(bob, expecting: .credential, filesystem.asOwner)
      try await runTasks()
      for name in ["/docs", "/other/granted", "/other/moved"] {
        #expect(try await !filesystem.isAnythingFormer(name), "\(name)")
      }
      #expect(try await filesystem.isAnythingFormer("/other/closed"))
      _ = try await filesystem.run(filesystem.rekey(path("/"), filesystem.asOwner).task)
      #expect(try await !filesystem.isAnythingFormer("/other"))
    }
  }

  @Test("A process removed from a delegated directory loses the directory's key")
  func removedBelow() async throws {
    try await DelegatedSite.with(before: { try await $0.put("/site/old", [3]) }) { site in
      let (root, below) = (site.rootFilesystem, site.siteFilesystem)
      try await root.add(site.domain.principal(.process, "/site/nas2", services: [.sector, .filesystem]))
      try await below.refreshAncestors()
      await #expect {
        try await below.removeCredential("/site/nas2")
      } throws: { error in
        guard case FilesystemError.redirected = error else { return false }
        return true
      }
      try await root.removeCredential("/site/nas2")
      let record = try await root.record("/site")
      #expect(record.content.part.keyEpoch == 2)
      #expect(record.attributes.part.readcaps.map(\.principal) == [path("/site/nas1")])
      try await below.refreshAncestors()
      try await below.put("/site/new", [4])
      #expect(try await below.get("/site/old") == [3])
      #expect(try await below.get("/site/new") == [4])
    }
  }
}
