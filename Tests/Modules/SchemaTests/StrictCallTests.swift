// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import Foundation
import GRPCCore
import GRPCProtobuf
import SwiftProtobuf
import Testing

@Suite("Unknown fields in calls that change state")
struct StrictCallTests {
  private typealias Files = Blocktree_V1_FilesystemService.Method

  /// The field 999, with the value 1.
  private let unknown: [UInt8] = [0xB8, 0x3E, 1]

  private func field(in status: GoogleRPCStatus?) -> String? { status?.details.first?.errorInfo?.metadata["field"] }

  private func refusedField(of request: some SwiftProtobuf.Message, _ method: MethodDescriptor) throws -> String? {
    let check = try #require(StrictCall.check(for: method))
    return self.field(in: check(try request.serializedBytes()))
  }

  @Test("Reads, and calls for operators and nodes, have no check")
  func exemptCalls() {
    for method in [Files.Stat.descriptor, Files.Drain.descriptor, Blocktree_V1_RelayService.Method.Forward.descriptor] {
      #expect(StrictCall.all[method] == nil)
    }
  }

  @Test("A nested field is found, but not the same bytes in content or in a stored record")
  func nested() throws {
    var write = Blocktree_V1_WriteRequest.with { ($0.header.path, $0.data) = ("/a", Data(self.unknown)) }
    #expect(try self.refusedField(of: write, Files.Write.descriptor) == nil)
    try write.header.operation.merge(serializedBytes: self.unknown)
    #expect(try self.refusedField(of: write, Files.Write.descriptor) == "OperationId.999")

    let record = try Blocktree_V1_InodeRecord(serializedBytes: self.unknown)
    let commit = Blocktree_V1_CommitRequest.with { $0.records = [record] }
    #expect(try self.refusedField(of: commit, Blocktree_V1_SectorService.Method.Commit.descriptor) == nil)
  }

  @Test("A field is refused exactly if the decoder would skip it, for any number and wire type")
  func likeDecoder() throws {
    let check = try #require(StrictCall.check(for: Files.HoldLeases.descriptor))
    let values: [UInt8: [UInt8]] = [0: [0], 1: [UInt8](repeating: 0, count: 8), 2: [0], 5: [0, 0, 0, 0]]
    for number in UInt8(1)...15 {
      for (wireType, value) in values {
        let key: UInt8 = number << 3 | wireType
        let bytes: [UInt8] = [key] + value
        let decoded = try Blocktree_V1_HoldLeasesRequest(serializedBytes: bytes)
        let isAccepted = check(bytes) == nil
        #expect(isAccepted == decoded.unknownFields.data.isEmpty, "\(bytes)")
      }
    }
  }

  @Test("A session's messages are refused one by one, and the fast parser hides no field")
  func messages() throws {
    let session = try #require(StrictCall.all[Blocktree_V1_RelayService.Method.Session.descriptor])
    var request = Blocktree_V1_RelayServiceSessionRequest.with {
      $0.messages = [.with { $0.id = 1 }, .with { $0.id = 2 }]
    }
    let plain: [UInt8] = try request.serializedBytes()
    #expect(try FastMessageSessionRequest(serializedBytes: plain).mayHaveUnknownFields == false)
    #expect(throws: RPCError.self) { try session.refusedOperations(in: plain + self.unknown) }

    try request.messages[1].payload.merge(serializedBytes: self.unknown)
    let bytes: [UInt8] = try request.serializedBytes()
    let refusals = try session.refusedOperations(in: bytes)
    #expect(try FastMessageSessionRequest(serializedBytes: bytes).mayHaveUnknownFields)
    #expect(refusals.count == 1 && self.field(in: refusals[1]) == "Payload.999")
  }
}
