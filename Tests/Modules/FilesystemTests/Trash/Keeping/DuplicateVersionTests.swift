// SPDX-License-Identifier: Apache-2.0

import Inodes
import Sectors
import TestClusters
import TestDomains
import Testing
import Trust

@testable import Filesystem

@Suite("Files that are replaced by the same content")
struct DuplicateVersionTests {
  private struct Writer {
    let filesystem: Filesystem
    let renames: Bool
    var caller = InProcessDomain.owner

    /// Writes `head`, a hole and `tail`, and returns the number of versions.
    func save(_ head: [UInt8], hole: UInt64 = 0, _ tail: [UInt8] = [], time: Int = 7, mode: UInt32 = 0o644)
      async throws -> Int
    {
      var request = OperationContext(caller: self.caller)
      request.replacementTrashPolicy = .filesAndEmptyDirectories
      var upload = try await self.filesystem.beginUpload(
        path(self.renames ? "/new" : "/file"), mode: Mode(truncating: mode), mustBeNew: false, request)
      upload.modificationTime = FileTime(nanoseconds: Int64(time))
      try await upload.append(head)
      try await upload.append(zeros: hole)
      try await upload.append(tail)
      _ = try await upload.finish(modified: upload.modificationTime)
      if self.renames {
        _ = try await self.filesystem.rename(path("/new"), to: path("/file"), noReplace: false, request)
      }
      return try await self.filesystem.list(
        .root, after: [], count: 100, withInfo: false, inTrash: true, for: InProcessDomain.owner
      ).entries.count
    }
  }

  private func withWriter(renames: Bool, _ body: @escaping @Sendable (Writer) async throws -> Void) async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      var change = AttributeChange()
      change.trash = try TrashRule(keptSeconds: 3_600)
      _ = try await filesystem.setAttributes(.root, follow: true, change, filesystem.asOwner)
      try await body(Writer(filesystem: filesystem, renames: renames))
    }
  }

  @Test("Only another byte, size or time makes a version", arguments: [false, true], [100, 3 << 20])
  func differences(renames: Bool, size: Int) async throws {
    try await self.withWriter(renames: renames) { writer throws in
      var bytes = [UInt8](repeating: 1, count: size)
      for _ in 1...2 { #expect(try await writer.save(bytes) == 0) }
      bytes[0] = 2
      #expect(try await writer.save(bytes) == 1)
      bytes[size - 1] = 2
      #expect(try await writer.save(bytes) == 2)
      bytes.removeLast()
      #expect(try await writer.save(bytes) == 3)
      for _ in 1...2 { #expect(try await writer.save(bytes, time: 8) == 4) }
      #expect(try await writer.filesystem.get("/file") == bytes)
    }
  }

  @Test("Holes equal zeros, and are not read", arguments: [false, true])
  func holes(renames: Bool) async throws {
    try await self.withWriter(renames: renames) { writer throws in
      var bytes = [UInt8](repeating: 0, count: 1 << 18)
      #expect(try await writer.save(bytes) == 0)
      #expect(try await writer.save([], hole: 1 << 18) == 0)
      #expect(try await writer.save(bytes) == 0)
      bytes[100_000] = 1
      #expect(try await writer.save(bytes) == 1)
      #expect(try await writer.save([], hole: 1 << 18) == 2)
      for _ in 1...2 { #expect(try await writer.save([1], hole: 1 << 38, [2]) == 3) }
    }
  }

  @Test("A writer who may not read the file always makes a version", arguments: [(0o622, 1), (0o666, 0)])
  func unreadable(mode: Int, versionCount: Int) async throws {
    try await self.withWriter(renames: false) { owner throws in
      #expect(try await owner.save([1], mode: UInt32(mode)) == 0)
      let ann = Writer(filesystem: owner.filesystem, renames: false, caller: .principal(path("/ann")))
      #expect(try await ann.save([1]) == versionCount)
    }
  }

  @Test("A file that changes during the upload is kept, even with its former time")
  func changedMeanwhile() async throws {
    try await self.withWriter(renames: false) { writer throws in
      let bytes = [UInt8](repeating: 1, count: 3 << 20)
      #expect(try await writer.save(bytes) == 0)
      var request = writer.filesystem.asOwner
      request.replacementTrashPolicy = .filesAndEmptyDirectories
      var upload = try await writer.filesystem.beginUpload(
        path("/file"), mode: Mode(truncating: 0o644), mustBeNew: false, request)
      upload.modificationTime = 7
      try await upload.append(bytes)
      #expect(try await writer.save([2] + bytes.dropFirst()) == 1)
      _ = try await upload.finish(modified: 7)
      #expect(try await writer.save(bytes) == 2)
    }
  }
}
