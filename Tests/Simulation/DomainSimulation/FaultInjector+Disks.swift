// SPDX-License-Identifier: Apache-2.0

extension FaultInjector {
  private enum DiskFault: CaseIterable {
    case slow, full, failing
    // These lose data, so only the unreliable member may have them.
    case flippedBits, forgetful, lost
  }

  /// - Parameters:
  ///   - member: the member with the fault, unless the fault loses data. Then it is the unreliable member.
  ///   - isAlone: whether no other fault happens at the same time.
  func injectDiskFault(_ member: Int, for length: Duration, isAlone: Bool) async throws {
    let unreliable = self.unreliableMember
    let fault = self.random.element(of: DiskFault.allCases.filter { isAlone || $0 != .forgetful })
    if fault == .lost || fault == .flippedBits, self.supervisor.hasFailedDisk(besides: unreliable) {
      // The other member may have replaced its store. Until it votes again, a second loss would leave no majority.
      guard isAlone else { return }
      await self.waitForHealth()
    }
    switch fault {
    case .slow:
      let disk = self.disk(of: member)
      let delay = self.random.duration(0...self.random.element(of: [5, 100, 3000]))
      await self.inject("slow down the disk of \(self.name(member)) by \(delay)", for: length) {
        disk.setDelays(self.random.chance(30) ? delay : .zero, sync: delay)
        return { disk.setDelays(.zero, sync: Disk.normalSyncDelay) }
      }
    case .full:
      let members = self.random.chance(30) ? Array(0..<SimulatedCluster.memberCount) : [member]
      let freeSpace = self.random.number(0...self.random.element(of: [100_000, 100_000_000]))
      let names = members.map(self.name).joined(separator: ", ")
      self.transcript.noteFullDisk()
      await self.inject("leave \(freeSpace) bytes on the disk of \(names)", for: length) {
        for member in members { self.disk(of: member).setFreeSpace(freeSpace) }
        return { for member in members { self.disk(of: member).setFreeSpace(nil) } }
      }
    case .failing:
      // A member may replace its store after errors. The unreliable one may have damage that it has not found yet.
      let member = self.supervisor.hasFailedDisk(unreliable) ? unreliable : member
      let disk = self.disk(of: member)
      let ratio = self.random.element(of: [1, 10, 100, 1000])
      let operation = self.random.element(of: DiskOperation.allCases)
      self.supervisor.noteFailedDisk(member)
      await self.inject("fail one in \(ratio) \(operation) of \(self.name(member))", for: length) {
        disk.setFailures(of: operation, ratio)
        return { disk.setFailures(of: operation, 0) }
      }
    case .flippedBits:
      self.supervisor.noteFailedDisk(unreliable)
      let count = self.random.element(of: [1, 3, 30])
      await self.inject("flip \(count) bits of \(self.name(unreliable))", for: .zero) {
        for _ in 0..<count { _ = self.cluster.flipBit(of: unreliable) }
        return {}
      }
    case .forgetful:
      // The process cannot detect this loss. So both other members must have each change until it has caught up. If one
      // of them were missing, the process could help to elect a leader that lacks an acknowledged change.
      await self.waitForHealth()
      self.supervisor.noteFailedDisk(unreliable)
      let (disk, ratio) = (self.disk(of: unreliable), self.random.element(of: [1, 10]))
      await self.inject("skip one in \(ratio) syncs of \(self.name(unreliable))", for: length) {
        disk.setLyingSyncs(ratio)
        return { disk.setLyingSyncs(0) }
      }
      try await self.supervisor.restart([unreliable], after: self.random.duration(0...1000), .powerLoss)
      await self.waitForHealth()
    case .lost:
      self.supervisor.noteFailedDisk(unreliable, damagesData: false)
      try await self.supervisor.restart([unreliable], after: length, .storeLoss)
    }
  }

  /// Waits even if the task is cancelled.
  private func waitForHealth() async {
    await Task {
      await self.supervisor.waitUntilAllRun()
      await self.recovery.waitForHealth()
    }.value
  }

  private func name(_ member: Int) -> String { SimulatedCluster.name(member) }
  private func disk(of member: Int) -> Disk { Disk(address: SimulatedCluster.addresses[member]) }
}
