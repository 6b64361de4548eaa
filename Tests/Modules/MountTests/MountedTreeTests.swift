// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Foundation
import Mount
import Pacing
import Synchronization
import TestSupport
import Testing
import Trust

@testable import FUSE

@Suite("A mounted tree")
struct MountedTreeTests {
  // MARK: Names

  @Test("Names can be looked up, created, renamed and removed")
  func names() async throws {
    try await Mounted.run { mount in
      #expect(await mount.ask(.lookup(name: "a")) == .failed(ENOENT))
      let directory = try await mount.entry(.mkdir(name: "a", mode: 0o040700))
      #expect(directory.attributes.mode == 0o040700 && directory.attributes.inode == 2)
      let file = try await mount.entry(.mknod(name: "f", mode: 0o100640, device: 0), in: directory.node)
      #expect(try await mount.entry(.lookup(name: "f"), in: directory.node) == file)
      #expect(await mount.ask(.mkdir(name: "a", mode: 0o755)) == .failed(EEXIST))
      #expect(await mount.ask(.rmdir(name: "a")) == .failed(ENOTEMPTY))
      #expect(await mount.ask(.unlink(name: "a")) == .failed(EISDIR))

      #expect(await mount.ask(.rename(name: "a", directory: .root, newName: "b", [])) == .done)
      #expect(try mount.tree.info("/b/f").mode == 0o640)
      #expect(try await mount.attributes(of: file.node).inode == file.attributes.inode)
      #expect(await mount.ask(.unlink(name: "f"), in: directory.node) == .done)
      #expect(await mount.ask(.rmdir(name: "b")) == .done)
      #expect(await mount.ask(.mknod(name: "p", mode: S_IFIFO | 0o600, device: 0)) == .failed(EPERM))
    }
  }

  @Test("A rename replaces an existing file unless the program forbids it")
  func noReplace() async throws {
    try await Mounted.run { mount in
      let a = try await mount.entry(.mknod(name: "a", mode: 0o644, device: 0))
      _ = try await mount.entry(.mknod(name: "b", mode: 0o644, device: 0))
      #expect(await mount.ask(.rename(name: "a", directory: .root, newName: "b", .noReplace)) == .failed(EEXIST))
      #expect(await mount.ask(.rename(name: "a", directory: .root, newName: "b", [])) == .done)
      #expect(try await mount.entry(.lookup(name: "b")).node == a.node)
    }
  }

  @Test("Two names can be exchanged, also those of full directories")
  func exchange() async throws {
    try await Mounted.run { mount in
      let exchange = FUSEOperation.rename(name: "a", directory: .root, newName: "b", .exchange)
      let directory = try await mount.entry(.mkdir(name: "a", mode: 0o755))
      let inner = try await mount.entry(.mknod(name: "f", mode: 0o644, device: 0), in: directory.node)
      #expect(await mount.ask(exchange) == .failed(ENOENT))
      let file = try await mount.entry(.mknod(name: "b", mode: 0o600, device: 0))
      #expect(await mount.ask(exchange) == .done)
      #expect(try mount.tree.info("/a").mode == 0o600 && mount.tree.info("/b/f").mode == 0o644)
      #expect(try await mount.attributes(of: inner.node).inode == inner.attributes.inode)
      #expect(try await mount.entry(.lookup(name: "a")).node == file.node)
    }
  }

  @Test("Names can have any bytes, and those too long for the domain are refused")
  func oddNames() async throws {
    try await Mounted.run { mount in
      let name: [UInt8] = [0x63, 0x61, 0x66, 0xE9]
      _ = try await mount.entry(.mknod(name: name, mode: 0o644, device: 0))
      #expect(try mount.tree.info("/caf\u{EFE9}").type == .file)
      #expect(try await mount.names(of: .root) == [[0x2E], [0x2E, 0x2E], name])
      let long = [UInt8](repeating: 0x61, count: 256)
      #expect(await mount.ask(.mkdir(name: long, mode: 0o755)) == .failed(ENAMETOOLONG))
      #expect(await mount.ask(.lookup(name: [UInt8](repeating: 0xE9, count: 86))) == .failed(ENAMETOOLONG))
    }
  }

  @Test("A program stays in its directory when another machine renames that and reuses the name")
  func renamedElsewhere() async throws {
    try await Mounted.run { mount in
      let (a, b) = (try TreePath(parsing: "/a"), try TreePath(parsing: "/b"))
      let directory = try await mount.entry(.mkdir(name: "a", mode: 0o755))
      let file = try await mount.entry(.mknod(name: "f", mode: 0o644, device: 0), in: directory.node)
      try await mount.tree.rename(a, to: b, replaces: false)
      _ = try await mount.tree.makeDirectory(a, mode: 0o755)
      for name in ["1", "2"] {
        #expect(try await mount.entry(.lookup(name: "f"), in: directory.node).node == file.node)
        _ = try await mount.entry(.mkdir(name: Array(name.utf8), mode: 0o755), in: directory.node)
        #expect(try mount.tree.info("/b/\(name)").type == .directory)
        #expect(try await mount.attributes(of: directory.node).inode == directory.attributes.inode)
        // By the second lookup, the mount knows that the name belongs to another directory.
        #expect(try await mount.entry(.lookup(name: "a")).node != directory.node)
      }
      #expect(await mount.ask(.rename(name: "f", directory: .root, newName: "g", []), in: directory.node) == .done)
      #expect(try mount.tree.info("/g").type == .file)
      for name in ["/b/1", "/b/2", "/b"] { try await mount.tree.remove(TreePath(parsing: name), .directory) }
      #expect(await mount.ask(.mkdir(name: "x", mode: 0o755), in: directory.node) == .failed(ENOENT))
      #expect(try await mount.attributes(of: directory.node).linkCount == 0)
    }
  }

  @Test("Two names of a file have the same number, and the file is found by either")
  func links() async throws {
    try await Mounted.run { mount in
      let file = try await mount.entry(.mknod(name: "a", mode: 0o644, device: 0))
      let link = try await mount.entry(.link(existing: file.node, name: "b"))
      #expect(link.node == file.node && link.attributes.linkCount == 2)
      // Another machine removes a name.
      try await mount.tree.remove(TreePath(parsing: "/b"), .file)
      #expect(try await mount.attributes(of: file.node).linkCount == 1)
    }
  }

  @Test("A directory has a link count of two plus its subdirectories")
  func directoryLinks() async throws {
    try await Mounted.run { mount in
      let directory = try await mount.entry(.mkdir(name: "a", mode: 0o755))
      #expect(directory.attributes.linkCount == 2)
      _ = try await mount.entry(.mkdir(name: "b", mode: 0o755), in: directory.node)
      _ = try await mount.entry(.mknod(name: "f", mode: 0o644, device: 0), in: directory.node)
      #expect(try await mount.attributes(of: directory.node).linkCount == 3)
      #expect(await mount.ask(.rename(name: "b", directory: .root, newName: "b", []), in: directory.node) == .done)
      #expect(try await mount.entry(.lookup(name: "a")).attributes.linkCount == 2)
    }
  }

  @Test("Symbolic links return their original text and length")
  func symbolicLinks() async throws {
    try await Mounted.run(root: "/x") { mount in
      for (target, stored) in [
        ("../a", "../a"), ("/mnt/a", "/x/a"), ("/mnt", "/x"), ("/usr/bin/env", "file:///usr/bin/env"),
      ] {
        let link = try await mount.entry(.symlink(name: "l", target: Array(target.utf8)))
        #expect(link.attributes.size == UInt64(target.utf8.count))
        #expect(try await mount.tree.readSymbolicLink(TreePath(parsing: "/x/l")) == stored)
        #expect(await mount.ask(.readlink, in: link.node) == .bytes(Array(target.utf8)))
        #expect(try await mount.entry(.lookup(name: "l")).attributes.size == UInt64(target.utf8.count))
        #expect(await mount.ask(.unlink(name: "l")) == .done)
      }
    }
  }

  @Test("The target of a symbolic link is read once, because it never changes")
  func knownLink() async throws {
    try await Mounted.run { mount in
      _ = try await mount.tree.makeSymbolicLink(TreePath(parsing: "/l"), to: "there", unix: nil)
      let link = try await mount.entry(.lookup(name: "l"))
      for _ in 0..<2 {
        #expect(await mount.ask(.readlink, in: link.node) == .bytes(Array("there".utf8)))
        #expect(try await mount.attributes(of: link.node).size == 5)
      }
      #expect(mount.tree.count("readSymbolicLink") == 1)
    }
  }

  // MARK: Files

  @Test("A small file is stored in one step when it is closed")
  func smallFile() async throws {
    try await Mounted.run(keepsFiles: false) { mount in
      let file = try await mount.create("f", O_WRONLY | O_EXCL)
      for offset in 0..<100 { try await mount.write(file, [UInt8(offset)], at: UInt64(offset)) }
      #expect(mount.tree.count("file.write") == 0)
      #expect(await mount.ask(.flush(file.handle, .init(rawValue: 1)), in: file.node) == .done)
      #expect(mount.tree.count("file.write") == 1)
      #expect(try mount.tree.content("/f") == Array(0..<100))
    }
  }

  @Test("Gathered data is stored before a program looks at the file")
  func looking() async throws {
    try await Mounted.run { mount in
      let file = try await mount.create("f", O_RDWR)
      try await mount.write(file, "one", at: 0)
      #expect(try await mount.entry(.lookup(name: "f")).attributes.size == 3)
      try await mount.write(file, "two", at: 3)
      #expect(try await mount.attributes(of: file.node).size == 6)
      try await mount.write(file, "three", at: 6)
      #expect(try await mount.read(file) == Array("onetwothree".utf8))
      try await mount.write(file, "four", at: 11)
      let other = try await mount.open(file.node, O_RDONLY)
      #expect(try await mount.read(other) == Array("onetwothreefour".utf8))
    }
  }

  @Test(
    "Reads between scattered writes see all of them, and store only those that they need", arguments: Seeds.first(4))
  func readsBetweenWrites(seed: UInt64) async throws {
    try await Mounted.run(keepsFiles: false) { mount in
      var (random, model) = (SeededRandom(seed: seed), [UInt8](repeating: 0, count: 20_000))
      let file = try await mount.create("f", O_RDWR)
      let other = try await mount.open(file.node, O_RDONLY)
      func write(at offset: Int) async throws {
        let bytes = [UInt8](repeating: UInt8(random.number(1...255)), count: 50)
        try await mount.write(file, bytes, at: UInt64(offset))
        model += [UInt8](repeating: 0, count: max(offset + 50 - model.count, 0))
        model.replaceSubrange(offset..<offset + 50, with: bytes)
      }
      func read(_ file: Mounted.File, at offset: Int) async throws {
        #expect(try await mount.attributes(.getattr(file.handle), of: file.node).size == UInt64(model.count))
        let reply = await mount.ask(.read(file.handle, offset: UInt64(offset), byteCount: 100, flags: 0), in: file.node)
        #expect(reply == .bytes(Array(model.dropFirst(offset).prefix(100))))
      }
      try await mount.write(file, model, at: 0)
      try await read(other, at: 0)
      for offset in [30_000, 5_000, 1_000] {
        try await write(at: offset)
        try await read(file, at: 10_000)
      }
      #expect(mount.tree.count("file.write") == 1)
      try await read(file, at: 4_901)
      #expect(mount.tree.count("file.write") == 4)
      var offset = 0
      for _ in 0..<400 {
        if random.chance(60) {
          try await write(at: random.number(0...model.count + 3_000))
        } else {
          // Sequential reads fill the cache of the opening.
          offset = random.chance(50) ? offset + 100 : random.number(0...model.count)
          try await read(random.chance(5) ? other : file, at: offset)
        }
      }
    }
  }

  @Test("Gathered data is stored after a while even if the file stays open")
  func gatheringEnds() async throws {
    try await Mounted.run { mount in
      let file = try await mount.create("f", O_WRONLY)
      try await mount.write(file, "log", at: 0)
      try await eventually { try mount.tree.content("/f") == Array("log".utf8) }
    }
  }

  @Test("Gathered data is limited, and keeps its order")
  func largeFile() async throws {
    try await Mounted.run(keepsFiles: false) { mount in
      let file = try await mount.create("f", O_WRONLY)
      let piece = MountLimits.transferByteCountMax / 4
      for index in 0..<20 {
        try await mount.write(file, [UInt8](repeating: UInt8(index), count: piece), at: UInt64(index * piece))
      }
      #expect(await mount.ask(.fsync(file.handle, dataOnly: true), in: file.node) == .done)
      #expect(mount.tree.count("file.write") == 3)
      let content = try mount.tree.content("/f")
      #expect((0..<20).allSatisfy { content[$0 * piece] == UInt8($0) && content[($0 + 1) * piece - 1] == UInt8($0) })
    }
  }

  @Test("With delayed storing, files close at once and their contents are visible here")
  func later() async throws {
    try await Mounted.run(storesLater: true) { mount in
      let file = try await mount.create("f", O_WRONLY)
      mount.tree.hold("file.write")
      try await mount.write(file, "text", at: 0)
      #expect(await mount.ask(.flush(file.handle, .init(rawValue: 1)), in: file.node) == .done)
      #expect(try mount.tree.content("/f").isEmpty)
      mount.tree.release("file.write")
      #expect(try await mount.attributes(of: file.node).size == 4)
      // Known errors are still reported, and fsync still waits.
      mount.tree.fail("file.write", MemoryDomain.error(.resourceExhausted, .noSpace))
      try await mount.write(file, "more", at: 4)
      #expect(await mount.ask(.fsync(file.handle, dataOnly: true), in: file.node) == .failed(ENOSPC))
      #expect(try mount.tree.content("/f") == Array("text".utf8))
    }
  }

  @Test("A file is stored before it replaces another one, which stays if storing fails")
  func replacing() async throws {
    try await Mounted.run(storesLater: true, keepsFiles: false) { mount in
      let former = try await mount.create("f", O_WRONLY)
      try await mount.write(former, "old", at: 0)
      #expect(await mount.ask(.fsync(former.handle, dataOnly: false), in: former.node) == .done)
      let file = try await mount.create("new", O_WRONLY)
      let close = FUSEOperation.flush(file.handle, .init(rawValue: 1))
      let rename = FUSEOperation.rename(name: "new", directory: .root, newName: "f", [])
      mount.tree.fail("file.write", MemoryDomain.error(.resourceExhausted, .noSpace))
      try await mount.write(file, "text", at: 0)
      #expect(await mount.ask(close, in: file.node) == .done)
      #expect(await mount.ask(rename) == .failed(ENOSPC))
      #expect(try mount.tree.content("/f") == Array("old".utf8))
      #expect(await mount.ask(.fsync(file.handle, dataOnly: false), in: file.node) == .failed(ENOSPC))
      try await mount.write(file, "text", at: 0)
      #expect(await mount.ask(close, in: file.node) == .done)
      #expect(await mount.ask(rename) == .done)
      #expect(try mount.tree.content("/f") == Array("text".utf8))
    }
  }

  @Test("A file whose contents were lost after it was closed does not replace another one")
  func replacingAfterLoss() async throws {
    try await Mounted.run(storesLater: true) { mount in
      let former = try await mount.create("f", O_WRONLY)
      try await mount.write(former, "old", at: 0)
      #expect(await mount.ask(.fsync(former.handle, dataOnly: false), in: former.node) == .done)
      let file = try await mount.create("new", O_WRONLY)
      mount.tree.fail("file.write", MemoryDomain.error(.resourceExhausted, .noSpace))
      try await mount.write(file, "text", at: 0)
      _ = await mount.ask(.flush(file.handle, .init(rawValue: 1)), in: file.node)
      _ = await mount.ask(.release(file.handle, flags: O_WRONLY, flock: nil), in: file.node)
      try await eventually { !mount.notes.isEmpty }
      let rename = FUSEOperation.rename(name: "new", directory: .root, newName: "f", [])
      #expect(await mount.ask(rename) == .failed(ENOSPC))
      #expect(try mount.tree.content("/f") == Array("old".utf8))
      // The program writes the file again, and then it is complete.
      let again = try await mount.open(file.node, O_WRONLY | O_TRUNC)
      try await mount.write(again, "text", at: 0)
      _ = await mount.ask(.flush(again.handle, .init(rawValue: 1)), in: again.node)
      #expect(await mount.ask(rename) == .done)
      #expect(try mount.tree.content("/f") == Array("text".utf8))
    }
  }

  @Test("A file is not extended over a write that has failed unnoticed")
  func extendingAfterFailedWrite() async throws {
    try await Mounted.run { mount in
      let file = try await mount.create("f", O_WRONLY)
      mount.tree.fail("file.write", BlocktreeError(code: .resourceExhausted, reason: .noSpace, message: "for a test"))
      try await mount.write(file, "text", at: 0)
      var change = FUSEAttributeChange()
      (change.size, change.handle) = (4, file.handle)
      #expect(await mount.ask(.setattr(change), in: file.node) == .failed(ENOSPC))
      #expect(try mount.tree.content("/f").isEmpty)
      #expect(await mount.ask(.fsync(file.handle, dataOnly: false), in: file.node) == .failed(ENOSPC))
      _ = try await mount.attributes(.setattr(change), of: file.node)
      #expect(try mount.tree.content("/f") == [0, 0, 0, 0])
    }
  }

  @Test("If a limit on space refuses the new content of a file, the former one is stored again")
  func formerContent() async throws {
    try await Mounted.run { mount in
      let refusal = BlocktreeError(
        code: .resourceExhausted, reason: .limitReached, message: "for a test",
        metadata: ["limit": "10", "quota_directory": "/"])
      /// Closes a file, and waits until that is done.
      func close(_ file: Mounted.File) async throws -> FUSEReply {
        let reply = await mount.ask(.flush(file.handle, .init(rawValue: 1)), in: file.node)
        _ = await mount.ask(.release(file.handle, flags: O_WRONLY, flock: nil), in: file.node)
        try await eventually { mount.tree.openCount == 0 }
        return reply
      }
      func write(_ file: Mounted.File, _ text: String, at offset: UInt64) async -> FUSEReply {
        let write = FUSEWrite(handle: file.handle, offset: offset, bytes: Array(text.utf8), flags: O_WRONLY)
        return await mount.ask(.write(write), in: file.node)
      }
      mount.tree.status.withLock { $0.limits = [SpaceLimit(.directory("/"), byteCountMax: 10, usedByteCount: 8)] }
      let first = try await mount.create("f", O_WRONLY)
      try await mount.write(first, "old text", at: 0)
      #expect(try await close(first) == .done)

      let refused = try await mount.open(first.node, O_WRONLY | O_TRUNC)
      #expect(try mount.tree.content("/f").isEmpty)
      mount.tree.fail("file.write", refusal)
      #expect(await write(refused, "a new and longer text", at: 0) == .failed(EDQUOT))
      #expect(try await close(refused) == .done)
      #expect(try mount.tree.content("/f") == Array("old text".utf8))

      // This program empties the file after opening it, while another one reads it.
      let modified = try mount.tree.info("/f").modified
      let (reader, sort) = (try await mount.open(first.node, O_RDONLY), try await mount.open(first.node, O_WRONLY))
      var emptying = FUSEAttributeChange()
      (emptying.size, emptying.handle) = (0, sort.handle)
      _ = try await mount.attributes(.setattr(emptying), of: sort.node)
      mount.tree.fail("file.write", refusal)
      #expect(await write(sort, "a new and longer text", at: 0) == .failed(EDQUOT))
      #expect(await mount.ask(.flush(sort.handle, .init(rawValue: 1)), in: sort.node) == .done)
      #expect(await write(sort, "more", at: 21) == .failed(EDQUOT))
      _ = await mount.ask(.release(reader.handle, flags: O_RDONLY, flock: nil), in: reader.node)
      #expect(try await close(sort) == .done)
      #expect(try mount.tree.content("/f") == Array("old text".utf8))
      #expect(try mount.tree.info("/f").modified == modified)

      // Another program saves the file before the refused one closes it.
      let slow = try await mount.open(first.node, O_WRONLY | O_TRUNC)
      let quick = try await mount.open(first.node, O_WRONLY | O_TRUNC)
      try await mount.write(quick, "saved", at: 0)
      _ = await mount.ask(.release(quick.handle, flags: O_WRONLY, flock: nil), in: quick.node)
      try await eventually { mount.tree.openCount == 1 }
      mount.tree.fail("file.write", refusal)
      #expect(await write(slow, "a new and longer text", at: 0) == .failed(EDQUOT))
      #expect(try await close(slow) == .done)
      #expect(try mount.tree.content("/f") == Array("saved".utf8))

      // The first part of this save fits, and so would the byte that the program flushes when it gives up.
      let partial = try await mount.open(first.node, O_WRONLY | O_TRUNC)
      try await mount.write(partial, "a new ", at: 0)
      #expect(await mount.ask(.fsync(partial.handle, dataOnly: false), in: partial.node) == .done)
      mount.tree.fail("file.write", refusal)
      #expect(await write(partial, "and longer text", at: 6) == .failed(EDQUOT))
      #expect(await write(partial, "\n", at: 6) == .failed(EDQUOT))
      #expect(try await close(partial) == .done)
      #expect(try mount.tree.content("/f") == Array("saved".utf8))

      // This program retries when there is space again.
      let retried = try await mount.open(first.node, O_WRONLY | O_TRUNC)
      mount.tree.fail("file.write", refusal)
      #expect(await write(retried, "again", at: 0) == .failed(EDQUOT))
      try await mount.write(retried, "again", at: 0)
      try await mount.write(retried, ".", at: 5)
      #expect(try await close(retried) == .done)
      #expect(try mount.tree.content("/f") == Array("again.".utf8))

      // This program starts again with something shorter.
      let continued = try await mount.open(first.node, O_WRONLY | O_TRUNC)
      mount.tree.fail("file.write", refusal)
      #expect(await write(continued, "a new and longer text", at: 0) == .failed(EDQUOT))
      emptying.handle = continued.handle
      _ = try await mount.attributes(.setattr(emptying), of: continued.node)
      try await mount.write(continued, "new", at: 0)
      #expect(try await close(continued) == .done)

      mount.tree.status.withLock { $0.limits = [SpaceLimit(.directory("/"), byteCountMax: 1, usedByteCount: 8)] }
      mount.tree.fail("file.write", refusal)
      #expect(await mount.ask(.open(flags: O_WRONLY | O_TRUNC, clearsSetID: false), in: first.node) == .failed(EDQUOT))
      let vim = try await mount.open(first.node, O_WRONLY)
      emptying.handle = vim.handle
      mount.tree.fail("file.write", refusal)
      #expect(await mount.ask(.setattr(emptying), in: vim.node) == .failed(EDQUOT))
      #expect(await write(vim, "x", at: 0) == .failed(EDQUOT))
      #expect(try await close(vim) == .done)
      #expect(try mount.tree.content("/f") == Array("new".utf8))
    }
  }

  @Test("fsync reports a failed write once, and nothing after that write is stored")
  func writeErrors() async throws {
    try await Mounted.run(keepsFiles: false) { mount in
      let file = try await mount.create("f", O_WRONLY)
      mount.tree.fail("file.write", MemoryDomain.error(.resourceExhausted, .noSpace))
      try await mount.write(file, "one", at: 0)
      // At a distant offset, the data is written in a separate step.
      try await mount.write(file, "two", at: 1_000)
      let sync = FUSEOperation.fsync(file.handle, dataOnly: false)
      #expect(await mount.ask(sync, in: file.node) == .failed(ENOSPC))
      #expect(try mount.tree.content("/f").isEmpty)
      #expect(await mount.ask(sync, in: file.node) == .done)
      try await mount.write(file, "three", at: 0)
      #expect(await mount.ask(.flush(file.handle, .init(rawValue: 1)), in: file.node) == .done)
      #expect(try mount.tree.content("/f") == Array("three".utf8))
      #expect(mount.notes.contains { $0.contains("/f") && $0.contains("No space left") }, "\(mount.notes)")
    }
  }

  @Test("Every close reports a failed write, because the first one may belong to another program")
  func closingErrors() async throws {
    try await Mounted.run { mount in
      let file = try await mount.create("f", O_WRONLY)
      mount.tree.fail("file.write", MemoryDomain.error(.resourceExhausted, .noSpace))
      try await mount.write(file, "one", at: 0)
      for owner: UInt64 in 1...2 {
        #expect(await mount.ask(.flush(file.handle, .init(rawValue: owner)), in: file.node) == .failed(ENOSPC))
      }
    }
  }

  @Test("A retry after a failed write leaves no gap")
  func retryPastEnd() async throws {
    try await Mounted.run { mount in
      let file = try await mount.create("f", O_WRONLY)
      mount.tree.fail("file.write", MemoryDomain.error(.resourceExhausted, .noSpace))
      try await mount.write(file, "one", at: 0)
      let flush = FUSEOperation.flush(file.handle, .init(rawValue: 1))
      #expect(await mount.ask(flush, in: file.node) == .failed(ENOSPC))
      let write = FUSEWrite(handle: file.handle, offset: 3, bytes: "two", flags: file.flags)
      for _ in 0..<2 { #expect(await mount.ask(.write(write), in: file.node) == .failed(ENOSPC)) }
      try await mount.write(file, "one", at: 0)
      #expect(await mount.ask(.write(write), in: file.node) == .written(3))
      _ = await mount.ask(flush, in: file.node)
      #expect(try mount.tree.content("/f") == Array("onetwo".utf8))
    }
  }

  @Test("A program can continue to write after it got the error")
  func writingOn() async throws {
    try await Mounted.run { mount in
      let file = try await mount.create("f", O_WRONLY | O_APPEND)
      mount.tree.fail("file.write", MemoryDomain.error(.resourceExhausted, .noSpace))
      try await mount.write(file, "one", at: 0)
      #expect(await mount.ask(.flush(file.handle, .init(rawValue: 1)), in: file.node) == .failed(ENOSPC))
      let write = FUSEWrite(handle: file.handle, offset: 3, bytes: "two", flags: file.flags)
      #expect(await mount.ask(.write(write), in: file.node) == .failed(ENOSPC))
      #expect(await mount.ask(.write(write), in: file.node) == .written(3))
      #expect(await mount.ask(.flush(file.handle, .init(rawValue: 1)), in: file.node) == .failed(ENOSPC))
      #expect(try mount.tree.content("/f") == Array("two".utf8))
    }
  }

  @Test("fsync covers the whole file, including data written through other openings")
  func syncOfOthers() async throws {
    try await Mounted.run { mount in
      let file = try await mount.create("f", O_WRONLY)
      let other = try await mount.open(file.node, O_RDWR)
      let sync = FUSEOperation.fsync(other.handle, dataOnly: false)
      try await mount.write(file, "one", at: 0)
      #expect(await mount.ask(sync, in: file.node) == .done)
      #expect(try mount.tree.content("/f") == Array("one".utf8))

      mount.tree.fail("file.write", MemoryDomain.error(.resourceExhausted, .noSpace))
      try await mount.write(file, "two", at: 3)
      #expect(await mount.ask(sync, in: file.node) == .failed(ENOSPC))
      // The program that wrote the data gets the error, too.
      #expect(await mount.ask(.fsync(file.handle, dataOnly: false), in: file.node) == .failed(ENOSPC))
      #expect(await mount.ask(sync, in: file.node) == .done)
    }
  }

  @Test("Appended data goes to the real end, even if the kernel knows another size")
  func appending() async throws {
    try await Mounted.run { mount in
      let file = try await mount.create("f", O_WRONLY | O_APPEND)
      #expect(file.options == .direct)
      let elsewhere = try await mount.tree.open(TreePath(parsing: "/f"), writes: true, creation: nil)
      _ = try await elsewhere.write(Array("one ".utf8), at: nil)
      try await mount.write(file, "two ", at: 0)
      #expect(await mount.ask(.flush(file.handle, .init(rawValue: 1)), in: file.node) == .done)
      _ = try await elsewhere.write(Array("three".utf8), at: nil)
      #expect(try mount.tree.content("/f") == Array("one two three".utf8))
      await elsewhere.close()
    }
  }

  @Test("With O_SYNC, each write is stored before it returns", arguments: [O_DSYNC, O_SYNC])
  func synchronousWrites(flag: Int32) async throws {
    try await Mounted.run { mount in
      let file = try await mount.create("f", O_WRONLY | O_APPEND | flag)
      try await mount.write(file, "one", at: 0)
      #expect(try mount.tree.content("/f") == Array("one".utf8))
      mount.tree.fail("file.write", MemoryDomain.error(.resourceExhausted, .noSpace))
      let write = FUSEWrite(handle: file.handle, offset: 3, bytes: "two", flags: file.flags)
      #expect(await mount.ask(.write(write), in: file.node) == .failed(ENOSPC))
      #expect(await mount.ask(.write(write), in: file.node) == .written(3))
    }
  }

  @Test("A small file is read with one request, and other machines' writes are visible")
  func smallReads() async throws {
    try await Mounted.run(keepsFiles: false) { mount in
      let path = try TreePath(parsing: "/f")
      _ = try await mount.tree.makeFile(path, mode: 0o644)
      let elsewhere = try await mount.tree.open(path, writes: true, creation: nil)
      _ = try await elsewhere.write(Array("one".utf8), at: 0)
      let count = mount.tree.calls.count
      let file = try await mount.open(try await mount.entry(.lookup(name: "f")).node, O_RDONLY)
      // The kernel asks for the attributes before each read.
      _ = try await mount.attributes(.getattr(file.handle), of: file.node)
      #expect(try await mount.read(file) == Array("one".utf8))
      #expect(mount.tree.calls.dropFirst(count) == ["describe", "read", "describe"])

      _ = try await elsewhere.write(Array("two".utf8), at: 0)
      _ = try await mount.attributes(.getattr(file.handle), of: file.node)
      #expect(try await mount.read(file) == Array("two".utf8))
      await elsewhere.close()
    }
  }

  @Test("A program can read an open file after it was renamed, replaced or removed on any machine")
  func lostNames() async throws {
    try await Mounted.run { mount in
      let path = try TreePath(parsing: "/f")
      let doings: [@Sendable () async throws -> Void] = [
        { try await mount.tree.remove(path, .file) },
        { #expect(await mount.ask(.unlink(name: "f")) == .done) },
        {
          _ = try await mount.entry(.mknod(name: "g", mode: 0o644, device: 0))
          #expect(await mount.ask(.rename(name: "g", directory: .root, newName: "f", [])) == .done)
        },
        {
          var change = FUSEAttributeChange()
          change.mode = 0
          let node = try await mount.entry(.lookup(name: "f")).node
          _ = try await mount.attributes(.setattr(change), of: node)
        },
      ]
      for (index, doing) in doings.enumerated() {
        let made = try await mount.create("f", O_WRONLY | O_EXCL)
        try await mount.write(made, "text \(index)", at: 0)
        #expect(await mount.ask(.release(made.handle, flags: 0, flock: nil), in: made.node) == .done)
        try await eventually { mount.tree.openCount == 0 }
        let file = try await mount.open(try await mount.entry(.lookup(name: "f")).node, O_RDONLY)
        try await doing()
        #expect(try await mount.attributes(.getattr(file.handle), of: file.node).size == 6)
        #expect(try await mount.read(file) == Array("text \(index)".utf8))
        #expect(await mount.ask(.release(file.handle, flags: 0, flock: nil), in: file.node) == .done)
        try await eventually { mount.tree.openCount == 0 }
        try? await mount.tree.remove(path, .file)
      }
    }
  }

  @Test("Data of a closed file is visible here before it is stored")
  func forgottenFile() async throws {
    try await Mounted.run { mount in
      let file = try await mount.create("f", O_RDWR)
      mount.tree.hold("file.write")
      // Like the kernel with mapped memory: data arrives after the last `flush`.
      try await mount.write(file, "text", at: 0)
      #expect(await mount.ask(.release(file.handle, flags: 0, flock: nil), in: file.node) == .done)
      mount.filesystem.forget([FUSEForgottenNode(node: file.node, lookupCount: 1)])
      async let found = mount.entry(.lookup(name: "f"))
      // Long enough for a lookup that does not wait.
      try await Task.sleep(for: .milliseconds(50))
      mount.tree.release("file.write")
      #expect(try await found.attributes.size == 4)
    }
  }

  @Test("An open file can be described when its directory is no longer accessible")
  func closedWay() async throws {
    try await Mounted.run { mount in
      let file = try await mount.create("f", O_RDWR)
      mount.tree.fail("describe", MemoryDomain.error(.permissionDenied, .permissionDenied))
      #expect(try await mount.attributes(.getattr(file.handle), of: file.node).mode == 0o100644)
      #expect(mount.tree.count("file.describe") == 1)
    }
  }

  @Test("A file that stays open for a while is also opened in the domain")
  func lastingFile() async throws {
    try await Mounted.run { mount in
      let node = try await mount.entry(.mknod(name: "f", mode: 0o644, device: 0)).node
      _ = try await mount.open(node, O_RDONLY)
      #expect(mount.tree.openCount == 0)
      try await eventually { mount.tree.openCount == 1 }
    }
  }

  @Test("Allocating space can extend a file, but neither shortens it nor creates holes")
  func allocation() async throws {
    try await Mounted.run { mount in
      let file = try await mount.create("f", O_RDWR)
      try await mount.write(file, "text", at: 0)
      func ask(_ offset: UInt64, _ count: UInt64, mode: UInt32 = 0) async -> FUSEReply {
        await mount.ask(.fallocate(file.handle, offset: offset, byteCount: count, mode: mode), in: file.node)
      }
      #expect(await ask(1, 2) == .done)
      #expect(try mount.tree.content("/f") == Array("text".utf8))
      #expect(await ask(4, 4) == .done)
      #expect(mount.tree.count("file.write") == 1 && mount.tree.count("file.enlarge") == 2)
      #expect(try mount.tree.content("/f") == Array("text".utf8) + [0, 0, 0, 0])
      #expect(await ask(0, 4, mode: 3) == .failed(EOPNOTSUPP))
      #expect(await ask(.max, 2) == .failed(EFBIG))
      #expect(try mount.tree.content("/f").count == 8)
    }
  }

  @Test("All operations work on a removed open file, and none affects a new file of that name")
  func removedFile() async throws {
    try await Mounted.run { mount in
      let file = try await mount.create("f", O_RDWR)
      #expect(await mount.ask(.unlink(name: "f")) == .done)
      _ = try await mount.tree.makeFile(TreePath(parsing: "/f"), mode: 0o644)
      try await mount.write(file, "text", at: 0)
      #expect(try await mount.read(file) == Array("text".utf8))
      #expect(try await mount.attributes(of: file.node).linkCount == 0)
      var change = FUSEAttributeChange()
      change.handle = file.handle
      change.size = 1
      #expect(try await mount.attributes(.setattr(change), of: file.node).size == 1)
      // `fchmod` and `futimens` do not tell which opening they use.
      change = FUSEAttributeChange()
      change.mode = 0o600
      change.accessed = .at(FUSETime(seconds: 5, nanoseconds: 0))
      let changed = try await mount.attributes(.setattr(change), of: file.node)
      #expect(changed.mode == 0o100600 && changed.accessed.seconds == 5)
      #expect(try await mount.read(file) == Array("t".utf8))
      #expect(try mount.tree.info("/f").mode == 0o644)
      #expect(mount.tree.openCount == 1)
      #expect(await mount.ask(.release(file.handle, flags: 0, flock: nil), in: file.node) == .done)
      try await eventually { mount.tree.openCount == 0 }
      #expect(await mount.ask(.getattr(nil), in: file.node) == .failed(ESTALE))
    }
  }

  @Test("If a process with open files is gone, the files are reopened by their current names")
  func lostFiles() async throws {
    try await Mounted.run { mount in
      let file = try await mount.create("f", O_RDWR)
      try await mount.write(file, "one", at: 0)
      #expect(await mount.ask(.rename(name: "f", directory: .root, newName: "g", [])) == .done)
      mount.tree.loseOpenFiles()
      #expect(try await mount.read(file) == Array("one".utf8))
      // Another file has the old name now.
      #expect(await mount.ask(.unlink(name: "g")) == .done)
      _ = try await mount.entry(.mknod(name: "g", mode: 0o644, device: 0))
      mount.tree.loseOpenFiles()
      let read = FUSEOperation.read(file.handle, offset: 0, byteCount: 3, flags: 0)
      #expect(await mount.ask(read, in: file.node) == .failed(EIO))
    }
  }

  @Test(
    "Reopened files keep the rights of their openings after the mode has changed", arguments: [0, 1])
  func lostRights(_ accessMode: Int) async throws {
    try await Mounted.run { mount in
      let flags = accessMode == 0 ? O_RDWR : O_RDONLY
      let file = try await mount.create("f", flags, mode: 0o444)
      if flags == O_RDWR { try await mount.write(file, "one", at: 0) }
      _ = try await mount.read(file)
      try mount.tree.edit("/f") { $0.mode = 0 }
      mount.tree.loseOpenFiles()
      if flags == O_RDWR {
        try await mount.write(file, "two", at: 3)
        #expect(await mount.ask(.flush(file.handle, .init(rawValue: 1)), in: file.node) == .done)
      }
      #expect(try await mount.read(file) == Array((flags == O_RDWR ? "onetwo" : "").utf8))
    }
  }

  @Test("Files are reopened during a rename, and by another name if one was removed")
  func lostAndRenamed() async throws {
    try await Mounted.run { mount in
      let file = try await mount.create("f", O_RDWR)
      try await mount.write(file, "one", at: 0)
      #expect(try await mount.read(file) == Array("one".utf8))
      mount.tree.hold("rename.answer")
      async let renamed = mount.ask(.rename(name: "f", directory: .root, newName: "g", []))
      try await eventually { mount.tree.heldCount("rename.answer") == 1 }
      mount.tree.loseOpenFiles()
      let openCount = mount.tree.count("open")
      async let read = mount.read(file)
      try await eventually { mount.tree.count("open") > openCount }
      mount.tree.release("rename.answer")
      #expect(await renamed == .done)
      #expect(try await read == Array("one".utf8))
      // Another machine removes the name that was used last.
      _ = try await mount.entry(.link(existing: file.node, name: "h"))
      try await mount.tree.remove(TreePath(parsing: "/h"), .file)
      mount.tree.loseOpenFiles()
      #expect(try await mount.read(file) == Array("one".utf8))
    }
  }

  @Test("A change is applied once if its process is gone and may have applied it")
  func lostAnswers() async throws {
    try await Mounted.run { mount in
      let file = try await mount.create("f", O_WRONLY | O_APPEND)
      func flush() async -> FUSEReply { await mount.ask(.flush(file.handle, .init(rawValue: 1)), in: file.node) }
      for text in ["one ", "two ", "three"] {
        mount.tree.loseAnswer(of: "file.write")
        try await mount.write(file, text, at: 0)
        #expect(await flush() == .done)
      }
      #expect(try mount.tree.content("/f") == Array("one two three".utf8))
      #expect(mount.tree.count("file.write") == 6)
      var change = FUSEAttributeChange()
      change.size = 3
      change.handle = file.handle
      mount.tree.loseAnswer(of: "file.truncate")
      #expect(try await mount.attributes(.setattr(change), of: file.node).size == 3)
      change = FUSEAttributeChange()
      change.mode = 0o600
      mount.tree.loseAnswer(of: "file.setAttributes")
      #expect(try await mount.attributes(.setattr(change), of: file.node).mode == 0o100600)
      #expect(mount.notes.isEmpty)
    }
  }

  @Test("Only the file that the kernel means is opened")
  func replacedFile() async throws {
    try await Mounted.run { mount in
      let file = try await mount.entry(.mknod(name: "f", mode: 0o644, device: 0))
      let path = try TreePath(parsing: "/f")
      try await mount.tree.remove(path, .file)
      _ = try await mount.tree.makeFile(path, mode: 0o644)
      let open = FUSEOperation.open(flags: O_RDONLY, clearsSetID: false)
      #expect(await mount.ask(open, in: file.node) == .failed(ESTALE))
      // Another program has looked up the name meanwhile. If the name is gone, the kernel must find that out.
      let present = try await mount.entry(.lookup(name: "f"))
      #expect(await mount.ask(open, in: file.node) == .failed(ESTALE))
      try await mount.tree.remove(path, .file)
      #expect(await mount.ask(open, in: present.node) == .failed(ESTALE))
      try await eventually { mount.tree.openCount == 0 }
    }
  }

  @Test("An exclusive creation never opens an existing file")
  func exclusive() async throws {
    try await Mounted.run { mount in
      let file = try await mount.create("f", O_WRONLY | O_EXCL)
      // The process checks the name and creates the file in one step.
      #expect(mount.tree.calls == ["open"])
      try await mount.write(file, "one", at: 0)
      let again = FUSEOperation.create(name: "f", mode: 0o644, flags: O_WRONLY | O_EXCL, clearsSetID: false)
      #expect(await mount.ask(again) == .failed(EEXIST))
      // Without O_EXCL the existing file is opened, and truncated if requested.
      let other = try await mount.create("f", O_WRONLY | O_TRUNC)
      #expect(other.node == file.node)
      #expect(try mount.tree.content("/f").isEmpty)
    }
  }

  @Test("A program can write to a file that it creates, with any mode", arguments: [0o444, 0] as [UInt32])
  func modes(mode: UInt32) async throws {
    try await Mounted.run { mount in
      let file = try await mount.create("f", O_RDWR | O_EXCL, mode: S_IFREG | mode)
      try await mount.write(file, "object", at: 0)
      #expect(try await mount.read(file) == Array("object".utf8))
      #expect(try await mount.attributes(of: file.node).mode == S_IFREG | mode)
      #expect(await mount.ask(.open(flags: O_RDWR, clearsSetID: false), in: file.node) == .failed(EACCES))
    }
  }

  @Test("If another machine creates the file at the same time, it is opened with its own permissions")
  func madeByOthers() async throws {
    try await Mounted.run { mount in
      _ = try await mount.tree.makeFile(TreePath(parsing: "/lock"), mode: 0o444)
      let file = try await mount.create("lock", O_RDONLY)
      #expect(try await mount.read(file).isEmpty)
      let create = FUSEOperation.create(name: "lock", mode: 0o644, flags: O_WRONLY | O_CREAT, clearsSetID: false)
      #expect(await mount.ask(create) == .failed(EACCES))
    }
  }

  // MARK: Attributes

  @Test("Modes, times and sizes can be changed, but not the owner")
  func changes() async throws {
    try await Mounted.run { mount in
      let file = try await mount.entry(.mknod(name: "f", mode: 0o644, device: 0))
      var change = FUSEAttributeChange()
      change.mode = 0o600
      change.modified = .at(FUSETime(seconds: -1, nanoseconds: 5))
      change.uid = 1_000
      let attributes = try await mount.attributes(.setattr(change), of: file.node)
      #expect(attributes.mode == 0o100600 && attributes.modified == FUSETime(seconds: -1, nanoseconds: 5))
      #expect(mount.tree.count("setAttributes") == 1)
      change = FUSEAttributeChange()
      change.size = 10
      change.modified = .now
      #expect(try await mount.attributes(.setattr(change), of: file.node).size == 10)
      #expect(mount.tree.count("setAttributes") == 1)
      change = FUSEAttributeChange()
      change.uid = 0
      #expect(await mount.ask(.setattr(change), in: file.node) == .failed(EPERM))
    }
  }

  @Test("Owner and mode show what the domain would permit")
  func owners() async throws {
    try await Mounted.run { mount in
      let file = try await mount.entry(.mknod(name: "f", mode: 0o640, device: 0))
      #expect(file.attributes.uid == 1_000 && file.attributes.gid == 100)
      #expect(await mount.ask(.access(mask: UInt32(R_OK | W_OK)), in: file.node) == .done)
      try mount.tree.edit("/f") { ($0.owner, $0.mode) = ("/people/bob", 0o644) }
      let others = try await mount.attributes(of: file.node)
      #expect(others.uid == 65_534 && others.gid == 100)
      #expect(await mount.ask(.access(mask: UInt32(R_OK)), in: file.node) == .done)
      #expect(await mount.ask(.access(mask: UInt32(W_OK)), in: file.node) == .failed(EACCES))
    }
  }

  @Test("A write by another principal clears the set-id bits")
  func setID() async throws {
    try await Mounted.run { mount in
      let file = try await mount.create("f", O_WRONLY)
      try mount.tree.edit("/f") { $0.mode = 0o6755 }
      let write = FUSEWrite(handle: file.handle, offset: 0, bytes: [1], flags: O_WRONLY, clearsSetID: true)
      #expect(await mount.ask(.write(write), in: file.node) == .written(1))
      #expect(await mount.ask(.flush(file.handle, .init(rawValue: 1)), in: file.node) == .done)
      #expect(try mount.tree.info("/f").mode == 0o755)
      #expect(mount.tree.count("file.setAttributes") == 0)
    }
  }

  @Test("A principal that does not own a file can write to it, even if its set-id bits remain")
  func setIDOfOthers() async throws {
    try await Mounted.run { mount in
      let file = try await mount.create("f", O_WRONLY)
      try mount.tree.edit("/f") { ($0.mode, $0.owner) = (0o2775, "/people/bob") }
      let write = FUSEWrite(handle: file.handle, offset: 0, bytes: "text", flags: O_WRONLY, clearsSetID: true)
      #expect(await mount.ask(.write(write), in: file.node) == .written(4))
      #expect(await mount.ask(.flush(file.handle, .init(rawValue: 1)), in: file.node) == .done)
      mount.tree.fail("file.setAttributes", MemoryDomain.error(.permissionDenied, .permissionDenied))
      var change = FUSEAttributeChange()
      (change.handle, change.size, change.clearsSetID) = (file.handle, 2, true)
      #expect(try await mount.attributes(.setattr(change), of: file.node).size == 2)
      #expect(try mount.tree.content("/f") == Array("te".utf8))
    }
  }

  @Test("Extended attributes of programs are stored, and others are refused")
  func extendedAttributes() async throws {
    try await Mounted.run { mount in
      let node = try await mount.entry(.mkdir(name: "d", mode: 0o755)).node
      let name: [UInt8] = Array("user.caf".utf8) + [0xE9]
      #expect(await mount.ask(.getxattr(name: name), in: node) == .failed(ENODATA))
      #expect(await mount.ask(.setxattr(name: name, value: "x", .ifPresent), in: node) == .failed(ENODATA))
      #expect(await mount.ask(.setxattr(name: name, value: "x", .ifAbsent), in: node) == .done)
      #expect(await mount.ask(.setxattr(name: name, value: "y", .ifAbsent), in: node) == .failed(EEXIST))
      #expect(await mount.ask(.setxattr(name: "user.a", value: [], .always), in: node) == .done)
      #expect(await mount.ask(.getxattr(name: name), in: node) == .bytes("x"))
      #expect(await mount.ask(.listxattr, in: node) == .bytes("user.a\0" + name + [0]))
      #expect(await mount.ask(.removexattr(name: name), in: node) == .done)
      #expect(await mount.ask(.removexattr(name: name), in: node) == .failed(ENODATA))
      let large = [UInt8](repeating: 0, count: 16_385)
      #expect(await mount.ask(.setxattr(name: name, value: large, .always), in: node) == .failed(E2BIG))

      let count = mount.tree.calls.count
      #expect(await mount.ask(.getxattr(name: "security.capability"), in: node) == .failed(ENOTSUP))
      #expect(await mount.ask(.setxattr(name: "system.a", value: "x", .always), in: node) == .failed(ENOTSUP))
      #expect(mount.tree.calls.count == count)
      let link = try await mount.entry(.symlink(name: "l", target: "d")).node
      #expect(await mount.ask(.listxattr, in: link) == .bytes([]))
    }
  }

  @Test("Extended attributes also work on a removed open file")
  func extendedAttributesOfRemoved() async throws {
    try await Mounted.run { mount in
      let file = try await mount.create("f", O_RDWR)
      #expect(await mount.ask(.unlink(name: "f")) == .done)
      #expect(await mount.ask(.setxattr(name: "user.a", value: "x", .always), in: file.node) == .done)
      #expect(await mount.ask(.getxattr(name: "user.a"), in: file.node) == .bytes("x"))
    }
  }

  @Test("The free space is reported")
  func room() async throws {
    try await Mounted.run { mount in
      mount.tree.status.withLock { ($0.totalByteCount, $0.freeByteCount) = (40_960, 32_768) }
      var statistics = FUSEStatistics(
        blockSize: 4_096, blockCount: 10, freeBlockCount: 8, availableBlockCount: 8, fileCount: 9, freeFileCount: 7,
        longestName: 255)
      #expect(await mount.ask(.statfs) == .statistics(statistics))
      // More inodes than the kernel can count.
      mount.tree.status.withLock { $0.inodeCount = .max }
      statistics.fileCountMax = .max
      #expect(await mount.ask(.statfs) == .statistics(statistics))
    }
  }

  @Test("The kernel may cache answers only if configured, and no longer than that", arguments: [0, 600])
  func cache(seconds: Int) async throws {
    let time = Duration.seconds(seconds)
    try await Mounted.run(cacheTime: time) { mount in
      let made = try await mount.entry(.mknod(name: "f", mode: 0o644, device: 0))
      let found = try await mount.entry(.lookup(name: "f"))
      guard case .attributes(_, let rest) = await mount.ask(.getattr(nil), in: found.node) else {
        throw TestError("getattr")
      }
      // The time of the request counts, too.
      let times = [
        made.nameValidFor, made.attributesValidFor, found.nameValidFor, found.attributesValidFor, rest,
      ]
      #expect(times.allSatisfy { seconds == 0 ? $0 == .zero : $0 > .zero && $0 < time })
    }
  }

  @Test("A read-only mount changes nothing")
  func readOnly() async throws {
    try await Mounted.run(isReadOnly: true) { mount in
      _ = try await mount.tree.makeFile(TreePath(parsing: "/f"), mode: 0o644)
      let file = try await mount.entry(.lookup(name: "f"))
      #expect(await mount.ask(.mkdir(name: "a", mode: 0o755)) == .failed(EROFS))
      #expect(await mount.ask(.open(flags: O_RDWR, clearsSetID: false), in: file.node) == .failed(EROFS))
      #expect(await mount.ask(.access(mask: UInt32(W_OK)), in: file.node) == .failed(EROFS))
      _ = try await mount.open(file.node, O_RDONLY)
    }
  }

  // MARK: Directories

  @Test("A listing contains unchanged names once while others are added and removed")
  func listing() async throws {
    try await Mounted.run { mount in
      for name in 0..<10 { _ = try await mount.entry(.mknod(name: Array("\(name)".utf8), mode: 0o644, device: 0)) }
      guard case .opened(let directory) = await mount.ask(.opendir(flags: 0)) else { throw TestError("opendir") }
      // Each answer has space for two names.
      var (names, offset): ([String], UInt64) = ([], 0)
      while let (name, next) = try await mount.firstName(.root, directory.handle, after: offset) {
        names.append(name)
        offset = next
        if name == "1" { try await mount.tree.remove(TreePath(parsing: "/0"), .file) }
        if name == "2" { _ = try await mount.tree.makeFile(TreePath(parsing: "/new"), mode: 0o644) }
      }
      #expect(names == [".", ".."] + (0..<10).map(String.init) + ["new"])
      // Reading from the start again gives the current names.
      #expect(try await mount.names(of: .root, directory.handle).contains(Array("0".utf8)) == false)
      #expect(await mount.ask(.releasedir(directory.handle)) == .done)
    }
  }

  @Test("A listing includes attributes if the kernel may cache them", arguments: [0, 60])
  func describedListing(seconds: Int) async throws {
    try await Mounted.run(cacheTime: .seconds(seconds)) { mount in
      for name in 0..<7 { _ = try await mount.tree.makeFile(TreePath(parsing: "/\(name)"), mode: 0o644) }
      _ = try await mount.entry(.symlink(name: "l", target: "0"))
      let file = try await mount.create("written", O_WRONLY)
      guard case .opened(let directory) = await mount.ask(.opendir(flags: 0)) else { throw TestError("opendir") }
      try await mount.write(file, "x", at: 0)
      #expect(await mount.ask(.fsync(file.handle, dataOnly: false), in: file.node) == .done)
      let form = FUSEDirectoryListing.Options(byteCountMax: 65_536, hasEntries: true)
      guard case .directory(let listing) = await mount.ask(.readdir(directory.handle, offset: 0, form)) else {
        throw TestError("readdir")
      }
      #expect(listing.nodes.count == (seconds > 0 ? 9 : 0))
      guard case .directory(let next) = await mount.ask(.readdir(directory.handle, offset: 0, form)) else {
        throw TestError("readdir")
      }
      #expect(next.nodes.count == (seconds > 0 ? 9 : 0))
      var sizes: [UInt32: UInt64] = [:]
      for node in next.nodes {
        let attributes = try await mount.attributes(of: node)
        sizes[attributes.mode, default: 0] += attributes.size
      }
      #expect(sizes == (seconds > 0 ? [0o100644: 1, 0o120777: 1] : [:]))
      #expect(mount.tree.count("describe") == 0)
    }
  }

  // MARK: Errors

  @Test("The log names failed operations with their files, but not ordinary errors")
  func log() async throws {
    try await Mounted.run { mount in
      #expect(await mount.ask(.lookup(name: "none")) == .failed(ENOENT))
      #expect(mount.notes.isEmpty)
      mount.tree.fail("describe", MemoryDomain.error(.dataLoss, .dataLoss))
      #expect(await mount.ask(.lookup(name: "a")) == .failed(EIO))
      #expect(mount.notes.count == 1 && mount.notes[0].hasPrefix("lookup /a: Input/output error"), "\(mount.notes)")
    }
  }
}

/// A tree in memory that is mounted at `/mnt`. Tests play the part of the kernel.
struct Mounted: Sendable {
  let tree = MemoryDomain()
  let filesystem: MountedTree<MemoryDomain>
  private let noted: Noted
  private let told = Told()
  /// The user and group of the calling program.
  var user: (uid: UInt32, gid: UInt32) = (1_000, 100)

  private final class Told: Sendable { let notifications = Mutex<[FUSENotification]>([]) }

  private final class Noted: Sendable { let lines = Mutex<[String]>([]) }

  struct File {
    let node: FUSENode
    let handle: FUSEHandle
    let flags: Int32
    let options: FUSEOpenReply.Options
  }

  private init(
    root: TreePath, isReadOnly: Bool, keepsUsers: Bool, storesLater: Bool, cacheTime: Duration,
    cacheSize: MemoryCacheSize,
    _ backgroundWork: BackgroundWork
  ) throws {
    let noted = Noted()
    self.noted = noted
    let ownership = Ownership(caller: .principal(try TreePath(parsing: MemoryDomain.owner)), uid: 1_000, gid: 100)
    var options = MountedTreeOptions(
      root: root, folder: Array("/mnt".utf8), ownership: ownership, isReadOnly: isReadOnly, cacheTime: cacheTime,
      cacheSize: cacheSize)
    (options.storesLocalOwners, options.closesBeforeStoring) = (keepsUsers, storesLater)
    self.filesystem = MountedTree(self.tree, options, backgroundWork, writePacer: .local()) { [told] notification in
      told.notifications.withLock { $0.append(notification) }
    } note: { line in
      noted.lines.withLock { $0.append(line) }
    }
  }

  /// - Parameter keepsFiles: Whether gathered data is also stored after a while.
  static func run(
    root: String = "/", isReadOnly: Bool = false, keepsUsers: Bool = false, cacheTime: Duration = .zero,
    cacheSize: MemoryCacheSize = .standard, storesLater: Bool = false, keepsFiles: Bool = true,
    _ body: @Sendable @escaping (Mounted) async throws -> Void
  ) async throws {
    let backgroundWork = BackgroundWork()
    let path = try TreePath(parsing: root)
    let mount = try Mounted(
      root: path, isReadOnly: isReadOnly, keepsUsers: keepsUsers, storesLater: storesLater, cacheTime: cacheTime,
      cacheSize: cacheSize, backgroundWork)
    if !path.isRoot { _ = try await mount.tree.makeDirectory(path, mode: 0o755) }
    try await withThrowingTaskGroup(of: Void.self) { group in
      group.addTask { await backgroundWork.run() }
      let storing = Task { if keepsFiles { await mount.filesystem.flushAndRecoverPeriodically() } }
      let result: Result<Void, any Error>
      do { result = .success(try await body(mount)) } catch { result = .failure(error) }
      storing.cancel()
      await storing.value
      await mount.filesystem.close()
      backgroundWork.endRunWhenIdle()
      try await group.waitForAll()
      #expect(mount.tree.openCount == 0)
      try result.get()
    }
  }

  var notes: [String] { self.noted.lines.withLock { $0 } }

  /// Notifications sent to the kernel.
  var notifications: [FUSENotification] { self.told.notifications.withLock { $0 } }

  /// - Parameter thread: The calling thread; 0 if it is unknown.
  func ask(_ operation: FUSEOperation, in node: FUSENode = .root, by thread: UInt32 = 0) async -> FUSEReply {
    await self.filesystem.reply(to: self.request(operation, in: node, by: thread))
  }

  func request(_ operation: FUSEOperation, in node: FUSENode = .root, by thread: UInt32 = 0) -> FUSERequest {
    FUSERequest(
      unique: 2, node: node, uid: self.user.uid, gid: self.user.gid, callingThreadID: thread, operation: operation)
  }

  func entry(_ operation: FUSEOperation, in node: FUSENode = .root) async throws -> FUSEEntry {
    let reply = await self.ask(operation, in: node)
    guard case .entry(let entry) = reply else { throw TestError("\(operation): \(reply)") }
    return entry
  }

  func attributes(_ operation: FUSEOperation = .getattr(nil), of node: FUSENode) async throws -> FUSEAttributes {
    let reply = await self.ask(operation, in: node)
    guard case .attributes(let attributes, _) = reply else { throw TestError("\(operation): \(reply)") }
    return attributes
  }

  func create(_ name: String, _ flags: Int32, mode: UInt32 = 0o100644) async throws -> File {
    let reply = await self.ask(
      .create(name: Array(name.utf8), mode: mode, flags: flags | O_CREAT, clearsSetID: false))
    guard case .created(let entry, let opened) = reply else { throw TestError("create: \(reply)") }
    return File(node: entry.node, handle: opened.handle, flags: flags, options: opened.options)
  }

  func open(_ node: FUSENode, _ flags: Int32) async throws -> File {
    let reply = await self.ask(.open(flags: flags, clearsSetID: false), in: node)
    guard case .opened(let opened) = reply else { throw TestError("open: \(reply)") }
    return File(node: node, handle: opened.handle, flags: flags, options: opened.options)
  }

  func write(_ file: File, _ bytes: [UInt8], at offset: UInt64) async throws {
    let write = FUSEWrite(handle: file.handle, offset: offset, bytes: bytes, flags: file.flags)
    let reply = await self.ask(.write(write), in: file.node)
    guard reply == .written(bytes.count) else { throw TestError("write: \(reply)") }
  }

  func write(_ file: File, _ text: String, at offset: UInt64) async throws {
    try await self.write(file, Array(text.utf8), at: offset)
  }

  func read(_ file: File) async throws -> [UInt8] {
    let reply = await self.ask(.read(file.handle, offset: 0, byteCount: 4_096, flags: 0), in: file.node)
    guard case .bytes(let bytes) = reply else { throw TestError("read: \(reply)") }
    return bytes
  }

  /// All names of a directory, read with one request.
  func names(of node: FUSENode, _ handle: FUSEHandle? = nil) async throws -> [[UInt8]] {
    let opened: FUSEHandle
    if let handle {
      opened = handle
    } else {
      guard case .opened(let directory) = await self.ask(.opendir(flags: 0), in: node) else {
        throw TestError("opendir")
      }
      opened = directory.handle
    }
    return try await self.list(node, opened, after: 0, byteCountMax: 65_536).map(\.name)
  }

  /// The next name of a directory, and the offset after it.
  func firstName(
    _ node: FUSENode, _ handle: FUSEHandle, after offset: UInt64
  ) async throws -> (name: String, offset: UInt64)? {
    try await self.list(node, handle, after: offset, byteCountMax: 64).first.map {
      (String(decoding: $0.name, as: UTF8.self), $0.offset)
    }
  }

  private func list(
    _ node: FUSENode, _ handle: FUSEHandle, after offset: UInt64, byteCountMax: Int
  ) async throws -> [(name: [UInt8], offset: UInt64)] {
    let form = FUSEDirectoryListing.Options(byteCountMax: byteCountMax, hasEntries: false)
    let reply = await self.ask(.readdir(handle, offset: offset, form), in: node)
    guard case .directory(let listing) = reply else { throw TestError("readdir: \(reply)") }
    // The layout of `struct fuse_dirent`.
    var (entries, start): ([(name: [UInt8], offset: UInt64)], Int) = ([], 0)
    while start < listing.bytes.count {
      let (offset, count) = listing.bytes.withUnsafeBytes { bytes in
        (
          bytes.loadUnaligned(fromByteOffset: start + 8, as: UInt64.self),
          Int(bytes.loadUnaligned(fromByteOffset: start + 16, as: UInt32.self))
        )
      }
      entries.append((Array(listing.bytes[(start + 24)..<(start + 24 + count)]), offset))
      start += (24 + count + 7) / 8 * 8
    }
    return entries
  }
}

extension Array: @retroactive ExpressibleByUnicodeScalarLiteral where Element == UInt8 {
  public init(unicodeScalarLiteral text: String) { self = Array(text.utf8) }
}

extension Array: @retroactive ExpressibleByExtendedGraphemeClusterLiteral where Element == UInt8 {
  public init(extendedGraphemeClusterLiteral text: String) { self = Array(text.utf8) }
}

/// Lets tests write names as text although they are bytes.
extension Array: @retroactive ExpressibleByStringLiteral where Element == UInt8 {
  public init(stringLiteral text: String) { self = Array(text.utf8) }
}
