// SPDX-License-Identifier: Apache-2.0

import FUSE
import Synchronization
import TestSupport
import Testing
import Trust

@testable import BlocktreeClient
@testable import Mount

@Suite("Files that a program has open", .timeLimit(.minutes(15)))
struct ReopenableFileTests {
  @Test("A lost file is opened again in the background, also if that failed after an earlier loss")
  func lossAfterFailure() async throws {
    let (tree, backgroundWork) = (MemoryDomain(), BackgroundWork())
    tree.reportsLostFiles.withLock { $0 = true }
    let path = PathAndFileID(try TreePath(parsing: "/f"))
    _ = try await tree.makeFile(path, mode: 0o644)
    let file = ReopenableFile(
      try await tree.open(path, writes: true, creation: nil), .root, writes: true, backgroundWork
    ) { _ in try await tree.open(path, writes: true, creation: nil) }
    let work = Task { await backgroundWork.run() }

    tree.loseOpenFiles()
    tree.fail("open", MemoryDomain.notFound)
    file.reopenIfLost()
    try await eventually("opening the file fails") { tree.count("open") == 2 }
    try await eventually("the program can use the file") { (try? await file.use { try await $0.describe() }) != nil }
    tree.loseOpenFiles()
    try await eventually("the file is open again") {
      file.reopenIfLost()
      return tree.openCount == 1
    }

    await file.closeInDomain()
    backgroundWork.endRunWhenIdle()
    await work.value
  }

  private static let stall = BlocktreeError(code: .unavailable, message: "no leader")

  /// Runs `body` with a file that has locked the range 0..<10. Another opening must then get that lock.
  private func expectRelease(
    _ body: (MemoryDomain, ReopenableFile<MemoryFile>) async throws -> Void
  ) async throws {
    let (tree, backgroundWork) = (MemoryDomain(), BackgroundWork())
    let path = PathAndFileID(try TreePath(parsing: "/f"))
    _ = try await tree.makeFile(path, mode: 0o644)
    let file = ReopenableFile<MemoryFile>(nil, .root, writes: true, backgroundWork) { _ in
      try await tree.open(path, writes: true, creation: nil)
    }
    let work = Task { await backgroundWork.run() }
    try await file.lock(.exclusive, 0..<10, waits: false)
    try await body(tree, file)
    let other = try await tree.open(path, writes: true, creation: nil)
    try await other.lock(.exclusive, 0..<10, waits: false)
    await other.close()
    await file.closeInDomain()
    backgroundWork.endRunWhenIdle()
    await work.value
    #expect(tree.openCount == 0)
  }

  /// Makes the file take its locks over from a live opening, and holds the answer back.
  private func beginTakeover(_ tree: MemoryDomain, _ file: ReopenableFile<MemoryFile>) async throws {
    tree.hold("file.takeLock.answer")
    tree.fail("file.describe", Self.stall)
    file.recoverLocksIfNeeded()
    try await eventually("the lock has moved") { tree.heldCount("file.takeLock.answer") == 1 }
  }

  @Test("An unlock that reaches the former opening after a takeover is repeated at the new one")
  func unlockBeforeTakeover() async throws {
    try await self.expectRelease { tree, file in
      tree.hold("file.unlock")
      let unlocking = Task { try await file.unlock(0..<10) }
      try await eventually("the unlock is on its way") { tree.heldCount("file.unlock") == 1 }
      try await self.beginTakeover(tree, file)
      tree.release("file.unlock")
      try await eventually("the former opening has answered") { tree.count("file.unlock.answer") == 1 }
      tree.release("file.takeLock.answer")
      try await unlocking.value
      #expect(tree.count("file.unlock") == 2)
    }
  }

  @Test("An unlock during a takeover releases the lock, also if the takeover gets no answer", arguments: [false, true])
  func unlockDuringTakeover(losesAnswer: Bool) async throws {
    try await self.expectRelease { tree, file in
      try await self.beginTakeover(tree, file)
      if losesAnswer { tree.fail("file.takeLock.answer", Self.stall) }
      let unlocking = Task { try await file.unlock(0..<10) }
      for _ in 0..<100 { await Task.yield() }
      tree.release("file.takeLock.answer")
      try await unlocking.value
      #expect(tree.count("file.unlock") == 1)
    }
  }

  @Test("A write that is fenced by the file's own takeover is repeated at the new opening")
  func writeDuringTakeover() async throws {
    try await self.expectRelease { tree, file in
      tree.hold("file.write")
      tree.fail("file.write", MemoryDomain.error(.failedPrecondition, .fenced))
      let writing = Task { try await file.use { try await $0.write([1], at: 0) } }
      try await eventually("the write is on its way") { tree.heldCount("file.write") == 1 }
      try await self.beginTakeover(tree, file)
      tree.release("file.write")
      for _ in 0..<100 { await Task.yield() }
      tree.release("file.takeLock.answer")
      #expect(try await writing.value.size == 1)
      try await file.unlock(0..<10)
    }
  }

  @Test("An unlock fails while a live opening keeps the lock and cannot be replaced")
  func unlockWithoutReopening() async throws {
    try await self.expectRelease { tree, file in
      for _ in 0..<3 { tree.fail("file.unlock", Self.stall) }
      for _ in 0..<2 { tree.fail("open", MemoryDomain.notFound) }
      let error = await #expect(throws: BlocktreeError.self) { try await file.unlock(0..<10) }
      #expect(error?.code == .unavailable)
      try await file.unlock(0..<10)
    }
  }
}
