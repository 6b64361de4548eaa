// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import Foundation
import GRPCCore
import Inodes
import SwiftProtobuf
import Synchronization
import TestClusters
import TestDomains
import TestSupport
import Testing
import Trust

@testable import Filesystem

@Suite("Numbered writes in several messages")
struct StreamedStepTests {
  /// Opens a file of four bytes.
  private static func with(
    _ body: (_ process: OpenFilesTests.Process, _ file: String, _ session: [UInt8]) async throws -> Void
  ) async throws {
    try await InProcessDomain.withFilesystem { (_: InProcessDomain, filesystem: Filesystem) async throws in
      let process = OpenFilesTests.Process(filesystem)
      do {
        try await filesystem.put("/file", [1, 2, 3, 4])
        let session = try await filesystem.openSession(owner: path("/owner"))
        try await body(process, try await process.open("/file"), session)
      } catch {
        await process.end()
        throw error
      }
      await process.end()
    }
  }

  /// Sends a write as a header and pieces of data.
  ///
  /// - Parameter pause: Delay before each piece.
  private static func write(
    _ bytes: [UInt8], pieceByteCount: Int = 128 << 10, pause: Duration = .zero, in process: OpenFilesTests.Process,
    _ header: (inout Blocktree_V1_WriteHeader) -> Void
  ) async throws -> UInt64 {
    let handler = FilesystemServiceHandler(
      process.filesystem.parts, process.files, introduction: .init(rootCertificate: [], startFrom: { [] }))
    var first = Blocktree_V1_WriteRequest()
    first.header.writeMode = .append
    first.header.stepByteCount = UInt32(bytes.count)
    header(&first.header)
    first.data = Data(bytes.prefix(pieceByteCount))
    let beginning = first
    let next = Mutex(0)
    let messages = AsyncThrowingStream<Blocktree_V1_WriteRequest, any Error> {
      let start = next.withLock { next in
        defer { next += pieceByteCount }
        return next
      }
      if start == 0 { return beginning }
      guard start < bytes.count else { return nil }
      process.wait(pause)
      return .with { $0.data = Data(bytes[start..<min(start + pieceByteCount, bytes.count)]) }
    }
    return try await handler.write(RPCAsyncSequence(wrapping: messages), Invocation(caller: InProcessDomain.owner)).info
      .size
  }

  @Test(
    "A streamed write is one step, and is applied once",
    arguments: [0, 1, 300_000, FileWrites.openFileWriteByteCountMax])
  func step(byteCount: Int) async throws {
    try await Self.with { process, file, session in
      let bytes = makeBytes(byteCount) { UInt8(truncatingIfNeeded: $0 / 251) }
      for _ in 1...2 {
        let size = try await Self.write(bytes, in: process) {
          $0.openFile = file
          $0.operation.session = Data(session)
          $0.operation.sequence = 1
        }
        #expect(size == UInt64(4 + byteCount))
      }
      #expect(try await process.filesystem.get("/file") == [1, 2, 3, 4] + bytes)
    }
  }

  @Test("A slow write keeps its file open")
  func slowStep() async throws {
    try await Self.with { process, file, session in
      let size = try await Self.write(
        [5, 6, 7, 8, 9], pieceByteCount: 1, pause: OpenFileLimits.lease * 0.8, in: process
      ) {
        $0.openFile = file
        $0.operation.session = Data(session)
        $0.operation.sequence = 1
      }
      #expect(size == 9)
    }
  }

  @Test("An interrupted write, or one with more data than announced, is not applied", arguments: [9, 11])
  func brokenOff(byteCount: UInt32) async throws {
    try await Self.with { process, file, session in
      await #expect(throws: FilesystemError.invalidWrite(.wrongStepSize)) {
        try await Self.write([UInt8](repeating: 5, count: 10), pieceByteCount: 3, in: process) {
          $0.openFile = file
          $0.operation.session = Data(session)
          $0.operation.sequence = 1
          $0.stepByteCount = byteCount
        }
      }
      let content = try await process.filesystem.get("/file")
      #expect(content == [1, 2, 3, 4])
    }
  }

  @Test("The rest of a write at an offset does not go to another file that has taken the name")
  func replacedFile() async throws {
    try await Self.with { process, _, _ in
      let filesystem = process.filesystem
      let handler = FilesystemServiceHandler(
        filesystem.parts, process.files, introduction: .init(rootCertificate: [], startFrom: { [] }))
      let next = Mutex(0)
      let messages = AsyncThrowingStream<Blocktree_V1_WriteRequest, any Error> {
        let number = next.withLock { next in
          defer { next += 1 }
          return next
        }
        // The data of the first two messages is written before the third one is requested.
        if number == 2 { try await filesystem.put("/file", [9]) }
        guard number < 3 else { return nil }
        return .with {
          if number == 0 {
            $0.header.path = "/file"
            $0.header.writeMode = .atOffset
            $0.header.endsExplicitly = true
          }
          $0.data = Data(repeating: 5, count: FileWrites.writeByteCountMax)
        }
      }
      await #expect(throws: FilesystemError.fileChanged) {
        _ = try await handler.write(RPCAsyncSequence(wrapping: messages), Invocation(caller: InProcessDomain.owner))
      }
      let content = try await filesystem.get("/file")
      #expect(content == [9])
    }
  }

  @Test("A write to the end of the file refuses an offset in its header")
  func strayOffset() async throws {
    try await Self.with { process, file, _ in
      await #expect(throws: FilesystemError.invalidWrite(.strayOffset)) {
        try await Self.write([5, 6], in: process) {
          $0.openFile = file
          $0.offset = .max
        }
      }
    }
  }

  @Test("A streamed write is limited in size, and only numbered writes can be referred to")
  func refusals() async throws {
    try await Self.with { process, file, session in
      let limit = FileWrites.openFileWriteByteCountMax
      await #expect(throws: FilesystemError.tooLarge("data", limit: limit, found: limit + 1)) {
        try await Self.write([UInt8](repeating: 5, count: limit + 1), in: process) {
          $0.openFile = file
          $0.operation.session = Data(session)
          $0.operation.sequence = 1
        }
      }
      await #expect(throws: FilesystemError.invalid(field: "follows")) {
        try await Self.write([5], in: process) {
          $0.openFile = file
          $0.follows.session = Data(session)
          $0.follows.sequence = 1
        }
      }
      let content = try await process.filesystem.get("/file")
      #expect(content == [1, 2, 3, 4])
    }
  }
}
