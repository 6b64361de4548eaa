// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import FUSE
import Foundation
import TestSupport
import Testing
import Trust

@testable import Mount

@Suite("Files used by several programs")
struct SharedFileTests {
  private static let path = "/f"

  @Test("A reader sees data that another program appends, bypassing the kernel's cache")
  func appended() async throws {
    try await Mounted.run { mount in
      let log = try await mount.create("f", O_WRONLY | O_APPEND)
      let elsewhere = try await mount.tree.open(TreePath(parsing: Self.path), writes: true, creation: nil)
      let reader = try await mount.open(log.node, O_RDONLY)
      #expect(log.options == .direct && reader.options == .directIfMappable)
      _ = try await elsewhere.write(Array("one\n".utf8), at: nil)
      // The offset at which the kernel assumes the end.
      try await mount.write(log, "two\n", at: 0)
      #expect(try await mount.read(reader) == Array("one\ntwo\n".utf8))
      await elsewhere.close()
      #expect(await mount.ask(.release(log.handle, flags: 0, flock: nil), in: log.node) == .done)
      try await eventually { try await mount.open(log.node, O_RDONLY).options == [] }
    }
  }

  @Test("The kernel is notified of a new size separately, because it may ignore sizes in answers")
  func growing() async throws {
    try await Mounted.run { mount in
      let file = try await mount.create("f", O_RDWR)
      try await mount.write(file, "old", at: 0)
      _ = try await mount.read(file)
      var former = 0
      // On a busy machine, the requests of the two threads can be too far apart.
      try await eventually {
        let start = ContinuousClock.now
        _ = await mount.ask(.getattr(nil), in: file.node, by: 5)
        let elsewhere = try await mount.tree.open(TreePath(parsing: Self.path), writes: true, creation: nil)
        _ = try await elsewhere.write(Array("new".utf8), at: nil)
        await elsewhere.close()
        former = mount.notifications.count
        _ = await mount.ask(.getattr(file.handle), in: file.node, by: 6)
        return start.duration(to: .now) < KernelAttributes.multithreadedDuration
      }
      let size = try mount.tree.info(Self.path).size
      #expect(
        mount.notifications[former...] == [.contents(file.node, offset: 0, byteCount: 0), .size(file.node, size)])
      _ = await mount.ask(.getattr(file.handle), in: file.node, by: 5)
      #expect(mount.notifications.count == former + 2)
    }
  }

  @Test("The kernel drops cached contents that another machine changed, even if size and time are equal")
  func keptTime() async throws {
    try await Mounted.run { mount in
      _ = try await mount.tree.makeFile(TreePath(parsing: Self.path), mode: 0o644)
      let elsewhere = try await mount.tree.open(TreePath(parsing: Self.path), writes: true, creation: nil)
      _ = try await elsewhere.write(Array("old".utf8), at: 0)
      let node = try await mount.entry(.lookup(name: "f")).node
      let guess = mount.request(.open(flags: O_RDONLY, clearsSetID: false), in: node, by: 5)
      guard case .opened(let opened) = await mount.filesystem.reply(to: guess) else { throw TestError("open") }
      let read = FUSEOperation.read(opened.handle, offset: 0, byteCount: 100, flags: 0)
      #expect(await mount.ask(read, in: node, by: 5) == .bytes(Array("old".utf8)))
      let modified = try mount.tree.info(Self.path).modified
      _ = try await elsewhere.write(Array("new".utf8), at: 0)
      try mount.tree.edit(Self.path) { $0.modified = modified }
      _ = await mount.ask(.getattr(opened.handle), in: node, by: 5)
      #expect(mount.notifications == [.contents(node, offset: 0, byteCount: 0)])
      #expect(await mount.ask(read, in: node, by: 5) == .bytes(Array("new".utf8)))
      await elsewhere.close()
    }
  }

  @Test("Data appended by other machines survives when the kernel writes back an old page")
  func mapped() async throws {
    try await Mounted.run { mount in
      let file = try await mount.create("f", O_RDWR)
      try await mount.write(file, "old", at: 0)
      #expect(try await mount.read(file) == Array("old".utf8))
      let elsewhere = try await mount.tree.open(TreePath(parsing: Self.path), writes: true, creation: nil)
      _ = try await elsewhere.write(Array("+new".utf8), at: nil)
      func store(_ text: String, at offset: UInt64) async {
        let bytes = Array(text.utf8)
        let write = FUSEWrite(
          handle: file.handle, offset: offset, bytes: bytes, flags: O_RDWR, isFromCache: true)
        #expect(await mount.ask(.write(write), in: file.node) == .written(bytes.count))
        #expect(await mount.ask(.fsync(file.handle, dataOnly: false), in: file.node) == .done)
      }
      // The page has zeros where the file has grown.
      await store("OLD\0\0\0\0", at: 0)
      await store("\0", at: 5)
      #expect(try mount.tree.content(Self.path) == Array("OLD+new".utf8))
      _ = try await mount.read(file)
      await store("OLD+NEW", at: 0)
      #expect(try mount.tree.content(Self.path) == Array("OLD+NEW".utf8))
      await elsewhere.close()
    }
  }

  @Test("A file removed elsewhere has no name for programs that have it open or locked", arguments: [false, true])
  func removed(isLocked: Bool) async throws {
    try await Mounted.run(keepsFiles: false) { mount in
      _ = try await mount.tree.makeFile(TreePath(parsing: Self.path), mode: 0o644)
      let file = try await mount.open(try await mount.entry(.lookup(name: "f")).node, O_RDONLY)
      if isLocked {
        let lock = FUSELock(
          kind: .exclusive, range: 0...UInt64(Int64.max), owner: .init(rawValue: 1), pid: 1, isFlock: true)
        #expect(await mount.ask(.setlk(file.handle, lock, waits: false), in: file.node) == .done)
      }
      try await mount.tree.remove(TreePath(parsing: Self.path), .file)
      for _ in 0..<2 { #expect(try await mount.attributes(of: file.node).linkCount == 0) }
    }
  }
}
