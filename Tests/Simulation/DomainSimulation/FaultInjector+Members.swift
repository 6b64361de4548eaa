// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient

extension FaultInjector {
  private static var newMember: Int { SimulatedCluster.memberCount }
  private static var membershipTimeout: Duration { .seconds(60) }

  /// Adds a fourth process to the cluster, and removes it after a while. Happens once in a world, because a removed
  /// process cannot return under its name.
  func addMember(for length: Duration) async throws {
    guard self.cluster.canGrow else { return }
    let name = SimulatedCluster.name(Self.newMember)
    let event = self.transcript.begin("add \(name)", by: "fault", on: nil)
    // The task may be cancelled, but the process must be removed.
    try await Task {
      do {
        try await self.cluster.enroll(Self.newMember)
        try self.cluster.launch(Self.newMember)
        await self.transcript.expect("the new member starts", within: Self.membershipTimeout) {
          try self.cluster.isReady(Self.newMember)
        }
        try await Task.sleep(for: length)
      } catch let error as BlocktreeError {
        // The credential may exist in spite of the error, so remove it below.
        self.transcript.judge(error, of: event, "add \(name)", on: "cluster", by: self.recovery.owner)
      }
      await self.transcript.expect("the new member is removed", within: Self.membershipTimeout) {
        try await self.recovery.owner.client.removeCredentialIfPresent("/\(name)")
        return true
      }
      if self.cluster.canGrow { return }
      self.cluster.process(Self.newMember).kill()
    }.value
    self.transcript.end(event)
  }
}
