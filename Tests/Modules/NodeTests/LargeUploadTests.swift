// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import DaemonClusters
import EmbeddedClusters
import Foundation
import TestSupport
import Testing

@Suite("Large uploads", .timeLimit(.minutes(10)))
struct LargeUploadTests {
  @Test("An upload takes few commits, also after its process has become a follower, and lets small writes pass")
  func commitCount() async throws {
    try await EmbeddedCluster.with(2) { cluster in
      let part: [UInt8] = (0..<12).reduce(makeBytes(4_099) { UInt8(truncatingIfNeeded: $0) }) { all, _ in all + all }
      try await cluster.withClient { client in
        // On a busy machine, an upload uses smaller commits.
        try await eventually("32 MiB take at most 10 commits instead of 17") {
          let follower: Int = try await 1 - cluster.leader()
          let info = try await client.write(to: "/large") { file in
            try await file.write(part)
            try await client.write([1], to: "/small")
            try await cluster.transferLeadership(to: follower)
            try await file.write(part)
          }
          #expect(try await Data(client.readAll("/large").bytes) == Data(part + part))
          // Each version is one log entry, for which a member syncs at most three times.
          return info.version <= 10
        }
      }
    }
  }
}
