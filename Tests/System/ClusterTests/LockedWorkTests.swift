// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import DaemonClusters
import EmbeddedClusters
import TestSupport
import Testing

@Suite("Work under a lock", .needsMake, .timeLimit(.minutes(15)), .timed)
struct LockedWorkTests {
  private static let path = "/lock"

  /// Fails with the reason `locked` if another opening has the lock.
  private static func lock(_ client: Client) async throws {
    try await client.withOpenFile(Self.path, writes: true) { _ = try await $0.lock(.exclusive) }
  }

  @Test("releases its lock when it fails because something else is locked")
  func nestedLock() async throws {
    try await EmbeddedCluster.with(1) { cluster in
      try await cluster.withClient { client in
        _ = try await client.write([UInt8](), to: Self.path)
        try await client.withOpenFile(Self.path, writes: true) { file in
          let error = await #expect(throws: BlocktreeError.self) {
            try await file.withLock(.exclusive) { _ in try await Self.lock(client) }
          }
          #expect(error?.reason == .locked)
          // The file is still open, so only the end of the work can have released the lock.
          try await Self.lock(client)
        }
      }
    }
  }

  @Test("leaves the file's earlier lock alone when it does not get its own")
  func refusedLock() async throws {
    try await EmbeddedCluster.with(1) { cluster in
      try await cluster.withClient { client in
        _ = try await client.write([UInt8](), to: Self.path)
        try await client.withOpenFile(Self.path, writes: true) { file in
          _ = try await file.lock(.shared)
          try await client.withOpenFile(Self.path, writes: true) { other in
            _ = try await other.lock(.shared)
            let error = await #expect(throws: BlocktreeError.self) {
              try await file.withLock(.exclusive, patience: .zero) { _ in }
            }
            #expect(error?.reason == .locked)
            try await other.unlock()
          }
          let error = await #expect(throws: BlocktreeError.self) { try await Self.lock(client) }
          #expect(error?.reason == .locked)
        }
      }
    }
  }
}
