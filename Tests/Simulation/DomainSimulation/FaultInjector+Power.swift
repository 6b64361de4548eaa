// SPDX-License-Identifier: Apache-2.0

extension FaultInjector {
  /// Cuts the power of these members, often during or shortly after a checkpoint.
  func cutPower(of members: Set<Int>, for length: Duration) async throws {
    if self.random.chance(60) {
      // The task may be cancelled, but the request must get an answer.
      let name = "newcomer-\(self.random.next())"
      try await Task { try await self.recovery.causeCheckpoints(byAdding: name) }.value
      await WorldTime.pass(.microseconds(self.random.number(0...self.random.element(of: [1_000, 30_000, 200_000]))))
    }
    try await self.supervisor.restart(members, after: length, .powerLoss)
  }
}
