// SPDX-License-Identifier: Apache-2.0

import Synchronization
import Testing

@testable import BlocktreeClient
@testable import ClientFixtures

@Suite("Removing a file that was read, at a process of an earlier release", .timeLimit(.minutes(15)))
struct UnchangedRemovalTests {
  @Test("The client checks the version itself, and uses the trash in case that a change is missed")
  func earlierRelease() async throws {
    try await MockCluster.run(1) { cluster in
      cluster.state.withLock { state in
        for path in ["/read", "/changed"] { state.files[path] = MockCluster.File(inode: 5, version: 3, bytes: [1]) }
      }
      try await cluster.withClient(knowing: [0]) { client in
        let file = FileID(generation: 1, inode: 5)
        let error = await #expect(throws: BlocktreeError.self) {
          try await client.remove("/changed", ifStill: file, version: 2)
        }
        #expect(error?.reason == .fileChanged)
        try await client.remove("/read", ifStill: file, version: 3)
      }
      #expect(cluster.state.withLock { $0.files.keys.sorted() } == ["/changed"])
      #expect(cluster.state.withLock { $0.changes } == ["/read: discarded"])
    }
  }
}
