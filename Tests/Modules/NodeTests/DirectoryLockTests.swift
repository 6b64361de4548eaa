// SPDX-License-Identifier: Apache-2.0

import Glibc
import Support
import TestSupport
import Testing

@testable import Node

@Suite("The lock of a node's directory", .timeLimit(.minutes(15)), .timed)
struct DirectoryLockTests {
  @Test("Unlocking frees the directory while a starting child still has a copy of the descriptor")
  func copiedDescriptor() throws {
    let scratch = try Scratch()
    defer { withExtendedLifetime(scratch) {} }
    let lock = try OwnerOnlyFiles.lock(directory: scratch.path)
    let copy = fcntl(lock, F_DUPFD_CLOEXEC, 0)
    try #require(copy >= 0)
    defer { close(copy) }
    #expect(throws: NodeError.self) { try OwnerOnlyFiles.lock(directory: scratch.path) }
    OwnerOnlyFiles.unlock(lock)
    OwnerOnlyFiles.unlock(try OwnerOnlyFiles.lock(directory: scratch.path))
  }
}
