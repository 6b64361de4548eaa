// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import Foundation
import GRPCCore
import SwiftProtobuf
import TestSupport
import Testing
import Transport

extension TableTests {
  @Test("the error for a missing or malformed id of a cancelled operation names its field")
  func malformedCancellations() async throws {
    let call = try #require(SchemaCall.named("blocktree.v1.FilesystemService/CancelOperation"))
    let requests: [Blocktree_V1_CancelOperationRequest] = [
      .init(),
      .with { ($0.cancelled.session, $0.cancelled.sequence) = (Data(count: 15), 1) },
      .with { ($0.cancelled.session, $0.cancelled.sequence) = (Data(count: 16), 0) },
    ]
    for request in requests {
      let visit = Visit(domain: try Domain.current, party: .person, call: call, way: .call, door: .front, use: "")
      let outcome = try await visit.ask(request)
      guard case .refused(let details) = outcome.answer else { throw TestError("\(request): \(outcome)") }
      #expect(details.code == .invalidArgument && details.reason == "INVALID_REQUEST")
      #expect(details.metadata["field"] == "cancelled")
    }
  }
}
