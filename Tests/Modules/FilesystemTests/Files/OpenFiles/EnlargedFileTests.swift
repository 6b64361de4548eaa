// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import Foundation
import Inodes
import TestClusters
import TestDomains
import Testing
import Trust

@testable import Filesystem

@Suite("Setting a minimum size of an open file")
struct EnlargedFileTests {
  private static func request(_ body: (inout Blocktree_V1_WriteRequest) -> Void) -> Blocktree_V1_WriteRequest {
    var request = Blocktree_V1_WriteRequest()
    request.header.writeMode = .enlarge
    body(&request)
    return request
  }

  @Test("A shorter file is extended with zeros, and a longer one does not change")
  func sizes() async throws {
    try await WrittenAttributesTests.with { process in
      try await process.filesystem.put("/file", Array("text".utf8))
      let file = try await process.open("/file")
      func enlarge(to size: UInt64) async throws -> FileInfo {
        try await WrittenAttributesTests.handler(process).writeInOneMessage(
          Self.request { ($0.header.openFile, $0.header.offset) = (file, size) },
          Invocation(caller: InProcessDomain.owner))
      }
      let former = try await enlarge(to: 3)
      #expect(former.size == 4)
      #expect(try await enlarge(to: 4).version == former.version)
      #expect(try await enlarge(to: 100_000).size == 100_000)
      #expect(try await process.filesystem.get("/file") == Array("text".utf8) + [UInt8](repeating: 0, count: 99_996))
      await #expect(throws: FilesystemError.outOfRange) { try await enlarge(to: .max) }
    }
  }

  @Test("A minimum size needs an open file and no other changes")
  func refusals() async throws {
    try await WrittenAttributesTests.with { process in
      try await process.filesystem.put("/file", [])
      let file = try await process.open("/file")
      let refused: [(String, Blocktree_V1_WriteRequest)] = [
        ("open_file", Self.request { $0.header.path = "/file" }),
        ("data", Self.request { ($0.header.openFile, $0.data) = (file, Data([1])) }),
        ("follows", Self.request { ($0.header.openFile, $0.header.follows.sequence) = (file, 1) }),
      ]
      for (field, request) in refused {
        await #expect(throws: FilesystemError.invalid(field: field)) {
          try await WrittenAttributesTests.handler(process).writeInOneMessage(
            request, Invocation(caller: InProcessDomain.owner))
        }
      }
    }
  }
}
