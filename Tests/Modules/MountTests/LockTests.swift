// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Foundation
import TestSupport
import Testing
import Trust

@testable import FUSE
@testable import Mount

@Suite("Locks in a mount")
struct LockTests {
  private func lock(
    _ kind: FUSELock.Kind, _ range: ClosedRange<UInt64> = 0...UInt64(Int64.max), owner: UInt64, isFlock: Bool = false
  ) -> FUSELock {
    FUSELock(kind: kind, range: range, owner: .init(rawValue: owner), pid: UInt32(owner), isFlock: isFlock)
  }

  private func set(_ mount: Mounted, _ file: Mounted.File, _ lock: FUSELock, waits: Bool = false) async -> FUSEReply {
    await mount.ask(.setlk(file.handle, lock, waits: waits), in: file.node)
  }

  @Test("Locks exclude programs that share an opening, and programs with separate openings")
  func exclusion() async throws {
    try await Mounted.run { mount in
      let file = try await mount.create("f", O_RDWR)
      let other = try await mount.open(file.node, O_RDWR)
      #expect(await self.set(mount, file, self.lock(.exclusive, 0...9, owner: 1)) == .done)
      #expect(await self.set(mount, file, self.lock(.shared, 5...5, owner: 2)) == .failed(EAGAIN))
      #expect(await self.set(mount, other, self.lock(.shared, 5...5, owner: 2)) == .failed(EAGAIN))
      #expect(await self.set(mount, other, self.lock(.shared, 10...19, owner: 2)) == .done)
      // The same program through another opening.
      #expect(await self.set(mount, other, self.lock(.exclusive, 5...5, owner: 1)) == .done)
      #expect(await self.set(mount, other, self.lock(.none, 0...9, owner: 1)) == .done)
      #expect(await self.set(mount, file, self.lock(.exclusive, 5...5, owner: 3)) == .done)
    }
  }

  @Test("Locks exclude programs on other machines, which can wait for them")
  func machines() async throws {
    try await Mounted.run { mount in
      let file = try await mount.create("f", O_RDWR)
      let elsewhere = try await mount.tree.open(TreePath(parsing: "/f"), writes: true, creation: nil)
      try await elsewhere.lock(.exclusive, 0..<1, waits: false)
      #expect(await self.set(mount, file, self.lock(.exclusive, owner: 1)) == .failed(EAGAIN))
      async let waiting = self.set(mount, file, self.lock(.exclusive, owner: 1), waits: true)
      try await eventually { mount.tree.count("file.lock") == 3 }
      await elsewhere.close()
      #expect(await waiting == .done)
    }
  }

  @Test("Programs of only one mount at a time can lock SQLite's shared memory, and the next sees their writes")
  func sharedMemory() async throws {
    try await Mounted.run(keepsFiles: false) { mount in
      let (file, log) = (try await mount.create("db-shm", O_RDWR), try await mount.create("db-wal", O_RDWR))
      let work = BackgroundWork()
      let other = MountedTree(mount.tree, mount.filesystem.options, work, tellKernel: { _ in }, note: { _ in })
      let opened = await other.reply(
        to: mount.request(.create(name: Array("db-shm".utf8), mode: 0o100644, flags: O_RDWR, clearsSetID: false)))
      guard case .created(let entry, let there) = opened else { throw TestError("\(opened)") }
      func lockThere() async -> FUSEReply {
        await other.reply(
          to: mount.request(.setlk(there.handle, self.lock(.shared, 128...128, owner: 9), waits: false), in: entry.node)
        )
      }
      for owner: UInt64 in [1, 2] {
        #expect(await self.set(mount, file, self.lock(.shared, 128...128, owner: owner)) == .done)
      }
      try await mount.write(log, "commit", at: 0)
      for owner: UInt64 in [1, 2] {
        #expect(await lockThere() == .failed(EAGAIN))
        #expect(await mount.ask(.flush(file.handle, .init(rawValue: owner)), in: file.node) == .done)
      }
      #expect(await lockThere() == .done)
      #expect(try mount.tree.content("/db-wal") == Array("commit".utf8))
      for _ in 1...2 { #expect(await self.set(mount, file, self.lock(.shared, owner: 1)) == .failed(EAGAIN)) }
      #expect(mount.notes.count { $0.contains("WAL mode") } == 1)
      await other.close()
      work.endRunWhenIdle()
      await work.run()
      #expect(await self.set(mount, file, self.lock(.shared, owner: 1)) == .done)
    }
  }

  @Test("A lock that would cause a deadlock is refused")
  func deadlock() async throws {
    try await Mounted.run { mount in
      let (file, other) = (try await mount.create("f", O_RDWR), try await mount.create("g", O_RDWR))
      #expect(await self.set(mount, file, self.lock(.exclusive, 0...0, owner: 1)) == .done)
      #expect(await self.set(mount, file, self.lock(.shared, 1...1, owner: 2)) == .done)
      #expect(await self.set(mount, other, self.lock(.exclusive, owner: 3)) == .done)
      async let first = self.set(mount, file, self.lock(.exclusive, 1...1, owner: 1), waits: true)
      async let second = self.set(mount, other, self.lock(.shared, owner: 2), waits: true)
      // Both requests wait in the domain.
      try await eventually { mount.tree.count("file.lock") == 5 }
      #expect(await self.set(mount, file, self.lock(.shared, 0...0, owner: 3), waits: true) == .failed(EDEADLK))
      #expect(await self.set(mount, other, self.lock(.none, owner: 3)) == .done)
      #expect(await second == .done)
      #expect(await self.set(mount, file, self.lock(.none, owner: 2)) == .done)
      #expect(await first == .done)
      // Now neither of them waits any more.
      async let last = self.set(mount, file, self.lock(.shared, 0...0, owner: 3), waits: true)
      try await eventually { mount.tree.count("file.lock") == 6 }
      #expect(await self.set(mount, file, self.lock(.none, owner: 1)) == .done)
      #expect(await last == .done)
    }
  }

  @Test("A program interrupted by a signal can repeat its request, whenever the first one is cancelled")
  func interruption() async throws {
    try await Mounted.run { mount in
      let file = try await mount.create("f", O_RDWR)
      let elsewhere = try await mount.tree.open(TreePath(parsing: "/f"), writes: true, creation: nil)
      try await elsewhere.lock(.exclusive, 0..<1, waits: false)
      let waiting = Task { await self.set(mount, file, self.lock(.exclusive, owner: 1), waits: true) }
      try await eventually { mount.tree.count("file.lock") == 2 }
      mount.tree.hold("file.unlock")
      waiting.cancel()
      #expect(await waiting.value == .failed(EINTR))
      try await eventually { mount.tree.heldCount("file.unlock") == 1 }
      await elsewhere.close()

      async let again = self.set(mount, file, self.lock(.exclusive, owner: 1), waits: true)
      // Long enough for a request that does not wait, and for cancelling the first one.
      try await Task.sleep(for: .milliseconds(50))
      mount.tree.release("file.unlock")
      #expect(await again == .done)
      try await Task.sleep(for: .milliseconds(50))
      #expect(await self.set(mount, file, self.lock(.shared, owner: 2)) == .failed(EAGAIN))
    }
  }

  @Test("flock and POSIX locks do not affect each other")
  func kinds() async throws {
    try await Mounted.run { mount in
      let file = try await mount.create("f", O_RDWR)
      #expect(await self.set(mount, file, self.lock(.exclusive, owner: 1)) == .done)
      #expect(await self.set(mount, file, self.lock(.exclusive, owner: 2, isFlock: true)) == .done)
      #expect(await self.set(mount, file, self.lock(.shared, owner: 3, isFlock: true)) == .failed(EAGAIN))
    }
  }

  @Test("A reader can take an exclusive flock on a read-only file, and change its kind")
  func reader() async throws {
    try await Mounted.run { mount in
      let file = try await mount.create("f", O_RDWR, mode: 0o100444)
      let (reader, other) = (try await mount.open(file.node, O_RDONLY), try await mount.open(file.node, O_RDONLY))
      #expect(await self.set(mount, reader, self.lock(.shared, owner: 1, isFlock: true)) == .done)
      #expect(await self.set(mount, other, self.lock(.shared, owner: 2, isFlock: true)) == .done)
      #expect(await self.set(mount, reader, self.lock(.exclusive, owner: 1, isFlock: true)) == .failed(EAGAIN))
      #expect(await self.set(mount, other, self.lock(.none, owner: 2, isFlock: true)) == .done)
      #expect(await self.set(mount, reader, self.lock(.exclusive, owner: 1, isFlock: true)) == .done)
      #expect(await self.set(mount, other, self.lock(.shared, owner: 2, isFlock: true)) == .failed(EAGAIN))
    }
  }

  @Test("A program's POSIX locks end when it closes the file through any opening")
  func closing() async throws {
    try await Mounted.run { mount in
      let file = try await mount.create("f", O_RDWR)
      let other = try await mount.open(file.node, O_RDONLY)
      #expect(await self.set(mount, file, self.lock(.exclusive, owner: 1)) == .done)
      #expect(await mount.ask(.flush(other.handle, .init(rawValue: 2)), in: file.node) == .done)
      #expect(await self.set(mount, file, self.lock(.shared, owner: 3)) == .failed(EAGAIN))
      #expect(await mount.ask(.flush(other.handle, .init(rawValue: 1)), in: file.node) == .done)
      #expect(await self.set(mount, file, self.lock(.shared, owner: 3)) == .done)
    }
  }

  @Test("A program that waits for a lock gets it and can release it, even if another thread closes the file meanwhile")
  func closingWhileWaiting() async throws {
    try await Mounted.run { mount in
      let file = try await mount.create("f", O_RDWR)
      let other = try await mount.open(file.node, O_RDONLY)
      #expect(await self.set(mount, file, self.lock(.exclusive, owner: 1)) == .done)
      async let waiting = self.set(mount, file, self.lock(.exclusive, owner: 2), waits: true)
      try await eventually { mount.tree.count("file.lock") == 2 }
      #expect(await mount.ask(.flush(other.handle, .init(rawValue: 2)), in: file.node) == .done)
      #expect(await self.set(mount, file, self.lock(.none, owner: 1)) == .done)
      #expect(await waiting == .done)
      #expect(await self.set(mount, file, self.lock(.shared, owner: 3)) == .failed(EAGAIN))
      #expect(await self.set(mount, file, self.lock(.none, owner: 2)) == .done)
      #expect(await self.set(mount, file, self.lock(.shared, owner: 3)) == .done)
    }
  }

  @Test("A flock is available to the next program once the last one has closed the file")
  func nextProgram() async throws {
    try await Mounted.run { mount in
      let file = try await mount.create("f", O_RDWR)
      let last = try await mount.open(file.node, O_RDWR)
      #expect(await self.set(mount, last, self.lock(.exclusive, owner: 1, isFlock: true)) == .done)
      mount.tree.hold("file.unlock")
      #expect(await mount.ask(.release(last.handle, flags: 0, flock: .init(rawValue: 1)), in: file.node) == .done)
      async let next = self.set(mount, file, self.lock(.exclusive, owner: 2, isFlock: true))
      // Long enough for a close that does not wait.
      try await Task.sleep(for: .milliseconds(50))
      mount.tree.release("file.unlock")
      #expect(await next == .done)
    }
  }

  @Test("A refused flock is retried a few times, unless a program of this mount has it")
  func closedElsewhere() async throws {
    try await Mounted.run { mount in
      let file = try await mount.create("f", O_RDWR)
      let attemptCount = MountLimits.flockRetryPauses.count + 1
      for _ in 0...attemptCount { mount.tree.fail("file.lock", MemoryDomain.error(.failedPrecondition, .locked)) }
      #expect(await self.set(mount, file, self.lock(.exclusive, owner: 1, isFlock: true)) == .failed(EAGAIN))
      #expect(await self.set(mount, file, self.lock(.exclusive, owner: 1, isFlock: true)) == .done)
      #expect(await self.set(mount, file, self.lock(.exclusive, owner: 2, isFlock: true)) == .failed(EAGAIN))
      #expect(mount.tree.count("file.lock") == attemptCount + 3)
    }
  }

  @Test("Locks of an opening end with it, even if the program has had other locks")
  func openFile() async throws {
    try await Mounted.run { mount in
      let file = try await mount.create("f", O_RDWR)
      let last = try await mount.open(file.node, O_RDWR)
      #expect(await self.set(mount, last, self.lock(.exclusive, 0...9, owner: 1)) == .done)
      #expect(await self.set(mount, last, self.lock(.exclusive, 10...19, owner: 2)) == .done)
      #expect(await mount.ask(.flush(last.handle, .init(rawValue: 1)), in: file.node) == .done)
      #expect(await self.set(mount, file, self.lock(.exclusive, 10...10, owner: 3)) == .failed(EAGAIN))
      #expect(await mount.ask(.release(last.handle, flags: 0, flock: nil), in: file.node) == .done)
      #expect(await self.set(mount, file, self.lock(.exclusive, 0...19, owner: 3)) == .done)
    }
  }

  @Test("Locks also end if their program is stopped while it closes the file")
  func endedProgram() async throws {
    try await Mounted.run { mount in
      let file = try await mount.create("f", O_RDWR)
      #expect(await self.set(mount, file, self.lock(.exclusive, owner: 1)) == .done)
      let closing = Task {
        while !Task.isCancelled { await Task.yield() }
        return await mount.ask(.flush(file.handle, .init(rawValue: 1)), in: file.node)
      }
      closing.cancel()
      #expect(await closing.value == .done)
      // The file is still open here.
      let elsewhere = try await mount.tree.open(TreePath(parsing: "/f"), writes: true, creation: nil)
      try await elsewhere.lock(.exclusive, 0..<1, waits: false)
      await elsewhere.close()
    }
  }

  @Test("If a lock cannot be changed, no file stays open")
  func failedChange() async throws {
    try await Mounted.run { mount in
      let reader = try await mount.open(try await mount.create("f", O_RDWR).node, O_RDONLY)
      #expect(await self.set(mount, reader, self.lock(.shared, owner: 1)) == .done)
      mount.tree.fail("file.unlock", MemoryDomain.error(.dataLoss, .dataLoss))
      // This lock needs an opening that may write.
      #expect(await self.set(mount, reader, self.lock(.exclusive, owner: 1)) == .failed(EIO))
    }
  }

  @Test("A program that only waits for a lock is not named as its holder")
  func askingWhileAnotherWaits() async throws {
    try await Mounted.run { mount in
      let file = try await mount.create("f", O_RDWR)
      #expect(await self.set(mount, file, self.lock(.exclusive, owner: 1)) == .done)
      async let waiting = self.set(mount, file, self.lock(.exclusive, owner: 2), waits: true)
      try await eventually { mount.tree.count("file.lock") == 2 }
      #expect(await mount.ask(.getlk(file.handle, self.lock(.exclusive, owner: 1)), in: file.node) == .lock(nil))
      #expect(await self.set(mount, file, self.lock(.none, owner: 1)) == .done)
      #expect(await waiting == .done)
    }
  }

  @Test("Querying a lock does not change it")
  func asking() async throws {
    try await Mounted.run { mount in
      let file = try await mount.create("f", O_RDWR)
      func ask(_ lock: FUSELock) async -> FUSEReply { await mount.ask(.getlk(file.handle, lock), in: file.node) }
      #expect(await ask(self.lock(.exclusive, owner: 1)) == .lock(nil))
      let held = self.lock(.shared, 3...5, owner: 1)
      #expect(await self.set(mount, file, held) == .done)
      #expect(await ask(self.lock(.exclusive, owner: 2)) == .lock(held))
      #expect(await ask(self.lock(.shared, owner: 2)) == .lock(nil))
      #expect(await ask(self.lock(.exclusive, owner: 1)) == .lock(nil))

      let elsewhere = try await mount.tree.open(TreePath(parsing: "/f"), writes: true, creation: nil)
      try await elsewhere.lock(.shared, 4..<5, waits: false)
      var found = self.lock(.shared, 4...4, owner: 1)
      found.pid = 0
      #expect(await ask(self.lock(.exclusive, owner: 1)) == .lock(found))
      #expect(await ask(self.lock(.exclusive, owner: 1, isFlock: true)) == .lock(nil))
      try await elsewhere.lock(.exclusive, 6..<UInt64.max, waits: false)
      found = self.lock(.exclusive, 6...UInt64(Int64.max), owner: 1)
      found.pid = 0
      #expect(await ask(self.lock(.shared, 6...6, owner: 1)) == .lock(found))
      // The queries took no locks.
      #expect(mount.tree.count("file.lock") == 3 && mount.tree.count("open") == 2)
      await elsewhere.close()
    }
  }

  @Test("The next process takes a lock if the one that had the file open was gone before")
  func lostBefore() async throws {
    try await Mounted.run { mount in
      let file = try await mount.create("f", O_RDWR)
      mount.tree.loseOpenFiles()
      #expect(await self.set(mount, file, self.lock(.exclusive, owner: 1)) == .done)
      #expect(await self.set(mount, file, self.lock(.shared, owner: 2)) == .failed(EAGAIN))
      #expect(await self.set(mount, file, self.lock(.none, owner: 1)) == .done)
      mount.tree.loseOpenFiles()
      #expect(await self.set(mount, file, self.lock(.exclusive, owner: 1)) == .done)
    }
  }

  @Test("A lock taken or released by a process that died before answering blocks no program")
  func lostAnswers() async throws {
    try await Mounted.run { mount in
      let file = try await mount.create("f", O_RDWR)
      mount.tree.loseAnswer(of: "file.lock")
      #expect(await self.set(mount, file, self.lock(.exclusive, 0...9, owner: 1)) == .done)
      #expect(await self.set(mount, file, self.lock(.exclusive, 10...19, owner: 1)) == .done)
      // Another machine takes the lock at once.
      mount.tree.loseAnswer(of: "file.unlock")
      #expect(await self.set(mount, file, self.lock(.none, 0...9, owner: 1)) == .done)
      #expect(await self.set(mount, file, self.lock(.exclusive, 0...9, owner: 2)) == .done)
      #expect(await self.set(mount, file, self.lock(.exclusive, 10...19, owner: 2)) == .failed(EAGAIN))
      mount.tree.loseAnswer(of: "file.unlock")
      #expect(await self.set(mount, file, self.lock(.none, owner: 1)) == .done)
      #expect(await self.set(mount, file, self.lock(.exclusive, 10...19, owner: 2)) == .done)
    }
  }

  @Test("The next process takes over existing locks, even while their program is idle")
  func takenOver() async throws {
    try await Mounted.run { mount in
      let file = try await mount.create("f", O_RDWR)
      try await mount.write(file, "one", at: 0)
      #expect(await self.set(mount, file, self.lock(.exclusive, 0...9, owner: 1)) == .done)
      #expect(await self.set(mount, file, self.lock(.shared, 20...29, owner: 1)) == .done)
      mount.tree.loseOpenFiles()
      try await eventually { mount.tree.count("file.takeLock") == 2 }
      let elsewhere = try await mount.tree.open(TreePath(parsing: "/f"), writes: true, creation: nil)
      await #expect(throws: BlocktreeError.self) { try await elsewhere.lock(.shared, 9..<10, waits: false) }
      await #expect(throws: BlocktreeError.self) { try await elsewhere.lock(.exclusive, 20..<21, waits: false) }
      try await elsewhere.lock(.exclusive, 10..<20, waits: false)
      #expect(try await mount.read(file) == Array("one".utf8))
      #expect(await self.set(mount, file, self.lock(.none, owner: 1)) == .done)
      try await elsewhere.lock(.exclusive, 0..<30, waits: false)
      await elsewhere.close()
    }
  }

  @Test("A program is told of locks that others may have had meanwhile, until it releases them")
  func loss() async throws {
    try await Mounted.run { mount in
      let file = try await mount.create("f", O_RDWR)
      #expect(await self.set(mount, file, self.lock(.exclusive, owner: 1)) == .done)
      try mount.tree.loseLocks(of: "/f")
      let read = FUSEOperation.read(file.handle, offset: 0, byteCount: 1, flags: 0)
      #expect(await mount.ask(read, in: file.node) == .failed(EIO))
      #expect(await self.set(mount, file, self.lock(.none, owner: 1)) == .done)
      #expect(await mount.ask(read, in: file.node) == .bytes([]))
    }
  }

  @Test("Locked ranges are stored without overlaps", arguments: Seeds.first(4))
  func ranges(seed: UInt64) {
    var random = SeededRandom(seed: seed)
    var ranges = LockRanges()
    var plain = [FileLockKind?](repeating: nil, count: 20)
    for _ in 0..<2_000 {
      let start = random.number(0...19)
      let range = start..<random.number((start + 1)...20)
      let kind = [nil, FileLockKind.shared, .exclusive][random.number(0...2)]
      ranges.set(kind, UInt64(range.lowerBound)..<UInt64(range.upperBound))
      for index in range { plain[index] = kind }
      var found = [FileLockKind?](repeating: nil, count: 20)
      var end: UInt64 = 0
      for piece in ranges.pieces(of: 0..<20) {
        #expect(piece.range.lowerBound == end)
        end = piece.range.upperBound
        for index in piece.range { found[Int(index)] = piece.kind }
      }
      #expect(end == 20 && found == plain)
    }
  }
}
