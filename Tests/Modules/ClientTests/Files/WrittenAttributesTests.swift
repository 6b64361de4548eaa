// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Synchronization
import Testing

@testable import ClientFixtures

@Suite("Attributes set together with a write", .timeLimit(.minutes(15)))
struct WrittenAttributesTests {
  @Test("A write and its attributes are one change")
  func oneChange() async throws {
    try await MockCluster.run(1) { cluster in
      try await cluster.withClient(knowing: [0]) { client in
        try await client.withOpenFile("/file", writes: true) { file in
          let attributes = WrittenAttributes(
            mode: 0o600, accessed: Timestamp(nanoseconds: 5), modified: Timestamp(nanoseconds: 7))
          let info = try await file.write([33], at: nil, setting: attributes, as: OpenFileChange())
          #expect(info.mode == 0o600 && info.accessed.nanoseconds == 5 && info.modified.nanoseconds == 7)
          #expect(info.size == 1)
        }
      }
      #expect(cluster.state.withLock { $0.appliedCount } == 1)
    }
  }
}
