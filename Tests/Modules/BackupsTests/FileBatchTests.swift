// SPDX-License-Identifier: Apache-2.0

import Foundation
import Synchronization
import TestSupport
import Testing

@testable import Backups
@testable import BlocktreeClient

@Suite("Batches of backup pieces")
struct FileBatchTests {
  @Test("Files share syncs, and get their names only afterwards")
  func syncs() throws {
    let scratch = try Scratch()
    let folder = scratch.path
    let namedAtSyncs = Mutex<[Int]>([])
    let batch = FileBatch {
      let count = try LocalFile.list(folder).count { !$0.hasSuffix(".partial") }
      namedAtSyncs.withLock { $0.append(count) }
    }
    for number in 0..<40 {
      try batch.add(
        [UInt8](repeating: 1, count: 512 << 10), as: "\(folder)/\(number)", through: "\(folder)/\(number).partial")
      if batch.isFull { try batch.finish() }
    }
    try batch.finish()
    #expect(namedAtSyncs.withLock { $0 } == [0, 8, 24])
    #expect(Set(try LocalFile.list(folder)) == Set((0..<40).map { "\($0)" }))
  }

  @Test("A failed sync leaves no file")
  func failure() throws {
    let scratch = try Scratch()
    let batch = FileBatch { throw BlocktreeError.localFile("disk", EIO) }
    try batch.add([1], as: scratch.path + "/a", through: scratch.path + "/a.partial")
    #expect(throws: BlocktreeError.self) { try batch.finish() }
    #expect(try LocalFile.list(scratch.path).isEmpty)
  }

  @Test("A folder uses a batch where its filesystem allows it, and can read the waiting files")
  func location() async throws {
    let scratch = try Scratch()
    let location = LocalBackupLocation(scratch.path)
    try await location.writeInBatch([1], to: "a")
    #expect(try await location.list("") == (try FilesystemSync(of: scratch.path) == nil ? ["a"] : []))
    #expect(try await location.readWhole("a", limit: 1) == [1])
    try await location.makeWritesDurable()
    #expect(try LocalFile.list(scratch.path) == ["a"])
  }
}
