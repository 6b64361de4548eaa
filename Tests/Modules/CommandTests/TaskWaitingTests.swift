// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import BlocktreeClient
import Synchronization
import Testing
import Trees

@testable import ClientFixtures
@testable import btrpc

@Suite("Commands that wait for a task", .timeLimit(.minutes(15)))
struct TaskWaitingTests {
  @Test("A command that cannot see its task says that the change is made")
  func hiddenTask() async throws {
    try await MockCluster.run(1) { cluster in
      cluster.state.withLock { $0.hidesTasks = true }
      try await cluster.withClient(knowing: [0]) { client in
        let command = try await Rekey.asyncParse(["/x", "--wait", "--quiet"])
        let failure = await #expect(throws: CommandFailure.self) { try await command.run(client) }
        #expect(failure.map { "\($0)" }?.contains("the change is made") == true)
      }
      #expect(cluster.state.withLock { $0.changes.count } == 1)
    }
  }
}
