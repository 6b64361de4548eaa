// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema

// Random faults seldom replace a leader in the middle of a change. These faults always do.
extension FailoverWork {
  /// The share of worlds that have each change of the leader.
  private static let failoverPercent = 40
  /// The share of worlds with late messages. A restart costs more time than an election.
  private static let lateMessagePercent = 25

  /// Injects some of four faults, one after the other. The cluster must be healthy, and is healthy afterwards.
  func runTargetedFaults(with injector: FaultInjector) async throws {
    let faults: [(Int) async throws -> Void] = [
      self.loseAcknowledgements(of:), self.stallLookup(at:),
      { try await self.replaceEntries(of: $0, injector.recovery) },
    ]
    for fault in faults {
      guard self.random.chance(Self.failoverPercent) else { continue }
      try await fault(self.random.number(0...(SimulatedCluster.memberCount - 1)))
      await injector.recovery.waitForHealth()
    }
    guard self.random.chance(Self.lateMessagePercent) else { return }
    try await injector.restartWithLateMessages()
    await injector.recovery.waitForHealth()
  }

  /// Several changes share a commit. The followers store it, but the leader steps down without learning that.
  private func loseAcknowledgements(of leader: Int) async throws {
    let links = NetworkLink.all(leaving: leader).map(\.reversed)
    try await self.during("let \(SimulatedCluster.name(leader)) lead, and cut the links to it during a commit") {
      guard try await self.beginWorking(at: leader) else { return }
      for link in links { link.setDelay(.milliseconds(10)) }
      defer { for link in links { link.setDelay(NetworkLink.normalDelay) } }
      try await withThrowingTaskGroup(of: Void.self) { group in
        for _ in 0..<self.random.number(4...6) {
          group.addTask { try await self.makeDirectoryOnce(self.newPath(in: Self.directories[0])) }
          await WorldTime.pass(.milliseconds(1))
        }
        // The other changes have waited for the first one, and are being committed now.
        try await group.next()
        for link in links { link.setCut(true) }
        await WorldTime.pass(self.random.duration(500...1200))
        await self.waitForSuccessor(of: leader)
        for link in links { link.setCut(false) }
        try await group.waitForAll()
      }
    }
  }

  /// A path lookup waits for the disk while another member leads. Usually, the first member leads again by its end.
  private func stallLookup(at leader: Int) async throws {
    let other = (leader + self.random.number(1...(SimulatedCluster.memberCount - 1))) % SimulatedCluster.memberCount
    let (disk, directory) = (Self.disk(of: leader), self.newPath(in: Self.directories[1]))
    try await self.during("stall a read of \(SimulatedCluster.name(leader)), and transfer the leadership") {
      // The leader has not cached a directory that another member has changed.
      guard try await self.transferLeadership(to: other), try await self.makeDirectoryOnce(directory),
        try await self.beginWorking(at: leader)
      else { return }
      disk.setReadDelay(.milliseconds(300))
      defer { disk.setReadDelay(.zero) }
      async let isCreated = self.makeDirectoryOnce(self.newPath(in: directory))
      await WorldTime.pass(.milliseconds(3))
      _ = try await self.transferLeadership(to: other)
      if self.random.chance(80) { _ = try await self.transferLeadership(to: leader) }
      disk.setReadDelay(.zero)
      _ = try await isCreated
    }
  }

  /// An isolated leader writes log entries, which the next leader replaces. Then the former leader serves reads while
  /// its slow disk stores the new entries.
  private func replaceEntries(of leader: Int, _ recovery: RecoveryCheck) async throws {
    let links = NetworkLink.all(leaving: leader).flatMap { [$0, $0.reversed] }
    let (disk, delay) = (Self.disk(of: leader), self.random.duration(5...20))
    try await self.during("let \(SimulatedCluster.name(leader)) lead, cut it off, and slow down its disk by \(delay)") {
      guard try await self.beginWorking(at: leader) else { return }
      for link in links { link.setCut(true) }
      try await withThrowingTaskGroup(of: Void.self) { group in
        for directory in Self.directories {
          group.addTask { try await self.makeDirectoryOnce(self.newPath(in: directory)) }
        }
        await WorldTime.pass(self.random.duration(700...1000))
        await self.waitForSuccessor(of: leader)
        for link in links { link.setCut(false) }
        try await group.waitForAll()
      }
      // The reader would leave a member that has not found the new leader yet.
      await recovery.waitForHealth()
      disk.setWriteDelay(delay)
      defer { disk.setWriteDelay(.zero) }
      try await self.writeAndRead(fileCount: 6, at: leader)
    }
  }

  /// Elections take seconds after a link was slow. Gives up if none succeeds: a member may be replacing its store.
  private func waitForSuccessor(of leader: Int) async {
    let deadline: WorldTime = WorldTime.now + .seconds(20)
    while WorldTime.now < deadline {
      let path: String = (try? await self.owner.client.cluster.status().leader.process) ?? ""
      if !path.isEmpty, path != "/\(SimulatedCluster.name(leader))" { return }
      await WorldTime.pass(.milliseconds(200))
    }
  }

  private static func disk(of member: Int) -> Disk { Disk(address: SimulatedCluster.addresses[member]) }

  private func during(_ fault: String, _ body: () async throws -> Void) async throws {
    let event = self.transcript.begin(fault, by: "fault", on: nil)
    defer { self.transcript.end(event) }
    try await body()
  }
}
