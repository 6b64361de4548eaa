// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Foundation
import Synchronization
import TestSupport
import Testing
import Trust

@testable import Mount

@Suite("A mount with files on this machine")
struct OfflineTreeTests {
  private static let root = PathAndFileID(.root)

  private func errno(_ body: () async throws -> Void) async -> Int32? {
    do {
      try await body()
      return nil
    } catch { return MountErrno(error).errorNumber }
  }

  @Test("A file that the domain lists but cannot describe keeps its copy, even if it was replaced")
  func undescribed() async throws {
    let kept = try KeptDomain()
    for path in ["/a", "/b"] { try await kept.write("old", to: path) }
    try await kept.synchronized { synchronizer in
      kept.domain.omitsInfo.withLock { $0 = true }
      try await kept.domain.remove(TreePath(parsing: "/b"), .file)
      for path in ["/b", "/c"] { try await kept.write("new", to: path) }
      kept.report(try kept.event(.created, "/c"))
      try await eventually { synchronizer.status.fileCount == 3 }
    }
    await kept.setConnected(false)
    for path in ["/a", "/b"] {
      #expect(try await kept.tree.describe(PathAndFileID(TreePath(parsing: path))).size == 3)
      #expect(try await kept.read(path) == "old")
    }
    #expect(await self.errno { _ = try await kept.read("/c") } == ENETUNREACH)
  }

  @Test("Without a connection, everything can be read, and nothing can be changed")
  func offline() async throws {
    let kept = try KeptDomain()
    _ = try await kept.domain.makeDirectory(TreePath(parsing: "/d"), mode: 0o755)
    try await kept.write("one", to: "/a")
    try await kept.write("two", to: "/d/b")
    _ = try await kept.domain.makeSymbolicLink(TreePath(parsing: "/l"), to: "d/b")
    try await kept.synchronized { synchronizer in
      let status = synchronizer.status
      #expect(status.isReachable && status.fileCount == 2 && status.keptFileCount == 2, "\(status)")
    }
    await kept.setConnected(false)
    let calls = kept.domain.calls.count
    #expect(try await kept.read("/a") == "one")
    #expect(try await kept.read("/d/b") == "two")
    let page = try await kept.tree.list(Self.root, after: nil, includesInfo: true)
    #expect(Set(page.entries.map(\.name)) == ["a", "d", "l"] && page.nextCursor == nil)
    #expect(page.entries.first { $0.name == "a" }?.info?.size == 3)
    #expect(try await kept.tree.readSymbolicLink(PathAndFileID(TreePath(parsing: "/l"))) == "d/b")
    #expect(await self.errno { _ = try await kept.read("/missing") } == ENOENT)
    let new = PathAndFileID(try TreePath(parsing: "/new"))
    #expect(await self.errno { _ = try await kept.tree.makeDirectory(new, mode: 0o755, unix: nil) } == EROFS)
    let file = PathAndFileID(try TreePath(parsing: "/a"))
    #expect(await self.errno { _ = try await kept.tree.open(file, writes: true, creation: nil) } == EROFS)
    #expect(await self.errno { try await kept.tree.remove(file, .file, for: .init()) } == EROFS)
    #expect(kept.domain.calls.count == calls)
    #expect(kept.tree.guaranteedUnchangedDuration > .zero)
    await kept.setConnected(true)
    #expect(kept.tree.guaranteedUnchangedDuration == .zero)
    _ = try await kept.tree.makeDirectory(new, mode: 0o755, unix: nil)
    #expect(try kept.domain.info("/new").type == .directory)
  }

  @Test("An open file goes on when the connection is lost, and when it comes back")
  func openFile() async throws {
    let kept = try KeptDomain()
    try await kept.write("text", to: "/a")
    try await kept.synchronized { _ in }
    let place = PathAndFileID(try TreePath(parsing: "/a"))
    let live = try await kept.tree.open(place, writes: false, creation: nil)
    kept.domain.hold("file.read")
    async let read = live.read(at: 0, count: 4, since: nil)
    try await eventually { kept.domain.heldCount("file.read") == 1 }
    async let disconnected: Void = kept.setConnected(false)
    // The memory domain cannot cancel a held call.
    try await eventually { !kept.reachability.isReachable }
    kept.domain.release("file.read")
    await disconnected
    _ = try? await read
    #expect(live.isLost == false)
    await #expect(throws: BlocktreeError.self) { try await live.read(at: 0, count: 4, since: nil) }
    let offline = try await kept.tree.reopenWithoutLocks(place, writes: false, after: live)
    #expect(try await offline.read(at: 1, count: 2, since: nil).bytes == Array("ex".utf8))
    #expect(!offline.isLost)
    await kept.setConnected(true)
    #expect(offline.isLost)
    let again = try await kept.tree.reopenWithoutLocks(place, writes: false, after: offline)
    #expect(try await again.read(at: 0, count: 4, since: nil).bytes == Array("text".utf8))
  }

  @Test("Changes are copied at once, and removed and refused files disappear")
  func changes() async throws {
    let kept = try KeptDomain()
    try await kept.write("one", to: "/a")
    try await kept.write("secret", to: "/b")
    try await kept.write("gone", to: "/c")
    try await kept.synchronized { synchronizer in
      try await kept.write("two", to: "/a")
      kept.report(try kept.event(.changed, "/a"))
      try await eventually { try await kept.keeps("two", at: "/a") && synchronizer.status.waitingFileCount == 0 }

      let reads = kept.domain.count("file.read")
      _ = try await kept.domain.setAttributes(TreePath(parsing: "/a"), AttributeChanges(mode: 0o600))
      kept.report(try kept.event(.attributes, "/a"))
      let place = PathAndFileID(try TreePath(parsing: "/a"))
      try await eventually { try await kept.copy.describe(place).mode == 0o600 }
      #expect(kept.domain.count("file.read") == reads, "The content has not changed.")

      _ = try await kept.domain.setAttributes(TreePath(parsing: "/b"), AttributeChanges(mode: 0))
      kept.report(try kept.event(.attributes, "/b"))
      try await eventually { try await !kept.keeps("secret", at: "/b") }

      let removed = try kept.event(.removed, "/c")
      let usage = kept.copy.store.byteCount
      try await kept.domain.remove(TreePath(parsing: "/c"), .file)
      kept.report(removed)
      try await eventually { kept.copy.store.byteCount < usage && synchronizer.status.fileCount == 2 }
    }
  }

  @Test("A replaced file stays readable until the new one is copied")
  func replacedFile() async throws {
    let kept = try KeptDomain()
    try await kept.write("one", to: "/a")
    try await kept.synchronized { _ in
      try await kept.write("two", to: "/new")
      try await kept.domain.rename(TreePath(parsing: "/new"), to: TreePath(parsing: "/a"), replaces: true)
      kept.domain.hold("file.read")
      defer { kept.domain.release("file.read") }
      kept.report(try kept.event(.changed, "/a"))
      try await eventually { kept.domain.heldCount("file.read") == 1 }
      #expect(try await kept.keeps("one", at: "/a"))

      // The next mount reads the directory from the disk, and begins with a cleanup.
      let reopened = OfflineCopy(kept.copy.store, of: .root)
      #expect(try reopened.removeUnused(abandoning: []).removedCount == 0)
      let (content, _) = try await reopened.open(PathAndFileID(TreePath(parsing: "/a")))
      #expect(try content.read(at: 0, count: 10) == Array("one".utf8))

      kept.domain.release("file.read")
      try await eventually { try await kept.keeps("two", at: "/a") }
    }
  }

  @Test("A file is deleted from the copy if the user may not read the file that replaces it")
  func replacedByClosedFile() async throws {
    let kept = try KeptDomain()
    try await kept.write("one", to: "/a")
    try await kept.synchronized { _ in
      try await kept.write("two", to: "/new")
      _ = try await kept.domain.setAttributes(TreePath(parsing: "/new"), AttributeChanges(mode: 0))
      try await kept.domain.rename(TreePath(parsing: "/new"), to: TreePath(parsing: "/a"), replaces: true)
      kept.report(try kept.event(.changed, "/a"))
      try await eventually { try await !kept.keeps("one", at: "/a") }
    }
  }

  @Test("Permissions are checked again after a change above the mounted directory")
  func closedAbove() async throws {
    let kept = try KeptDomain(root: TreePath(parsing: "/d"))
    _ = try await kept.domain.makeDirectory(kept.copy.root, mode: 0o755)
    try await kept.write("secret", to: "/d/a")
    try await kept.synchronized { synchronizer in
      try await eventually("the first check has ended") { kept.domain.count("describe") > 4 }
      #expect(synchronizer.status.keptFileCount == 1)
      try kept.domain.edit("/d/a") { $0.mode = 0 }
      try kept.domain.edit("/") { $0.mode = 0o700 }
      try await eventually { synchronizer.status.keptFileCount == 0 }
    }
  }

  @Test("A new session checks one of the unchanged files with equal permissions, and all if that is refused")
  func unchangedFiles() async throws {
    let kept = try KeptDomain()
    for number in 0..<20 { try await kept.write("text", to: "/\(number)") }
    try await kept.synchronized { _ in }
    var before = kept.domain.count("read")
    try await kept.synchronized { #expect($0.status.keptFileCount == 20) }
    #expect(kept.domain.count("read") - before == 1)
    before = kept.domain.count("read")
    kept.domain.refusesReads.withLock { $0 = true }
    try await kept.synchronized { #expect($0.status.keptFileCount == 0) }
    #expect(kept.domain.count("read") - before == 20)
  }

  @Test("Files beyond the limit are reported, and all others are kept")
  func limit() async throws {
    let kept = try KeptDomain(limit: 20_000)
    try await kept.write(String(repeating: "x", count: 30_000), to: "/large")
    try await kept.write("small", to: "/small")
    try await kept.synchronized { synchronizer in
      #expect(synchronizer.status.tooLargeFileCount == 1 && synchronizer.status.keptFileCount == 1)
      #expect(kept.notes.withLock { $0 }.contains { $0.contains("--keep-size") })
    }
    await kept.setConnected(false)
    #expect(try await kept.read("/small") == "small")
    #expect(await self.errno { _ = try await kept.read("/large") } == ENETUNREACH)
    #expect(try await kept.tree.describe(PathAndFileID(TreePath(parsing: "/large"))).size == 30_000)
  }
}
