// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import GRPCCore
import SwiftProtobuf
import Synchronization
import TestSupport
import Testing

@testable import ClientFixtures

@Suite("The API as one server", .timeLimit(.minutes(15)))
struct RoutedAPITests {
  private enum Failure: Error {
    case answer
    case request
  }

  private final class Flag: Sendable {
    let isSet = Mutex(false)
  }

  @Test("The first error of the caller's own code is reported, not a later one that it may have caused")
  func errors() async throws {
    try await MockCluster.run(1) { cluster in
      try await cluster.withClient(knowing: [0]) { client in
        let requestCount = Mutex(0)
        let failure = Flag()
        await #expect(throws: Failure.answer) {
          try await RoutedAPI(client).call(
            Blocktree_V1_FilesystemService.Method.Session.descriptor,
            ByteCall(
              timeout: nil,
              next: {
                let isFirst = requestCount.withLock { count in
                  count += 1
                  return count == 1
                }
                if isFirst { return [] }
                // A separate task is not cancelled with this one.
                try await Task { try await eventually { failure.isSet.withLock(\.self) } }.value
                throw Failure.request
              },
              answered: { _ in
                failure.isSet.withLock { $0 = true }
                throw Failure.answer
              }))
        }
      }
    }
  }
}
