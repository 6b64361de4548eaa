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
}
