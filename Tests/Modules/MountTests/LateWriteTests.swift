// SPDX-License-Identifier: Apache-2.0

import FUSE
import Glibc
import Support
import TestSupport
import Testing
import Trust

@testable import BlocktreeClient
@testable import Mount

@Suite("Writes that fail after the mount has accepted them")
struct LateWriteTests {
  private static let full = MountErrno(ENOSPC)

  @Test(
    "The writer is refused until it writes the file again, whatever other programs do",
    arguments: MountUser.Mode.allCases)
  func refusal(mode: MountUser.Mode) async throws {
    try await MountUser.run(mode) { user in
      user.refuse("large")
      try await user.ask(.mkdir(name: "d", mode: 0o755))
      try await user.write("text", to: "source")
      try await user.write("large", to: "result")
      try await user.other(1).ask(.unlink(name: "result"))
      #expect(user.domain.count("create") == (mode == .deferring ? 1 : 0))
      await #expect(throws: Self.full) { try await user.other(2).sync() }
      try await user.other(3).sync()
      await #expect(throws: Self.full) { try await user.remove("source") }
      await #expect(throws: Self.full) { try await user.ask(.rmdir(name: "d")) }
      try await user.write("small", to: "result")
      try await user.remove("source")
      #expect(user.stored("result") == "small")
    }
  }

  @Test("The writer can remove each of its failed files", arguments: MountUser.Mode.allCases)
  func cleaning(mode: MountUser.Mode) async throws {
    try await MountUser.run(mode) { user in
      user.refuse("large")
      // Both files are accepted before either is refused.
      for method in ["create", "file.write"] { user.domain.hold(method) }
      for (name, text) in [("source", "text"), ("a", "large"), ("b", "large")] { try await user.write(text, to: name) }
      for method in ["create", "file.write"] { user.domain.release(method) }
      await #expect(throws: Self.full) { try await user.sync() }
      for name in ["a", "b", "source"] { try await user.remove(name) }
      try await user.sync()
    }
  }

  @Test("The writer can remove its own lock file, but no other empty file", arguments: MountUser.Mode.allCases)
  func lockFile(mode: MountUser.Mode) async throws {
    try await MountUser.run(mode) { user in
      user.refuse("large")
      for (name, creator) in [("lock", user), ("filled", user), ("source", user.other(1))] {
        try await creator.ask(
          .create(name: Array(name.utf8), mode: 0o100644, flags: O_WRONLY | O_EXCL, clearsSetID: false))
      }
      try await user.write("text", to: "filled")
      try await user.write("large", to: "result")
      try await user.remove("lock")
      for name in ["filled", "source"] { await #expect(throws: Self.full) { try await user.remove(name) } }
    }
  }

  @Test(
    "A writer is released after both a report and its child's removal", arguments: [[true, false], [false, true]])
  func child(stepsAreSyncs: [Bool]) throws {
    let (shell, child) = (CallingProgram(thread: UInt32(getppid())), CallingProgram(thread: UInt32(getpid())))
    let (id, path) = (FileID(generation: 1, inode: 1), try TreePath(parsing: "/f"))
    let stranger = CallingProgram(thread: 1 << 30)
    var losses = LostWrites()
    losses.record(Self.full, of: id, at: PathAndFileID(path), leaving: .incomplete(nil), writers: [shell, stranger])
    for isSync in stepsAreSyncs {
      #expect(losses.failure(ofDiscarding: nil, by: shell) == Self.full)
      if isSync {
        let failure = losses.report(below: PathAndFileID(path), to: child)
        #expect(failure == Self.full)
      } else {
        losses.recordDiscard(of: id, at: path, by: child)
      }
    }
    #expect(losses.failure(ofDiscarding: nil, by: shell) == nil)
    #expect(losses.failure(ofDiscarding: nil, by: stranger) == Self.full)
  }

  @Test("After a late failure, the next write fails itself, and blocks nothing", arguments: MountUser.Mode.allCases)
  func afterFailure(mode: MountUser.Mode) async throws {
    try await MountUser.run(mode) { user in
      user.refuse("large")
      for (name, text) in [("source", "text"), ("a", "large")] { try await user.write(text, to: name) }
      await #expect(throws: Self.full) { try await user.sync() }
      let mover = user.other(1)
      await #expect(throws: Self.full) { try await mover.write("large", to: "b", checksClose: false) }
      try await mover.write("small", to: "c")
      #expect(user.stored("c") == "small")
      try await mover.remove("source")
    }
  }

  @Test("A program that ignores a refused truncation cannot mix two contents", arguments: MountUser.Mode.allCases)
  func refusedTruncation(mode: MountUser.Mode) async throws {
    try await MountUser.run(mode) { user in
      user.refuse("large")
      for (name, text) in [("text", "a long text"), ("swap", "large")] { try await user.write(text, to: name) }
      let node = try await user.find("text")
      guard case .opened(let file) = try await user.ask(.open(flags: O_WRONLY, clearsSetID: false), in: node) else {
        throw TestError("open")
      }
      var change = FUSEAttributeChange()
      (change.size, change.handle) = (0, file.handle)
      await #expect(throws: Self.full) { try await user.ask(.setattr(change), in: node) }
      let write = FUSEWrite(handle: file.handle, offset: 0, bytes: Array("new".utf8), flags: O_WRONLY)
      await #expect(throws: Self.full) { try await user.ask(.write(write), in: node) }
      #expect(user.stored("text") == "a long text")
    }
  }

  @Test("Only commands that may remove their source count as moves")
  func commands() {
    func command(_ name: String, _ arguments: [String]?) -> KnownNames.CommandRole? {
      KnownNames.role(ofCommand: name) { arguments }
    }
    for (name, option) in [("tar", "--remove-files"), ("rsync", "--remove-source-files"), ("zip", "-qm")] {
      #expect(command(name, ["a", option]) == .mover)
      #expect(command(name, nil) == .mover)
      #expect(command(name, ["-x", "name"]) == nil)
      #expect(command("bash", [name, option]) == nil)
    }
  }

  @Test("The name of a refused file is free when the kernel repeats an opening for writing")
  func rewriting() async throws {
    try await MountUser.run(.deferring) { user in
      user.refuse("large")
      for (name, text) in [("source", "text"), ("result", "large")] { try await user.write(text, to: name) }
      await #expect(throws: Self.full) { try await user.sync() }
      await #expect(throws: MountErrno(ESTALE)) { try await user.write("small", to: "result") }
      await #expect(throws: MountErrno(ENOENT)) { try await user.find("result") }
      try await user.write("small", to: "result")
      try await user.remove("source")
    }
  }

  @Test("Closed files survive an outage, and a lost answer is no collision")
  func outage() async throws {
    try await MountUser.run(.deferring) { user in
      user.domain.fail("file.write", BlocktreeError(code: .deadlineExceeded, message: "for a test"))
      user.domain.loseAnswer(of: "create")
      user.domain.hold("file.write")
      for name in ["a", "b"] { try await user.write(name, to: name) }
      user.domain.release("file.write")
      try await user.sync()
      #expect(user.stored("a") == "a" && user.stored("b") == "b" && user.domain.count("create") == 2)
      // An attempt that was retried is no failure, so writes still return before they are stored.
      user.domain.hold("file.write")
      try await user.write("c", to: "c")
      user.domain.release("file.write")
    }
  }

  @Test("Opening a directory stores its attributes, so that they do not change while it is read")
  func directory() async throws {
    try await MountUser.run(.deferring) { user in
      try await user.ask(.mkdir(name: "d", mode: 0o700))
      var change = FUSEAttributeChange()
      change.mode = 0o755
      try await user.ask(.setattr(change), in: user.find("d"))
      try await user.ask(.opendir(flags: O_DIRECTORY), in: user.find("d"))
      #expect(try user.domain.info("/d").mode == 0o755)
    }
  }

  @Test("In a default mount, a source stays until the program knows the result of its buffered writes")
  func openFile() async throws {
    try await Mounted.run { mount in
      _ = try await mount.create("source", O_WRONLY)
      let node = try await mount.create("result", O_WRONLY).node
      guard case .opened(let opened) = await mount.ask(.open(flags: O_WRONLY, clearsSetID: false), in: node, by: 7)
      else { throw TestError("open") }
      mount.tree.fail("file.write", MemoryDomain.error(.resourceExhausted, .noSpace))
      try await mount.write(.init(node: node, handle: opened.handle, flags: O_WRONLY, options: []), "text", at: 0)
      #expect(await mount.ask(.unlink(name: "source"), by: 7) == .failed(ENOSPC))
      #expect(await mount.ask(.flush(opened.handle, .init(rawValue: 1)), in: node) == .failed(ENOSPC))
      #expect(await mount.ask(.unlink(name: "source"), by: 7) == .done)
    }
  }

  @Test("A loss follows renames, a sync further up does not use it up, and the limit forgets none")
  func places() throws {
    func place(_ path: String) throws -> PathAndFileID { PathAndFileID(try TreePath(parsing: path)) }
    var losses = LostWrites()
    func lose(_ number: Int, by writers: Set<CallingProgram> = []) throws {
      let id = FileID(generation: 1, inode: UInt64(number))
      losses.record(Self.full, of: id, at: try place("/a/f"), leaving: .incomplete(nil), writers: writers)
    }
    try lose(1)
    try losses.recordRename(place("/a").path, to: place("/b"), exchanges: false)
    let reports = try ["/a", "/", "/b", "/b", "/"].enumerated().map {
      losses.report(below: try place($1), to: CallingProgram(thread: 1 << 30 + UInt32($0))) != nil
    }
    #expect(reports == [false, true, true, false, false])
    let writer = CallingProgram(thread: 0)
    for number in 1...LostWrites.countMax { try lose(number) }
    try lose(LostWrites.countMax + 1, by: [writer])
    #expect(losses.failure(ofDiscarding: nil, by: writer) == Self.full)
  }

  @Test("The threads of a process are one program")
  func threads() throws {
    let thread = try #require(ProcessArguments.readLink("/proc/thread-self")?.split(separator: "/").last)
    let program = CallingProgram(thread: try #require(UInt32(thread)))
    #expect(program == CallingProgram(thread: UInt32(getpid())) && program != CallingProgram(thread: UInt32(getppid())))
  }
}
