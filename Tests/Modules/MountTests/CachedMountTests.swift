// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Foundation
import Support
import TestSupport
import Testing
import Trust

@testable import FUSE
@testable import Mount

@Suite("A mount with a cache")
struct CachedMountTests {
  private static let long = Duration.seconds(600)

  /// Another machine's directory with the files `0` to `6`, which fill three pages of a listing.
  private static func directory(_ mount: Mounted) async throws -> FUSENode {
    _ = try await mount.tree.makeDirectory(TreePath(parsing: "/d"), mode: 0o755)
    for name in 0..<7 { _ = try await mount.tree.makeFile(TreePath(parsing: "/d/\(name)"), mode: 0o644) }
    return try await mount.entry(.lookup(name: "d")).node
  }

  private static func lookUp(_ name: String, _ mount: Mounted, in node: FUSENode) async -> FUSEReply {
    await mount.ask(.lookup(name: Array(name.utf8)), in: node)
  }

  private static func isOpen(_ mount: Mounted) -> Bool {
    mount.filesystem.state.withLock { !$0.files.all.isEmpty }
  }

  private static func release(_ file: Mounted.File, _ mount: Mounted) async throws {
    #expect(await mount.ask(.flush(file.handle, .init(rawValue: 1)), in: file.node) == .done)
    #expect(await mount.ask(.release(file.handle, flags: 0, flock: nil), in: file.node) == .done)
    try await eventually { !Self.isOpen(mount) }
  }

  @Test("After a listing, lookups need no requests, not even for missing names")
  func listing() async throws {
    try await Mounted.run(cacheTime: Self.long) { mount in
      let node = try await Self.directory(mount)
      #expect(try await mount.names(of: node).count == 9)
      let calls = mount.tree.calls
      for name in 0..<7 { _ = try await mount.entry(.lookup(name: Array("\(name)".utf8)), in: node) }
      #expect(await Self.lookUp("none", mount, in: node) == .failed(ENOENT))
      #expect(try await mount.names(of: node).count == 9)
      #expect(mount.tree.calls == calls)
    }
  }

  @Test("A program that looks up one file after another causes a listing, and a single lookup does not")
  func ahead() async throws {
    try await Mounted.run(cacheTime: Self.long) { mount in
      let node = try await Self.directory(mount)
      var previousStart = ContinuousClock.now
      _ = try await mount.entry(.lookup(name: "0"), in: node)
      #expect(mount.tree.calls.suffix(2) == ["describe", "describe"])
      // On a busy machine, two lookups can be too far apart to belong together.
      for name in 1..<7 {
        let start = ContinuousClock.now
        _ = try await mount.entry(.lookup(name: Array("\(name)".utf8)), in: node)
        if previousStart.duration(to: .now) < ListingPrefetch.relatedLookupIntervalMax { break }
        previousStart = start
      }
      let directory = try #require(mount.filesystem.reference(to: node))
      try await eventually {
        mount.filesystem.cache.with { $0.entries(of: directory, at: $1)?.count } == 7
      }
      let calls = mount.tree.calls
      #expect(mount.tree.count("list") == 3)
      for name in 0..<7 { _ = try await mount.entry(.lookup(name: Array("\(name)".utf8)), in: node) }
      #expect(await Self.lookUp("none", mount, in: node) == .failed(ENOENT))
      #expect(mount.tree.calls == calls)
    }
  }

  @Test("The mount's own changes are visible at once")
  func changes() async throws {
    try await Mounted.run(cacheTime: Self.long) { mount in
      let node = try await Self.directory(mount)
      _ = try await mount.names(of: node)
      _ = try await mount.entry(.mkdir(name: "new", mode: 0o755), in: node)
      #expect(await mount.ask(.unlink(name: "0"), in: node) == .done)
      #expect(await mount.ask(.rename(name: "1", directory: node, newName: "2", []), in: node) == .done)
      let linked = try await mount.entry(.lookup(name: "3"), in: node)
      _ = try await mount.entry(.link(existing: linked.node, name: "link"), in: node)
      let file = try await mount.open(try await mount.entry(.lookup(name: "4"), in: node).node, O_WRONLY)
      try await mount.write(file, "text", at: 0)

      #expect(try await mount.entry(.lookup(name: "new"), in: node).attributes.mode == 0o040755)
      #expect(await Self.lookUp("0", mount, in: node) == .failed(ENOENT))
      #expect(await Self.lookUp("1", mount, in: node) == .failed(ENOENT))
      let renamed = try mount.tree.info("/d/2").id.inodeNumber
      #expect(try await mount.entry(.lookup(name: "2"), in: node).attributes.inode == renamed)
      #expect(try await mount.entry(.lookup(name: "3"), in: node).attributes.linkCount == 2)
      #expect(try await mount.entry(.lookup(name: "4"), in: node).attributes.size == 4)
      var change = FUSEAttributeChange()
      change.mode = 0o600
      _ = try await mount.attributes(.setattr(change), of: linked.node)
      #expect(try await mount.entry(.lookup(name: "link"), in: node).attributes.mode == 0o100600)
      let names = try await mount.names(of: node).map { String(decoding: $0, as: UTF8.self) }.sorted()
      #expect(names == [".", "..", "2", "3", "4", "5", "6", "link", "new"])
    }
  }

  @Test("An operation that fails because of another machine's change updates the cache")
  func failures() async throws {
    try await Mounted.run(cacheTime: Self.long) { mount in
      let node = try await Self.directory(mount)
      _ = try await mount.names(of: node)
      let file = try await mount.entry(.lookup(name: "0"), in: node)
      // Another machine removes everything and creates it again.
      for name in 0..<7 { try await mount.tree.remove(TreePath(parsing: "/d/\(name)"), .file) }
      try await mount.tree.remove(TreePath(parsing: "/d"), .directory)
      _ = try await mount.tree.makeDirectory(TreePath(parsing: "/d"), mode: 0o755)
      _ = try await mount.tree.makeFile(TreePath(parsing: "/d/0"), mode: 0o600)
      #expect(await mount.ask(.open(flags: O_RDONLY, clearsSetID: false), in: file.node) == .failed(ESTALE))
      #expect(await mount.ask(.link(existing: file.node, name: "link")) == .failed(ESTALE))
      // The kernel then looks up everything again.
      let present = try await mount.entry(.lookup(name: "d"))
      #expect(present.node != node)
      #expect(try await mount.entry(.lookup(name: "0"), in: present.node).attributes.mode == 0o100600)
      _ = try await mount.tree.makeFile(TreePath(parsing: "/d/made"), mode: 0o644)
      _ = try await mount.names(of: present.node)
      try await mount.tree.remove(TreePath(parsing: "/d/made"), .file)
      #expect(await mount.ask(.unlink(name: "made"), in: present.node) == .failed(ENOENT))
      #expect(await Self.lookUp("made", mount, in: present.node) == .failed(ENOENT))
    }
  }

  @Test("A cached name does not let a program empty a file that another machine has renamed")
  func renamed() async throws {
    try await Mounted.run(cacheTime: Self.long) { mount in
      let file = try await mount.create("f", O_WRONLY)
      try await mount.write(file, "text", at: 0)
      try await Self.release(file, mount)
      try await mount.tree.rename(TreePath(parsing: "/f"), to: TreePath(parsing: "/kept"), replaces: false)
      let open = FUSEOperation.open(flags: O_WRONLY | O_TRUNC, clearsSetID: false)
      #expect(await mount.ask(open, in: file.node, by: 7) == .failed(ESTALE))
      #expect(await Self.lookUp("f", mount, in: .root) == .failed(ENOENT))
      #expect(try mount.tree.content("/kept") == Array("text".utf8))
    }
  }

  @Test("A program cannot remove newer content than it has read")
  func movedOut() async throws {
    try await Mounted.run(cacheTime: Self.long) { mount in
      let (path, thread) = (try TreePath(parsing: "/f"), UInt32(getpid()))
      _ = try await mount.tree.makeFile(path, mode: 0o644)
      _ = try await mount.tree.truncate(path, to: 1)
      let node = try await mount.entry(.lookup(name: "f")).node
      let reply = await mount.ask(.open(flags: O_RDONLY, clearsSetID: false), in: node, by: thread)
      guard case .opened(let opened) = reply else { throw TestError("open") }
      _ = await mount.ask(.release(opened.handle, flags: 0, flock: nil), in: node)
      _ = try await mount.tree.truncate(path, to: 2)
      for _ in 0..<2 { #expect(await mount.ask(.unlink(name: "f"), by: thread) == .failed(ESTALE)) }
      #expect(await mount.ask(.unlink(name: "f"), by: thread) == .done)
    }
  }

  @Test("A file stays if another program has copied outdated content from the cache")
  func copiedOut() async throws {
    try await Mounted.run(cacheTime: Self.long, keepsFiles: false) { mount in
      let path = try TreePath(parsing: "/f")
      _ = try await mount.tree.makeFile(path, mode: 0o644)
      _ = try await mount.tree.truncate(path, to: 1)
      let node = try await mount.entry(.lookup(name: "f")).node
      let reader = try await mount.open(node, O_RDONLY)
      #expect(try await mount.read(reader) == [0])
      try await Self.release(reader, mount)
      _ = try await mount.tree.truncate(path, to: 2)
      try await Self.release(try await mount.open(node, O_RDONLY), mount)
      #expect(await mount.ask(.unlink(name: "f"), by: 7) == .failed(ESTALE))
      try await Self.release(try await mount.open(node, O_RDONLY), mount)
      #expect(await mount.ask(.unlink(name: "f"), by: 7) == .done)
    }
  }

  @Test("A new file takes two requests, its first read one, further reads none, and its removal then two")
  func questions() async throws {
    try await Mounted.run(cacheTime: Self.long, keepsFiles: false) { mount in
      let node = try await mount.entry(.mkdir(name: "d", mode: 0o755)).node
      #expect(await Self.lookUp("f", mount, in: node) == .failed(ENOENT))
      let create = FUSEOperation.create(name: "f", mode: 0o100644, flags: O_WRONLY | O_EXCL, clearsSetID: false)
      guard case .created(let entry, let opened) = await mount.ask(create, in: node) else { throw TestError("create") }
      let file = Mounted.File(node: entry.node, handle: opened.handle, flags: O_WRONLY, options: opened.options)
      try await mount.write(file, "text", at: 0)
      try await Self.release(file, mount)
      #expect(try await mount.entry(.lookup(name: "f"), in: node).attributes.size == 4)
      #expect(try await mount.attributes(of: entry.node).size == 4)
      #expect(mount.tree.calls == ["makeDirectory", "open", "file.write"])

      for isAgain in [false, true] {
        let reader = try await mount.open(entry.node, O_RDONLY)
        #expect(reader.options == (isAgain ? .keepsCache : []))
        if !isAgain { #expect(try await mount.read(reader) == Array("text".utf8)) }
        try await Self.release(reader, mount)
        #expect(mount.tree.calls.dropFirst(3) == ["read"])
      }
      #expect(await mount.ask(.unlink(name: "f"), in: node) == .done)
      #expect(await Self.lookUp("f", mount, in: node) == .failed(ENOENT))
      #expect(mount.tree.calls.dropFirst(4) == ["describe", "remove"])
    }
  }

  @Test("An open file stays readable after another machine replaced it, from the kernel's cache if complete")
  func replaced() async throws {
    // Each file has its own mount: a second lookup would start a listing in the background, which counts as a call.
    for (name, size) in [("whole", 4_096), ("part", 4_097)] {
      try await Mounted.run(cacheTime: Self.long, keepsFiles: false) { mount in
        let path = try TreePath(parsing: "/\(name)")
        _ = try await mount.tree.makeFile(path, mode: 0o644)
        _ = try await mount.tree.truncate(path, to: UInt64(size))
        let node = try await mount.entry(.lookup(name: Array(name.utf8))).node
        let first = try await mount.open(node, O_RDONLY)
        #expect(try await mount.read(first).count == 4_096)
        try await Self.release(first, mount)
        let calls = mount.tree.calls
        let again = try await mount.open(node, O_RDONLY)
        #expect(again.options == .keepsCache)
        #expect(mount.tree.calls.dropFirst(calls.count) == (name == "whole" ? [] : ["read"]))
        _ = try await mount.tree.makeFile(TreePath(parsing: "/new"), mode: 0o644)
        try await mount.tree.rename(TreePath(parsing: "/new"), to: path, replaces: true)
        // Earlier answers no longer count.
        mount.filesystem.dropFromCache(node)
        #expect(try await mount.attributes(of: node).size == UInt64(size))
        try await Self.release(again, mount)
      }
    }
  }

  @Test("The kernel keeps cached pages only for the same version", arguments: [0, 600])
  func pages(seconds: Int) async throws {
    try await Mounted.run(cacheTime: .seconds(seconds), keepsFiles: false) { mount in
      let path = try TreePath(parsing: "/f")
      _ = try await mount.tree.makeFile(path, mode: 0o644)
      let node = try await mount.entry(.lookup(name: "f")).node
      func open(reads: Bool = true, _ flags: Int32 = O_RDONLY) async throws -> FUSEOpenReply.Options {
        let file = try await mount.open(node, flags)
        if reads { _ = try await mount.read(file) }
        try await Self.release(file, mount)
        return file.options
      }
      #expect(try await open() == [])
      #expect(try await open() == .keepsCache)
      #expect(try await open(reads: false, O_RDWR) == .keepsCache)
      // Written data stays in the kernel's cache, even if it could not be stored.
      let writer = try await mount.open(node, O_WRONLY)
      mount.tree.fail("file.write", MemoryDomain.error(.resourceExhausted, .noSpace))
      try await mount.write(writer, "lost", at: 0)
      #expect(await mount.ask(.flush(writer.handle, .init(rawValue: 1)), in: node) == .failed(ENOSPC))
      #expect(await mount.ask(.release(writer.handle, flags: 0, flock: nil), in: node) == .done)
      try await eventually { !Self.isOpen(mount) }
      #expect(try await open() == [])
      #expect(try await open() == .keepsCache)
      if seconds > 0 { return }
      let elsewhere = try await mount.tree.open(path, writes: true, creation: nil)
      _ = try await elsewhere.write("new", at: 0)
      await elsewhere.close()
      #expect(try await open() == [])
    }
  }

  @Test(
    "After taking a lock, a program sees everything written before, despite cached pages",
    arguments: [0, 600], [false, true])
  func locks(seconds: Int, isFlock: Bool) async throws {
    try await Mounted.run(cacheTime: .seconds(seconds), keepsFiles: false) { mount in
      let path = try TreePath(parsing: "/f")
      _ = try await mount.tree.makeFile(path, mode: 0o644)
      let file = try await mount.open(try await mount.entry(.lookup(name: "f")).node, O_RDWR)
      #expect(try await mount.read(file) == [])
      func set(_ kind: FUSELock.Kind) async -> FUSEReply {
        let lock = FUSELock(
          kind: kind, range: 0...UInt64(Int64.max), owner: .init(rawValue: 1), pid: 1, isFlock: isFlock)
        return await mount.ask(.setlk(file.handle, lock, waits: true), in: file.node)
      }
      #expect(await set(.shared) == .done)
      // Nothing has changed, but the kernel's attributes may be older than the lock.
      let same: [FUSENotification] = seconds > 0 ? [.attributes(file.node)] : []
      #expect(mount.notifications == same)
      // No other program could write meanwhile.
      #expect(await set(.exclusive) == .done)
      #expect(mount.tree.count("file.describe") == 1)
      #expect(await set(.none) == .done)
      #expect(await Self.lookUp("journal", mount, in: .root) == .failed(ENOENT))

      let elsewhere = try await mount.tree.open(path, writes: true, creation: nil)
      _ = try await elsewhere.write("news", at: 0)
      await elsewhere.close()
      _ = try await mount.tree.makeFile(TreePath(parsing: "/journal"), mode: 0o644)
      #expect(await set(.exclusive) == .done)
      #expect(mount.notifications == same + [.contents(file.node, offset: 0, byteCount: 0), .size(file.node, 4)])
      #expect(try await mount.attributes(of: file.node).size == 4)
      #expect(try await mount.read(file) == Array("news".utf8))
      _ = try await mount.entry(.lookup(name: "journal"))
    }
  }
}
