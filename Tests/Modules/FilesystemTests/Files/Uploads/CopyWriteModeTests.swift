// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import Inodes
import Sectors
import TestClusters
import TestDomains
import TestSupport
import Testing
import Trust

@testable import Filesystem

@Suite("Copying files into the domain")
struct CopyWriteModeTests {
  private func copy(
    _ filesystem: Filesystem, _ text: String, _ data: [UInt8] = [1], mode: UInt32 = 0o644,
    as request: OperationContext? = nil
  ) async throws -> FileInfo {
    try await filesystem.put(text, data, mode: mode, as: request, takesName: true)
  }

  @Test("A copied file has the same contents, wherever its holes are", arguments: Seeds.first(8))
  func holes(seed: UInt64) async throws {
    var random = SeededRandom(seed: seed)
    try await InProcessDomain.withFilesystem { _, filesystem in
      for round in 0..<4 {
        var upload = try await filesystem.beginUpload(
          path("/f"), mode: Mode(truncating: 0o644), mustBeNew: false, filesystem.asOwner)
        var expected: [UInt8] = []
        for _ in 0..<Int.random(in: 0...12, using: &random) {
          let unit = [1, 4_096, 65_536, 300_000].randomElement(using: &random) ?? 1
          let count = Int.random(in: 0...4, using: &random) * unit
          if Bool.random(using: &random) {
            let data = [UInt8](repeating: UInt8.random(in: 1...255, using: &random), count: count)
            try await upload.append(data)
            expected += data
          } else {
            try await upload.append(zeros: UInt64(count))
            expected += [UInt8](repeating: 0, count: count)
          }
        }
        let info = try await upload.finish(modified: nil)
        #expect(info.size == UInt64(expected.count), "round \(round) \(Seeds.again(seed))")
        #expect(try await filesystem.get("/f") == expected, "round \(round) \(Seeds.again(seed))")
      }
    }
  }

  @Test("Holes of a copied file use no space")
  func room() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      let before = try await filesystem.statFilesystem(path("/"), for: InProcessDomain.owner).usedBytes
      var upload = try await filesystem.beginUpload(
        path("/image"), mode: Mode(truncating: 0o644), mustBeNew: false, filesystem.asOwner)
      let gap: UInt64 = 1 << 40
      try await upload.append([1, 2, 3])
      try await upload.append(zeros: gap)
      try await upload.append([4])
      try await upload.append(zeros: gap)
      let info = try await upload.finish(modified: nil)
      #expect(info.size == 2 * gap + 4)
      let after = try await filesystem.statFilesystem(path("/"), for: InProcessDomain.owner).usedBytes
      #expect(after - before < 1 << 20)
      var reader = try await filesystem.openForReading(path("/image"), for: InProcessDomain.owner)
      #expect(try await reader.read(offset: gap, count: 6) == [0, 0, 0, 4, 0, 0])
      await #expect(throws: FilesystemError.self) {
        var upload = try await filesystem.beginUpload(
          path("/f"), mode: Mode(truncating: 0o644), mustBeNew: false, filesystem.asOwner)
        try await upload.append(zeros: .max)
      }
    }
  }

  @Test("A copy replaces a symbolic link, not its target")
  func link() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      try await filesystem.put("/shared", [7])
      _ = try await filesystem.makeSymbolicLink(path("/link"), target: Array("shared".utf8), filesystem.asOwner)
      _ = try await self.copy(filesystem, "/link")
      #expect(try await filesystem.get("/shared") == [7])
      #expect(try await filesystem.get("/link") == [1])
      #expect(try await filesystem.stat(path("/link"), follow: false, for: InProcessDomain.owner).type == .file)
      try await filesystem.makeDirectory("/d")
      await #expect(throws: FilesystemError.isDirectory) { _ = try await self.copy(filesystem, "/d") }
    }
  }

  @Test("A copy replaces a read-only file of the caller, but not of other principals")
  func readOnly() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      try await filesystem.makeDirectory("/d", mode: 0o777)
      let ann = OperationContext(caller: .principal(path("/ann")))
      try await filesystem.put("/d/f", [7], mode: 0o444, as: ann)
      await #expect(throws: FilesystemError.permissionDenied) { try await filesystem.put("/d/f", [8], as: ann) }
      let info = try await self.copy(filesystem, "/d/f", [8], as: ann)
      #expect(info.rules.mode.rawValue == 0o444 && info.rules.owner == path("/ann"))
      #expect(try await filesystem.get("/d/f") == [8])
      let bob = OperationContext(caller: .principal(path("/bob")))
      await #expect(throws: FilesystemError.permissionDenied) { _ = try await self.copy(filesystem, "/d/f", as: bob) }
      // A caller that may not write the directory cannot replace a file there, either.
      var closed = AttributeChange()
      closed.mode = Mode(truncating: 0o755)
      _ = try await filesystem.setAttributes(path("/d"), follow: false, closed, filesystem.asOwner)
      await #expect(throws: FilesystemError.permissionDenied) { _ = try await self.copy(filesystem, "/d/f", as: ann) }
    }
  }

  @Test("Times of any year survive a new key", arguments: [0, -313_000_000, 13_569_465_600, -99_999_999_999])
  func times(seconds: Int64) async throws {
    let time = FileTime(sinceEpoch: Int128(seconds) * 1_000_000_000 + 5)
    try await InProcessDomain.withFilesystem { _, filesystem in
      var upload = try await filesystem.beginUpload(
        path("/f"), mode: Mode(truncating: 0o644), mustBeNew: false, filesystem.asOwner)
      try await upload.append([1])
      #expect(try await upload.finish(modified: time).modified == time)
      var change = AttributeChange()
      change.accessed = FileTime(nanoseconds: seconds)
      change.modified = FileTime(sinceEpoch: time.sinceEpoch + 1)
      _ = try await filesystem.setAttributes(path("/f"), follow: false, change, filesystem.asOwner)
      let info = try await filesystem.stat(path("/f"), follow: false, for: InProcessDomain.owner)
      #expect(info.modified.sinceEpoch == time.sinceEpoch + 1 && info.accessed.nanoseconds == seconds)
      let message = info.message
      #expect(message.hasModified == (Int64(exactly: info.modified.sinceEpoch) == nil))
      #expect(Int128(message.modifiedNs) == info.modified.sinceEpoch || [.min, .max].contains(message.modifiedNs))
    }
  }
}
