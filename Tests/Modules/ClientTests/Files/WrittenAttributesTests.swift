// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Synchronization
import Testing

@testable import ClientFixtures

@Suite("Attributes set together with a write", .timeLimit(.minutes(15)))
struct WrittenAttributesTests {
  private static func withFile(
    _ body: (MockCluster, (WrittenAttributes) async throws -> FileInfo) async throws -> Void
  ) async throws {
    try await MockCluster.run(1) { cluster in
      try await cluster.withClient(knowing: [0]) { client in
        try await client.withOpenFile("/file", writes: true) { file in
          try await body(cluster) { try await file.write([33], at: nil, setting: $0, as: OpenFileChange()) }
        }
      }
    }
  }

  @Test("Attributes need one change, and a second one if an earlier release has ignored them", arguments: [1, 2])
  func earlierRelease(changeCount: Int) async throws {
    try await Self.withFile { cluster, write in
      cluster.state.withLock { $0.writesAlone = changeCount == 2 }
      let info = try await write(
        WrittenAttributes(mode: 0o600, accessed: Timestamp(nanoseconds: 5), modified: Timestamp(nanoseconds: 7)))
      #expect(info.mode == 0o600 && info.accessed.nanoseconds == 5 && info.modified.nanoseconds == 7)
      #expect(info.size == 1)
      #expect(cluster.state.withLock { $0.appliedCount } == changeCount)
      _ = try await write(WrittenAttributes())
      #expect(cluster.state.withLock { $0.appliedCount } == changeCount + 1)
    }
  }

  @Test("Attributes that another client has changed since the first attempt of a write are not set again")
  func lateRetry() async throws {
    try await MockCluster.run(1) { cluster in
      // The answer to a retry describes the file as it is now, without the attributes of the write.
      cluster.state.withLock { ($0.ordersWrites, $0.writesAlone) = (true, true) }
      try await cluster.withClient(knowing: [0]) { client in
        try await client.withOpenFile("/file", writes: true) { file in
          let info = try await file.write([33], at: nil, setting: WrittenAttributes(mode: 0o666), as: OpenFileChange())
          #expect(info.mode == 0o644)
        }
      }
      #expect(cluster.state.withLock { $0.appliedCount } == 1)
    }
  }

  @Test("A write fails if its attributes cannot be set, except for set-id bits that remain")
  func refusal() async throws {
    try await Self.withFile { cluster, write in
      _ = try await write(WrittenAttributes(mode: 0o4755))
      cluster.state.withLock { ($0.writesAlone, $0.refusesAttributes) = (true, true) }
      #expect(try await write(WrittenAttributes(clearsSetID: true)).mode == 0o4755)
      let error = await #expect(throws: BlocktreeError.self) { try await write(WrittenAttributes(mode: 0o600)) }
      #expect(error?.reason == .permissionDenied)
      cluster.state.withLock { $0.refusesAttributes = false }
      #expect(try await write(WrittenAttributes(clearsSetID: true)).mode == 0o755)
    }
  }
}
