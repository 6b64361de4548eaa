// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient

extension FaultInjector {
  /// Cuts the power of these members, often during or shortly after a checkpoint.
  func cutPower(of members: Set<Int>, for length: Duration) async throws {
    if self.random.chance(60) {
      // The task may be cancelled, but the request must get an answer.
      try await Task { try await self.causeCheckpoints() }.value
      await WorldTime.pass(.microseconds(self.random.number(0...self.random.element(of: [1_000, 30_000, 200_000]))))
    }
    try await self.supervisor.restart(members, after: length, .powerLoss)
  }

  /// The log of a world is too short for a checkpoint. But each member writes one when it applies a new credential.
  private func causeCheckpoints() async throws {
    let (owner, name) = (self.recovery.owner, "newcomer-\(self.random.next())")
    let request = try Profile.makeKeysAndRequest(at: name)
    try await self.transcript.attempt("add a person, which causes checkpoints", on: "cluster", by: owner) {
      _ = try await owner.client.issueCredential(.user, at: "/\(name)", request: request)
    }
  }
}
