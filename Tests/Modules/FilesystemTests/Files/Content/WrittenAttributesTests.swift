// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import Foundation
import GRPCCore
import Inodes
import Sectors
import SwiftProtobuf
import TestClusters
import TestDomains
import Testing
import Trust

@testable import Filesystem

@Suite("Attributes set together with a write")
struct WrittenAttributesTests {
  static func with(_ body: (OpenFilesTests.Process) async throws -> Void) async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      let process = OpenFilesTests.Process(filesystem)
      do { try await body(process) } catch {
        await process.end()
        throw error
      }
      await process.end()
    }
  }

  private static func attributes(
    mode: UInt32? = nil, accessed: FileTime? = nil, modified: FileTime? = nil, clearsSetID: Bool = false
  ) -> AttributeChange {
    var change = AttributeChange()
    (change.mode, change.accessed, change.modified) = (mode.map { Mode(truncating: $0) }, accessed, modified)
    change.clearsSetID = clearsSetID
    return change
  }

  @Test("Contents and attributes change in the same version, and a set time holds until the next change")
  func oneVersion() async throws {
    try await Self.with { process in
      let filesystem = process.filesystem
      let before = try await filesystem.put("/file", Array("one".utf8))
      let file = try await process.open("/file")
      let info = try await process.files.write(
        Array("two".utf8)[...], to: file, at: nil,
        setting: Self.attributes(mode: 0o600, accessed: -5, modified: FileTime(sinceEpoch: Int128(Int64.max) + 9)),
        filesystem.asOwner)
      #expect(info.version == before.version.next && info.size == 6)
      #expect(info.rules.mode == Mode(truncating: 0o600))
      #expect(info.accessed == -5 && info.modified == FileTime(sinceEpoch: Int128(Int64.max) + 9))
      var present = try await filesystem.stat(path("/file"), follow: true, for: InProcessDomain.owner)
      present.hasExtendedAttributes = nil
      #expect(present == info)

      // Also without data.
      let empty = try await process.files.write(
        [], to: file, at: 0, setting: Self.attributes(mode: 0o640, modified: 1), filesystem.asOwner)
      #expect(empty.size == 6 && empty.modified == 1 && empty.rules.mode == Mode(truncating: 0o640))
      let later = try await process.files.write([33], to: file, at: nil, filesystem.asOwner)
      #expect(later.modified.nanoseconds > 1 && later.accessed == -5 && later.rules.mode == Mode(truncating: 0o640))
      #expect(try await filesystem.get("/file") == Array("onetwo!".utf8))
    }
  }

  @Test("Attributes need the same permissions as alone, and a refusal prevents the write")
  func permission() async throws {
    try await Self.with { process in
      let filesystem = process.filesystem
      try await filesystem.put("/file", Array("one".utf8), mode: 0o6776)
      let ann = CallerIdentity.principal(path("/ann"))
      let file = try await process.files.open(path("/file"), writes: true, for: ann).address
      func write(_ text: String, _ attributes: AttributeChange) async throws -> FileInfo {
        try await process.files.write(
          Array(text.utf8)[...], to: file, at: 0, setting: attributes, OperationContext(caller: ann))
      }
      await #expect(throws: FilesystemError.permissionDenied) { try await write("two", Self.attributes(mode: 0o666)) }
      #expect(try await filesystem.get("/file") == Array("one".utf8))
      // Writers may set times. Set-id bits that cannot be cleared do not prevent the write.
      let info = try await write("two", Self.attributes(modified: 5, clearsSetID: true))
      #expect(info.modified == 5 && info.rules.mode == Mode(truncating: 0o6776))
      #expect(try await filesystem.get("/file") == Array("two".utf8))

      let own = try await process.open("/file")
      let cleared = try await process.files.write(
        [33], to: own, at: nil, setting: Self.attributes(clearsSetID: true), filesystem.asOwner)
      #expect(cleared.rules.mode == Mode(truncating: 0o776))
      // If the group may not execute the file, the set-group-id bit has another meaning and stays.
      let both = try await process.files.write(
        [33], to: own, at: nil, setting: Self.attributes(mode: 0o6766, clearsSetID: true), filesystem.asOwner)
      #expect(both.rules.mode == Mode(truncating: 0o2766))
    }
  }

  @Test("A repeated request sets the attributes once")
  func repetition() async throws {
    try await Self.with { process in
      let filesystem = process.filesystem
      try await filesystem.put("/file", [])
      let file = try await process.open("/file")
      let session = try await filesystem.openSession(owner: path("/owner"))
      let request = OperationContext(
        caller: InProcessDomain.owner, operation: OperationID(session: session, sequence: 1))
      func write() async throws -> FileInfo {
        try await process.files.write([33], to: file, at: nil, setting: Self.attributes(mode: 0o600), request)
      }
      let info = try await write()
      let retry = try await write()
      #expect(retry.version == info.version && retry.rules == info.rules)
      #expect(try await filesystem.get("/file") == [33])
    }
  }

  static func handler(_ process: OpenFilesTests.Process) -> FilesystemServiceHandler {
    FilesystemServiceHandler(
      process.filesystem.parts, process.files, introduction: .init(rootCertificate: [], startFrom: { [] }))
  }

  private static func header(_ mode: Blocktree_V1_WriteMode) -> Blocktree_V1_WriteHeader {
    .with {
      $0.writeMode = mode
      $0.attributes.mode = 0o600
      $0.attributes.modified.nanoseconds = 7
    }
  }

  @Test(
    "In a stream, the last step sets the attributes, with or without data",
    arguments: [0, 3, FileWrites.writeByteCountMax, FileWrites.writeByteCountMax + 3])
  func streams(byteCount: Int) async throws {
    try await Self.with { process in
      try await process.filesystem.put("/file", [])
      let file = try await process.open("/file")
      let messages = AsyncThrowingStream<Blocktree_V1_WriteRequest, any Error> { stream in
        stream.yield(
          .with {
            $0.header = Self.header(.append)
            $0.header.openFile = file
          })
        for start in stride(from: 0, to: byteCount, by: 128 << 10) {
          stream.yield(.with { $0.data = Data(count: min(128 << 10, byteCount - start)) })
        }
        stream.yield(.with { $0.totalByteCount = UInt64(byteCount) })
        stream.finish()
      }
      let answer = try await Self.handler(process).write(
        RPCAsyncSequence(wrapping: messages), Invocation(caller: InProcessDomain.owner))
      #expect(answer.info.size == UInt64(byteCount) && answer.info.mode == 0o600 && answer.info.modifiedNs == 7)
    }
  }

  @Test("Only writes to open files can set attributes, and the values must be valid")
  func refusals() async throws {
    try await Self.with { process in
      try await process.filesystem.put("/file", [])
      let file = try await process.open("/file")
      func write(_ body: (inout Blocktree_V1_WriteHeader) -> Void) async throws -> FileInfo {
        var request = Blocktree_V1_WriteRequest()
        request.header = Self.header(.atOffset)
        body(&request.header)
        return try await Self.handler(process).writeInOneMessage(request, Invocation(caller: InProcessDomain.owner))
      }
      await #expect(throws: FilesystemError.invalid(field: "attributes")) { try await write { $0.path = "/file" } }
      await #expect(throws: FilesystemError.invalid(field: "mode")) {
        try await write { ($0.openFile, $0.attributes.mode) = (file, 0o10000) }
      }
      await #expect(throws: FilesystemError.invalid(field: "modified")) {
        try await write { ($0.openFile, $0.attributes.modified.nanoseconds) = (file, 1_000_000_000) }
      }
      #expect(try await write { $0.openFile = file }.rules.mode == Mode(truncating: 0o600))
    }
  }
}
