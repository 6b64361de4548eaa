// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import Sectors

// Random faults seldom hit a cached name at the moment of its change. These faults always do.
extension LeaseWork {
  private static let oldName = "a"
  private static let newName = "c"
  /// After a rename, the file still exists. So nothing but a recall keeps a mount from finding it by its old name.
  private static let rename = QuietTree.Change.rename(Self.oldName, to: Self.newName)
  private static let probe = QuietLedger.Read.stat([Self.oldName])
  /// A machine without a mount.
  private static let remoteAddress = "10.0.4.1"
  /// How long after a fault a mount may need to get leases again.
  private static let recoveryTimeout = Duration.seconds(30)
  /// How long a change may take beyond the lease of an unreachable mount.
  private static let changeMargin = Duration.seconds(5)

  private static let members = 0..<SimulatedCluster.memberCount
  private static let memberAddresses = Self.members.flatMap(SimulatedCluster.addresses(of:))
  /// All links between people and members, in both directions.
  private static let links = Self.memberAddresses.flatMap { address in
    let people = SimulatedCluster.directorAddress
    return [NetworkLink(from: people, to: address), NetworkLink(from: address, to: people)]
  }

  private var owner: Person { Person.first(.owner, among: self.people) }

  /// Renames a cached file during each of three faults. The cluster must be healthy.
  func runTargetedFaults(with injector: FaultInjector) async throws {
    try await self.renameWithBusyKernel()
    try await self.renameWithSlowDisks()
    try await self.renameDuringOutage(injector)
  }

  /// One mount is slow to confirm a recall, while the other one asks again. Their streams may have just broken.
  private func renameWithBusyKernel() async throws {
    let directory = self.forBusyKernel
    try await self.waitForLeases(in: directory, reading: Self.probe)
    let (busy, delay) = (self.random.element(of: directory.readers), self.random.duration(300...600))
    let linkDelay = self.random.chance(25) ? self.random.duration(1...30) : nil
    let network = linkDelay.map { "slow down the links of people by \($0)" } ?? "reset the connections of people"
    try await self.during("delay the kernel of \(busy.person.name) by \(delay), and \(network)") {
      busy.folder.kernel.setNotificationDelay(delay)
      if let linkDelay { for link in Self.links { link.setDelay(linkDelay) } } else { Self.resetConnections() }
      try await self.polling([Self.probe], in: directory, by: directory.readers) {
        try await directory.change(Self.rename, by: self.owner)
        for reader in directory.readers { try await directory.poll(Self.probe, by: reader) }
      }
      busy.folder.kernel.setNotificationDelay(.zero)
      for link in Self.links { link.setDelay(NetworkLink.normalDelay) }
    }
  }

  /// After two lookups, a mount lists the directory. The answer waits until the cluster has stored the lease, so the
  /// recall overtakes it.
  private func renameWithSlowDisks() async throws {
    let directory = self.forSlowDisks
    try await self.waitForLeases(in: self.forBusyKernel, reading: .stat(["b"]))
    let disks = Self.members.map { Disk(address: SimulatedCluster.addresses(of: $0)[0]) }
    let delay = self.random.duration(30...60)
    try await self.during("slow down all disks by \(delay)") {
      for disk in disks { disk.setDelays(.zero, sync: delay) }
      for reader in directory.readers {
        for name in [Self.oldName, Self.newName] { try await directory.poll(.stat([name]), by: reader) }
      }
      await WorldTime.pass(self.random.duration(2...10))
      try await directory.change(Self.rename, by: self.owner)
      for disk in disks { disk.setDelays(.zero, sync: Disk.normalSyncDelay) }
    }
    for reader in directory.readers {
      for read in [Self.probe, .list(nil)] { try await directory.poll(read, by: reader) }
    }
  }

  /// The mounts are cut off for longer than a lease, and a program on another machine makes the change.
  private func renameDuringOutage(_ injector: FaultInjector) async throws {
    let directory = self.forOutage
    try await self.waitForLeases(in: directory, reading: Self.probe)
    for reader in directory.readers { try await directory.poll(.list(nil), by: reader) }
    var leader: Int?
    try await self.transcript.attempt("find the leader", on: "cluster", by: self.owner) {
      let path = try await self.owner.client.cluster.overview().view.process
      leader = Self.members.first { "/\(SimulatedCluster.name($0))" == path }
    }
    let isSilent = self.random.chance(80)
    try await self.during("cut all people off\(isSilent ? "" : ", and reset their connections")") {
      let end = WorldTime.now + LeaseLimits.duration + .milliseconds(500)
      for link in Self.links { link.setCut(true) }
      if !isSilent { Self.resetConnections() }
      // Poll only cached data. After an unanswered call, the client would close its connection before the lease ends.
      try await self.polling([Self.probe], in: directory, by: directory.readers) {
        if let leader, self.random.chance(50) { try await self.replace(leader, injector) }
        try await self.renameRemotely(in: directory, injector.cluster)
        await WorldTime.pass(max(end - .now, .milliseconds(200)))
        // A reset also drops the recalls that are still on their way.
        if self.random.chance(75) { Self.resetConnections() }
        for link in Self.links { link.setCut(false) }
      }
    }
    try await self.waitForLeases(in: self.forBusyKernel, reading: .stat(["b"]))
    try await directory.pollAll()
  }

  private func replace(_ leader: Int, _ injector: FaultInjector) async throws {
    let length = self.random.duration(500...800)
    guard self.random.chance(60) else {
      return try await injector.supervisor.restart(
        self.random.chance(25) ? Set(Self.members) : [leader], after: length, .kill)
    }
    await injector.inject("pause \(SimulatedCluster.name(leader))", for: length) {
      let process = injector.cluster.process(leader)
      process.pause()
      return { process.resume() }
    }
  }

  /// Renames the file with `btrpc`. No fault affects its machine, so it must succeed once the leases have expired.
  private func renameRemotely(in directory: QuietDirectory, _ cluster: SimulatedCluster) async throws {
    let addresses = Self.memberAddresses.flatMap { ["--address", "\($0):7777"] }
    let paths = [Self.oldName, Self.newName].map { "\(directory.path)/\($0)" }
    try await directory.record(Self.rename, as: "\(Self.rename) on another machine", by: self.owner) {
      let program = try cluster.startClient(["mv"] + addresses + paths, name: "remote", at: Self.remoteAddress)
      let timeout = LeaseLimits.duration + Self.changeMargin
      let deadline = WorldTime.now + timeout
      while !program.hasEnded, WorldTime.now < deadline { await WorldTime.pass(.milliseconds(20)) }
      if program.status == 0 { return }
      let problem = program.hasEnded ? try text(of: "remote.err") : "it has not ended after \(timeout)"
      if !program.hasEnded { program.kill() }
      throw BlocktreeError(code: .internalError, message: "btrpc mv has failed: \(problem)")
    }
  }

  /// Repeats a read until each mount answers it from its cache, and reports if that takes too long.
  private func waitForLeases(in directory: QuietDirectory, reading read: QuietLedger.Read) async throws {
    let deadline = WorldTime.now + Self.recoveryTimeout
    for reader in directory.readers {
      var pause = Duration.milliseconds(5)
      while try await !directory.poll(read, by: reader) {
        guard WorldTime.now < deadline else {
          return self.transcript.report(
            "expected within \(Self.recoveryTimeout): \(reader.person.name) caches \(read)", on: directory.path)
        }
        await WorldTime.pass(pause)
        pause = min(pause * 2, .milliseconds(500))
      }
    }
  }

  private static func resetConnections() { for link in self.links { while link.reset() {} } }

  private func during(_ fault: String, _ body: () async throws -> Void) async throws {
    let event = self.transcript.begin(fault, by: "fault", on: nil)
    defer { self.transcript.end(event) }
    try await body()
  }
}
