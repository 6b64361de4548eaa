// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import Inodes
import SectorStore
import Testing

@testable import Filesystem

@Suite("A write is stored only if it is complete")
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
      await #expect(throws: FilesystemError.invalidWrite(.messageAfterTotal)) {
        try await sender.stream([first, "total_byte_count: 2", "data: 'c'"])
      }
      #expect(try await sender.filesystem.get("/f") == [1])
      try await sender.stream([first, "data: 'c' total_byte_count: 3"])
      #expect(try await sender.filesystem.get("/f") == Array("abc".utf8))
    }
  }

  @Test("A first message with data is the whole write", arguments: ["UNSPECIFIED", "REPLACE", "COPY", "AT_OFFSET"])
  func wholeMessage(mode: String) async throws {
    try await RequestSender.with { _, sender, _ in
      try await sender.filesystem.put("/f", [1])
      let header = "header { path: '/f' write_mode: WRITE_MODE_\(mode) }"
      for messages in [[header], [header, "data: 'ab'"], [header, "data: ''"]] {
        await #expect(throws: FilesystemError.uploadIncomplete) { try await sender.stream(messages) }
      }
      for (data, second) in [("ab", "data: 'c'"), ("ab", "total_byte_count: 2"), ("", "data: 'c'")] {
        await #expect(throws: FilesystemError.invalidWrite(.messageAfterWholeWrite)) {
          try await sender.stream(["\(header) data: '\(data)'", second])
        }
      }
      #expect(try await sender.filesystem.get("/f") == [1])
      try await sender.stream(["\(header) data: 'ab'"])
      #expect(try await sender.filesystem.get("/f") == Array("ab".utf8))
      try await sender.stream([header, "data: 'cd'", "data: 'e'", "total_byte_count: 3"])
      #expect(try await sender.filesystem.get("/f") == Array("cde".utf8))
    }
  }

  @Test("Empty data makes an empty file, and so does a header alone in a session")
  func emptyFile() async throws {
    try await RequestSender.with { _, sender, _ in
      try await sender.stream(["header { path: '/a' } data: ''"])
      try await sender.stream(["header { path: '/b' } total_byte_count: 0"])
      try await sender.send("write { header { path: '/c' } }")
      for name in ["/a", "/b", "/c"] { #expect(try await sender.filesystem.get(name) == []) }
    }
  }

  @Test("The error of an incomplete write says how to send an empty file")
  func emptyFileAdvice() { #expect(WriteFault.incomplete.message.contains("total_byte_count 0")) }

  @Test("A token makes a plain write conditional", arguments: ["UNSPECIFIED", "REPLACE"])
  func plainToken(mode: String) async throws {
    try await RequestSender.with { _, sender, _ in
      let token = try await sender.filesystem.put("/f", [1]).contentToken.description
      let header = "header { path: '/f' write_mode: WRITE_MODE_\(mode) replaced_token: '\(token)' }"
      try await sender.stream(["\(header) data: 'a'"])
      await #expect(throws: FilesystemError.fileChanged) { try await sender.stream(["\(header) data: 'b'"]) }
      await #expect(throws: FilesystemError.fileChanged) { try await sender.send("write { \(header) data: 'b' }") }
      #expect(try await sender.filesystem.get("/f") == [97])
    }
  }

  @Test("A stream can state its size in the header")
  func stepSize() async throws {
    try await RequestSender.with { _, sender, _ in
      let first = "header { path: '/f' step_byte_count: 3 } data: 'ab'"
      for rest in [[], ["data: 'cd'"]] {
        await #expect(throws: FilesystemError.invalidWrite(.wrongStepSize)) { try await sender.stream([first] + rest) }
      }
      try await sender.stream([first, "data: 'c'"])
      #expect(try await sender.filesystem.get("/f") == Array("abc".utf8))
    }
  }

  @Test("A write in place of one message is applied once", arguments: ["APPEND", "AT_OFFSET offset: 1"])
  func operationID(mode: String) async throws {
    try await RequestSender.with { _, one, other in
      try await one.filesystem.put("/f", [1])
      let message = "header { path: '/f' write_mode: WRITE_MODE_\(mode) ID } data: 'a'"
      try await one.stream([message])
      #expect(try await one.filesystem.get("/f") == [1, 97])
      try await one.filesystem.put("/f", [2])
      try await other.stream([message])
      #expect(try await one.filesystem.get("/f") == [2])
    }
  }

  @Test("Fields that the mode would ignore are refused")
  func strayFields() async throws {
    try await RequestSender.with { _, sender, _ in
      try await sender.filesystem.put("/f", [1])
      let cases: [(String, WriteFault)] = [
        ("offset: 1 }", .strayOffset), ("write_mode: WRITE_MODE_APPEND offset: 1 }", .strayOffset),
        ("write_mode: WRITE_MODE_APPEND } zeros: 1", .needsWholeFile(field: "zeros")),
        ("write_mode: WRITE_MODE_APPEND takes_name: true }", .needsWholeFile(field: "takes_name")),
      ]
      for (fields, fault) in cases {
        let message = "header { path: '/f' \(fields) data: 'a'"
        await #expect(throws: FilesystemError.invalidWrite(fault)) { try await sender.stream([message]) }
        await #expect(throws: FilesystemError.invalidWrite(fault)) { try await sender.send("write { \(message) }") }
      }
      await #expect(throws: FilesystemError.invalidWrite(.missingToken)) {
        try await sender.stream(["header { path: '/f' write_mode: WRITE_MODE_REPLACE_UNCHANGED } data: 'a'"])
      }
      #expect(try await sender.filesystem.get("/f") == [1])
    }
  }

  @Test("A plain write accepts zeros, and can replace a symbolic link")
  func zerosAndName() async throws {
    try await RequestSender.with { _, sender, _ in
      try await sender.filesystem.put("/f", [1])
      try await sender.send("make_symbolic_link { path: '/link' target: 'f' }")
      try await sender.stream(["header { path: '/link' takes_name: true } data: 'a' zeros: 2"])
      #expect(try await sender.filesystem.get("/link") == [97, 0, 0])
      #expect(try await sender.filesystem.get("/f") == [1])
    }
  }
}
