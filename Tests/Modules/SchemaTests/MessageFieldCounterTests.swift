// SPDX-License-Identifier: Apache-2.0

import Foundation
import SwiftProtobuf
import TestSupport
import Testing

@testable import BlocktreeSchema

@Suite("Counting the parts of a serialized message")
struct MessageFieldCounterTests {
  private let parts = MessageFieldCounter(SchemaDescriptors.fileSet)
  private let session = "/blocktree.v1.FilesystemService/Session"

  @Test("Fields are counted at every depth, but not within data")
  func counts() throws {
    let request = Blocktree_V1_FilesystemServiceSessionRequest.with {
      $0.operations = (1...3).map { (id: UInt64) in
        .with {
          $0.id = id
          $0.write.header.path = "/file"
          // As a message, this data would have a thousand fields.
          $0.write.data = Data(repeating: 8, count: 2_000)
        }
      }
    }
    // An operation, its id, the write, its header, the path and the data.
    let bytes: [UInt8] = try request.serializedBytes()
    #expect(self.parts.countFields(bytes, to: self.session, limit: 100) == 18)
    #expect(self.parts.countFields(bytes, to: "/unknown/Method", limit: 100) == 0)
  }

  @Test("Counting stops at the limit")
  func limit() {
    let operations = [UInt8]((0..<4_000_000).flatMap { _ in [0x0A, 0] as [UInt8] })
    #expect(self.parts.countFields(operations, to: self.session, limit: 1_000) == 1_001)
    // The decoder skips an unknown group, and decodes the fields after it.
    #expect(self.parts.countFields([0x7B, 0x7C] + operations, to: self.session, limit: 1_000) == 1_001)
  }

  /// Pieces of serialized messages. Many sequences of them are valid.
  private static let pieces: [[UInt8]] = [
    // Empty operations, and one with an id.
    [0x0A, 0], [0x0A, 2, 0x08, 1],
    // Start and end of groups: two unknown fields, and one that is not a group in the schema.
    [0x7B], [0x7C], [0x73], [0x74], [0x0B], [0x0C],
    // Unknown fields of all other types. Some have longer tags or numbers than necessary, or contain tags of groups.
    [0x78, 1], [0x78, 0x80, 0], [0xF8, 0x80, 0, 1], [0x79, 0x7B, 0, 0, 0, 0, 0, 0, 0], [0x7A, 1, 0x7B], [0x7A, 0],
    [0x7D, 0x7C, 0, 0, 0],
    // A known field with another type; malformed bytes.
    [0x08, 1], [0], [0x0E], [0x80], [0xFF],
  ]

  @Test("Whatever the decoder accepts is counted to its end")
  func completeness() {
    var random = SeededRandom()
    let end = [UInt8](repeating: 0x78, count: 10)
    var acceptedGroupCount = 0
    for _ in 0..<20_000 {
      let bytes = (0..<random.number(1...8)).flatMap { _ in Self.pieces[random.number(0...Self.pieces.count - 1)] }
      let isNested = random.bool()
      // Also within an operation.
      func request(_ content: [UInt8]) -> [UInt8] { isNested ? [0x0A, UInt8(content.count)] + content : content }
      let decoded = try? Blocktree_V1_FilesystemServiceSessionRequest(serializedBytes: request(bytes))
      guard let decoded else { continue }
      #expect(MessageFieldCounter.countElements(ofField: 1, in: request(bytes)) == decoded.operations.count, "\(bytes)")
      if bytes.contains(0x7C) { acceptedGroupCount += 1 }
      // So five more fields at the end must be counted as well.
      let count = self.parts.countFields(request(bytes), to: self.session, limit: .max)
      #expect(self.parts.countFields(request(bytes + end), to: self.session, limit: .max) == count + 5, "\(bytes)")
    }
    #expect(acceptedGroupCount > 100)
  }

  @Test("Any data has at most as many parts as bytes")
  func fuzz() throws {
    var random = SeededRandom()
    let seed: [UInt8] = try Blocktree_V1_FilesystemServiceSessionRequest.with {
      $0.operations = [.with { $0.stat.path = "/a" }, .with { $0.stat.path = "/b" }]
    }.serializedBytes()
    for _ in 0..<20_000 {
      var bytes = seed
      for _ in 0..<random.number(1...4) { bytes[random.number(0...bytes.count - 1)] = UInt8(random.number(0...255)) }
      #expect(self.parts.countFields(bytes, to: self.session, limit: .max) <= bytes.count)
    }
  }
}
