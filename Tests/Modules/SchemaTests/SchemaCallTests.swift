// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import GRPCCore
import Testing

@Suite("The list of the schema's calls")
struct SchemaCallTests {
  @Test("A call is found by its name, and has the streams of its generated descriptor")
  func descriptors() throws {
    for generated in Blocktree_V1_FilesystemService.Method.descriptors + Grpc_Health_V1_Health.Method.descriptors {
      for slash in ["", "/"] {
        let call = try #require(SchemaCall.named(slash + generated.fullyQualifiedMethod))
        #expect(call.descriptor == generated && call.descriptor.type == generated.type)
      }
    }
  }

  @Test("A call's comment says what it changes, and whether the local endpoint serves it")
  func facts() {
    let calls = ["FilesystemService/Stat", "FilesystemService/LockFile", "RelayService/Forward"]
      .map { SchemaCall.named("blocktree.v1.\($0)") }
    #expect(calls.map { $0?.changesState } == [false, true, true])
    #expect(calls.map { $0?.endpointRoute } == ["routed", "by handle", nil])
  }
}
