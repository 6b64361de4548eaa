// SPDX-License-Identifier: Apache-2.0

import SectorStore
import Testing

@testable import Filesystem

@Suite("An upload ends explicitly")
struct UploadEndTests {
  @Test("The file changes only after a last message with the right size", arguments: ["REPLACE", "COPY", "AT_OFFSET"])
  func lastMessage(mode: String) async throws {
    try await RequestSender.with { _, sender, _ in
      try await sender.filesystem.put("/f", [1])
      let first = "header { path: '/f' write_mode: WRITE_MODE_\(mode) ends_explicitly: true } data: 'ab'"
      for end in ["", "total_byte_count: 0", "total_byte_count: 3"] {
        await #expect(throws: FilesystemError.uploadIncomplete) { try await sender.stream([first, end]) }
        await #expect(throws: FilesystemError.uploadIncomplete) { try await sender.send("write { \(first) \(end) }") }
      }
      await #expect(throws: FilesystemError.invalid(field: "total_byte_count")) {
        try await sender.stream([first, "total_byte_count: 2", "data: 'c'"])
      }
      #expect(try await sender.filesystem.get("/f") == [1])
      try await sender.stream([first, "data: 'c' total_byte_count: 3"])
      #expect(try await sender.filesystem.get("/f") == Array("abc".utf8))
    }
  }
}
