// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Synchronization
import TestSupport
import Testing

@testable import ClientFixtures

@Suite("Open files of a client", .timeLimit(.minutes(15)))
struct FileLeaseRenewerTests {
  @Test("All open files are renewed together, however many there are")
  func together() async throws {
    let count = 40
    try await MockCluster.run(1) { cluster in
      try await cluster.withClient(knowing: [0]) { client in
        try await withThrowingTaskGroup(of: Void.self) { group in
          for number in 0..<count {
            group.addTask {
              try await client.withOpenFile("/file\(number)") { _ in
                try await eventually("all files were kept twice") {
                  cluster.state.withLock { $0.keptFiles.count == count && $0.keptFiles.values.allSatisfy { $0 > 1 } }
                }
              }
            }
          }
          try await group.waitForAll()
        }
        let (keptCount, callCount) = cluster.state.withLock { ($0.keptFiles.values.reduce(0, +), $0.keepingCount) }
        #expect(callCount * 3 < keptCount)
      }
    }
  }
}
