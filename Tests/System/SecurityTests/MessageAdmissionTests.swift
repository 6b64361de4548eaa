// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import DaemonClusters
import EmbeddedClusters
import Foundation
import GRPCCore
import SwiftProtobuf
import TestSupport
import Testing
import Transport

/// The rows of the table test the handlers' permissions. These tests cover the checks before a handler.
extension TableTests {
  private static func unaryCalls(of service: String) -> [SchemaCall] {
    SchemaCall.all.filter { $0.isUnary && $0.service == "blocktree.v1.\(service.capitalized)Service" }
  }

  /// The error of a call; nil if it is answered.
  ///
  /// - Parameter service: the service of `/` that gets the request as a message; nil for a direct call.
  private static func failure(
    of call: SchemaCall, _ request: Data = Data(), messageTo service: String?, over connection: NodeConnection
  ) async -> StatusDetails? {
    do {
      if let service {
        _ = try await Blocktree_V1_RelayService.Client(wrapping: connection.client).call(
          .with { ($0.scope, $0.service, $0.payload.typeName, $0.payload.data) = ("/", service, call.request, request) }
        )
      } else {
        _ = try await connection.exchange(call.descriptor, [request])
      }
      return nil
    } catch {
      return StatusDetails(describing: error)
    }
  }

  @Test(
    "members and gateways answer a message like the direct call, and refuse those of logins",
    arguments: [Domain.Door.front, .gateway], [Party.person, .guest, .login])
  func sameAnswers(door: Domain.Door, party: Party) async throws {
    try await Domain.current.withConnection(to: door, as: party) { connection in
      for service in ["filesystem", "discovery"] + (door == .front ? ["sector"] : []) {
        for call in Self.unaryCalls(of: service) {
          let direct = await Self.failure(of: call, messageTo: nil, over: connection)
          let nested = await Self.failure(of: call, messageTo: service, over: connection)
          #expect(nested?.reason == (party == .login ? "PERMISSION_DENIED" : direct?.reason), "\(call.name)")
        }
      }
    }
  }

  @Test("a storage-only node has neither the relay service nor the exposure service")
  func storageOnlyNode() async throws {
    try await Domain.current.withConnection(to: .vault, as: .rootOwner) { connection in
      for call in Self.unaryCalls(of: "relay") + Self.unaryCalls(of: "exposure") {
        let failure = await Self.failure(of: call, messageTo: nil, over: connection)
        #expect(failure?.code == .unimplemented && failure?.message.contains("add a gateway") == true, "\(call.name)")
      }
    }
  }

  @Test("a request has the same limit on fields directly and in a message", arguments: [nil, "filesystem"])
  func fieldLimit(service: String?) async throws {
    let call = try #require(SchemaCall.named("blocktree.v1.FilesystemService/Stat"))
    let field: Data = try Blocktree_V1_StatRequest.with { $0.path = "/" }.serializedBytes()
    let longest = Data(repeatElement(field, count: 50_000).joined())
    let cases: [(Data, String?)] = [
      (longest, nil), (longest + field, "MESSAGE_TOO_LARGE"), (Data([10]), "INVALID_REQUEST"),
    ]
    try await Domain.current.withConnection(to: .front, as: .person) { connection in
      for (request, reason) in cases {
        let failure = await Self.failure(of: call, request, messageTo: service, over: connection)
        #expect(failure.map { $0.reason ?? $0.message } == reason)
      }
    }
  }
}
