// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Foundation
import TestSupport
import Testing
import Trust

@testable import FUSE
@testable import Mount

@Suite("Files that change after the kernel has looked them up")
struct ChangedElsewhereTests {
  private static let open = FUSEOperation.open(flags: O_RDONLY, clearsSetID: false)
  private static let flock = FUSELock(kind: .shared, range: 0...1, owner: .init(rawValue: 1), pid: 1, isFlock: true)

  private static func makeFile(in mount: Mounted) async throws -> FUSENode {
    _ = try await mount.tree.makeFile(TreePath(parsing: "/f"), mode: 0o644)
    try await self.resize(in: mount, to: 10)
    return try await mount.entry(.lookup(name: "f")).node
  }

  private static func resize(in mount: Mounted, to size: UInt64) async throws {
    _ = try await mount.tree.truncate(TreePath(parsing: "/f"), to: size)
  }

  @Test("Opening and locking tell the kernel a larger size, once")
  func grown() async throws {
    try await Mounted.run { mount in
      let node = try await Self.makeFile(in: mount)
      let file = try await mount.open(node, O_RDONLY)
      try await Self.resize(in: mount, to: 20)
      for _ in 0..<2 { _ = try await mount.open(node, O_RDONLY) }
      try await Self.resize(in: mount, to: 30)
      #expect(await mount.ask(.setlk(file.handle, Self.flock, waits: false), in: node) == .done)
      #expect(mount.notifications == [.size(node, 20), .size(node, 30)])
    }
  }

  @Test("Opening a shorter file causes a lookup, and the second attempt is never refused")
  func shrunk() async throws {
    try await Mounted.run { mount in
      let node = try await Self.makeFile(in: mount)
      for size in [8, 4] as [UInt64] {
        try await Self.resize(in: mount, to: size)
        #expect(await mount.ask(Self.open, in: node, by: 5) == .failed(ESTALE))
        #expect(try await mount.entry(.lookup(name: "f")).attributes.size == size)
        try await Self.resize(in: mount, to: size - 1)
        #expect(await mount.ask(Self.open, in: node, by: 5) != .failed(ESTALE))
      }
    }
  }

  @Test("A reader with O_APPEND bypasses all caches, so it gets no padding after a truncation")
  func uncachedReader() async throws {
    try await Mounted.run { mount in
      let file = try await mount.open(try await Self.makeFile(in: mount), O_RDONLY | O_APPEND)
      #expect(file.options == .direct)
      for size in [10, 4, 20] as [UInt64] {
        try await Self.resize(in: mount, to: size)
        #expect(try await mount.read(file).count == Int(size))
      }
    }
  }

  @Test("A lock does not rely on a drop of pages that may be incomplete")
  func incompleteDrop() async throws {
    try await Mounted.run { mount in
      let file = try await mount.open(try await Self.makeFile(in: mount), O_RDWR)
      _ = try await mount.read(file)
      try await Self.resize(in: mount, to: 10)
      _ = try await mount.open(file.node, O_RDWR)
      #expect(await mount.ask(.setlk(file.handle, Self.flock, waits: false), in: file.node) == .done)
      #expect(mount.notifications == [.contents(file.node, offset: 0, byteCount: 0)])
    }
  }

  @Test("Another program does not get the rights of an open file while that has a name")
  func presentPermission() async throws {
    try await Mounted.run { mount in
      let node = try await mount.create("f", O_RDWR).node
      let set = FUSEOperation.setxattr(name: "user.a", value: "1", .always)
      for _ in 0..<2 {
        mount.tree.fail("changeExtendedAttribute", MemoryDomain.error(.permissionDenied, .permissionDenied))
      }
      #expect(await mount.ask(set, in: node) == .done)
      #expect(await mount.ask(set, in: node, by: 5) == .failed(EACCES))
      try await mount.tree.remove(TreePath(parsing: "/f"), .file)
      #expect(await mount.ask(set, in: node, by: 5) == .done)
    }
  }

  @Test("A removed directory is empty for programs inside, unless it was copied to another cluster")
  func removedDirectory() async throws {
    try await Mounted.run { mount in
      let node = try await mount.entry(.mkdir(name: "d", mode: 0o750)).node
      _ = await mount.ask(.opendir(flags: 0), in: node)
      try await mount.tree.remove(TreePath(parsing: "/d"), .directory)
      _ = try await mount.tree.makeDirectory(TreePath(parsing: "/d"), mode: 0o755)
      let attributes = try await mount.attributes(of: node)
      #expect(attributes.linkCount == 0 && attributes.mode == S_IFDIR | 0o750)
      #expect(await mount.ask(.opendir(flags: 0), in: node, by: 5) == .failed(ESTALE))
      #expect(await mount.ask(.opendir(flags: 0), in: node, by: 5) == .opened(FUSEOpenReply(.init(rawValue: 2))))
      try mount.tree.edit("/d") { $0.id = FileID(generation: 2, inode: 1) }
      #expect(await mount.ask(.opendir(flags: 0), in: node, by: 5) == .failed(ESTALE))
      #expect(await mount.ask(.opendir(flags: 0), in: node, by: 5) == .failed(ENOENT))
    }
  }

  private static func save(_ text: String, in mount: Mounted) async throws {
    let new = try TreePath(parsing: "/new")
    let file = try await mount.tree.open(new, writes: true, creation: FileCreation(mode: 0o644, isExclusive: true))
    _ = try await file.write(Array(text.utf8), at: 0)
    await file.close()
    try await mount.tree.rename(new, to: TreePath(parsing: "/f"), replaces: true)
  }

  private static func lookUp(_ mount: Mounted) async throws -> FUSEEntry {
    guard case .entry(let entry) = await mount.ask(.lookup(name: "f"), by: 5) else { throw TestError("lookup") }
    return entry
  }

  @Test("A file that is replaced after every lookup is described, opened and read at the kernel's second attempt")
  func replacedAgain() async throws {
    try await Mounted.run { mount in
      for failing in [Self.open, .getattr(nil)] {
        try await Self.save("first", in: mount)
        // A lookup by the same thread would answer the request for attributes.
        var node = try await mount.entry(.lookup(name: "f")).node
        try await Self.save("second", in: mount)
        #expect(await mount.ask(failing, in: node, by: 5) == .failed(ESTALE))
        // The kernel checks its cached name first, and then looks it up anew.
        for text in ["third", "the fourth"] {
          node = try await Self.lookUp(mount).node
          try await Self.save(text, in: mount)
        }
        guard case .attributes(let attributes, _) = await mount.ask(.getattr(nil), in: node, by: 5),
          case .opened(let opened) = await mount.ask(Self.open, in: node, by: 5)
        else { throw TestError("The second attempt has failed.") }
        let file = Mounted.File(node: node, handle: opened.handle, flags: O_RDONLY, options: opened.options)
        #expect(attributes.size == 5)
        #expect(try await mount.read(file) == Array("third".utf8))
        _ = await mount.ask(.release(file.handle, flags: 0, flock: nil), in: node)
        try await eventually { mount.tree.openCount == 0 }
      }
    }
  }

  @Test("The second attempt sees a symbolic link that has replaced the file")
  func replacedByLink() async throws {
    try await Mounted.run { mount in
      let (node, path) = (try await Self.makeFile(in: mount), try TreePath(parsing: "/f"))
      try await mount.tree.remove(path, .file)
      _ = try await mount.tree.makeSymbolicLink(path, to: "other")
      #expect(await mount.ask(Self.open, in: node, by: 5) == .failed(ESTALE))
      #expect(try await Self.lookUp(mount).attributes.mode & S_IFMT == S_IFLNK)
    }
  }

  @Test("A small file stays readable when another opening reports the version that has lost its name")
  func namelessVersion() async throws {
    try await Mounted.run(keepsFiles: false) { mount in
      try await Self.save("old", in: mount)
      try mount.tree.edit("/f") { $0.contentToken = "old" }
      let node = try await Self.lookUp(mount).node
      let reader = try await mount.open(node, O_RDONLY)
      _ = try await mount.open(node, O_RDWR)
      _ = try await mount.read(reader)
      try mount.tree.edit("/f") { $0.version += 1 }
      try await Self.save("new", in: mount)
      #expect(try await mount.attributes(of: node).linkCount == 0)
      #expect(try await mount.read(reader) == Array("old".utf8))
      #expect(mount.notifications.isEmpty)
    }
  }
}
