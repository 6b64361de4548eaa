// SPDX-License-Identifier: Apache-2.0

/// Injects faults into the processes, the network and the disks of a domain while people work. The seed determines
/// them.
struct FaultInjector: Sendable {
  private enum Fault: CaseIterable {
    case kill, killAll, stop, powerLoss, pause, move, newMember
    case cutOff, cutLink, slowLink, thinUplink, resets, lostAnswers
    case clock, disk
  }

  let cluster: SimulatedCluster
  let supervisor: Supervisor
  let recovery: RecoveryCheck
  let transcript: Transcript
  let random = WorldRandom()
  /// The only member whose disk may lose synced data: a majority must keep all changes.
  let unreliableMember: Int

  /// The only member that changes its address. So people can always find the domain by the other addresses.
  private var movingMember: Int { (self.unreliableMember + 1) % SimulatedCluster.memberCount }

  init(_ cluster: SimulatedCluster, _ supervisor: Supervisor, _ recovery: RecoveryCheck) {
    (self.cluster, self.supervisor, self.recovery) = (cluster, supervisor, recovery)
    self.transcript = recovery.transcript
    self.unreliableMember = self.random.number(0...(SimulatedCluster.memberCount - 1))
  }

  /// Injects faults until there were enough, or the task is cancelled. Returns when the last ones have ended.
  func run(beginningWith catchUp: CatchUpFault?) async throws {
    // The task may be cancelled, but the member must return.
    try await Task { try await catchUp?.run(self) }.value
    // Each start of a process costs as much time as dozens of operations, so only some worlds have many faults.
    let count = self.random.number(3...self.random.element(of: [6, 12, 30])) - (catchUp?.weight ?? 0)
    let pause = self.random.element(of: [50, 200, 1000])
    for _ in 0..<count {
      guard (try? await Task.sleep(for: self.random.duration(10...pause))) != nil else { return }
      // Faults may overlap.
      let parallelCount = self.random.chance(20) ? 2 : 1
      try await withThrowingTaskGroup(of: Void.self) { group in
        for _ in 0..<parallelCount { group.addTask { try await self.injectAny(isAlone: parallelCount == 1) } }
        try await group.waitForAll()
      }
    }
  }

  /// Kills or pauses a process, or cuts connections. Returns when the fault has ended.
  func killOrCut() async throws {
    let faults: [Fault] = [.kill, .kill, .kill, .cutOff, .cutOff, .cutOff, .cutLink, .pause, .lostAnswers]
    try await self.inject(self.random.element(of: faults), isAlone: true)
  }

  private func injectAny(isAlone: Bool) async throws {
    // A leader that does not know of the next one reveals the most.
    let faults: [Fault] = Fault.allCases + [.pause, .cutOff, .cutOff, .disk, .disk]
    try await self.inject(self.random.element(of: faults), isAlone: isAlone)
  }

  /// - Parameter isAlone: whether no other fault happens at the same time.
  private func inject(_ fault: Fault, isAlone: Bool) async throws {
    let member = self.random.number(0...(SimulatedCluster.memberCount - 1))
    let length = self.random.duration(20...self.random.element(of: [300, 1500, 6000]))
    let all = Set(0..<SimulatedCluster.memberCount)
    switch fault {
    case .kill: try await self.supervisor.restart([member], after: length, .kill)
    case .killAll: try await self.supervisor.restart(all, after: length, .kill)
    case .stop: try await self.supervisor.restart([member], after: length, .stop)
    case .powerLoss: try await self.cutPower(of: self.random.chance(50) ? all : [member], for: length)
    case .move:
      self.cluster.move(self.movingMember)
      try await self.supervisor.restart([self.movingMember], after: length, .stop)
    case .newMember: if self.random.chance(20) { try await self.addMember(for: length) }
    case .disk: try await self.injectDiskFault(member, for: length, isAlone: isAlone)
    case .pause:
      await self.inject("pause node\(member + 1)", for: length) {
        let process = self.cluster.process(member)
        process.pause()
        return { process.resume() }
      }
    case .cutOff:
      // Often only from the other members, or in one direction.
      let isFromPeople = self.random.chance(30)
      let others = self.machines.filter { $0 != member && (isFromPeople || $0 != Self.clientMachine) }
      let isBothWays = self.random.chance(50)
      await self.cut(others.map { Route(from: member, to: $0) }, isBothWays: isBothWays, for: length)
    case .cutLink: await self.cut([self.anyRoute()], isBothWays: self.random.chance(50), for: length)
    case .slowLink:
      let (route, delay) = (self.anyRoute(), self.random.duration(1...300))
      await self.inject("slow down \(route) by \(delay)", for: length) {
        for link in route.links { link.setDelay(delay) }
        return { for link in route.links { link.setDelay(NetworkLink.normalDelay) } }
      }
    case .thinUplink:
      let uplink: Uplink = self.random.element(of: Uplink.members + [.people])
      let line: Uplink.Line = self.random.element(of: Uplink.Line.homes)
      await self.inject("limit the uplink of \(uplink.address) to \(line)", for: length) {
        uplink.limit(to: line)
        return { uplink.limit(to: nil) }
      }
    case .resets:
      for _ in 0..<self.random.number(1...10) {
        let route = self.anyRoute()
        // All people together have a few connections to a member.
        let limit = self.random.chance(50) ? 1 : 20
        let event = self.transcript.begin("reset connections \(route)", by: "fault", on: nil)
        var count = 0
        for link in route.links { while count < limit, link.reset() { count += 1 } }
        self.transcript.end(event, "\(count)")
        try? await Task.sleep(for: self.random.duration(0...100))
      }
    case .lostAnswers:
      // The members perform the requests, but the clients do not learn that, and repeat them.
      let links = self.machines.filter { $0 != Self.clientMachine }.flatMap {
        Route(from: $0, to: Self.clientMachine).links
      }
      await self.inject("lose all answers", for: self.random.duration(2...100)) {
        for link in links { link.setCut(true) }
        return {
          for link in links {
            while link.reset() {}
            link.setCut(false)
          }
        }
      }
    case .clock:
      let offset = Duration.milliseconds(self.random.number(-100_000...100_000))
      // Up to 0.5 %.
      let drift = Int32(self.random.number(-5_000_000...5_000_000))
      await self.inject("move the clock of node\(member + 1) by \(offset), drift \(drift)", for: length) {
        let process = self.cluster.process(member)
        process.setClock(offset: offset, drift: drift)
        return { self.cluster.process(member).setClock(offset: .zero, drift: 0) }
      }
    }
  }

  // MARK: Network

  /// The machine on which all people work. The lower numbers are the machines of the members.
  private static let clientMachine = SimulatedCluster.memberCount
  private var machines: ClosedRange<Int> { 0...Self.clientMachine }

  /// All network links from one machine to another.
  private struct Route: CustomStringConvertible {
    let from: Int
    let to: Int

    var links: [NetworkLink] {
      Self.addresses(of: self.from).flatMap { from in
        Self.addresses(of: self.to).map { NetworkLink(from: from, to: $0) }
      }
    }
    var reversed: Route { Route(from: self.to, to: self.from) }
    var description: String { "\(Self.name(self.from)) → \(Self.name(self.to))" }

    private static func addresses(of machine: Int) -> [String] {
      machine == FaultInjector.clientMachine
        ? [SimulatedCluster.directorAddress] : SimulatedCluster.addresses(of: machine)
    }
    private static func name(_ machine: Int) -> String {
      machine == FaultInjector.clientMachine ? "people" : SimulatedCluster.name(machine)
    }
  }

  private func anyRoute() -> Route {
    let from = self.random.element(of: self.machines)
    return Route(from: from, to: self.random.element(of: self.machines.filter { $0 != from }))
  }

  private func cut(_ routes: [Route], isBothWays: Bool, for length: Duration) async {
    let routes = routes + (isBothWays ? routes.map(\.reversed) : [])
    let links = routes.flatMap(\.links)
    await self.inject("cut \(routes.map(\.description).joined(separator: ", "))", for: length) {
      for link in links { link.setCut(true) }
      return { for link in links { link.setCut(false) } }
    }
  }

  /// - Parameter begin: causes the fault, and returns how to end it.
  func inject(_ text: String, for length: Duration, _ begin: () -> () -> Void) async {
    let event = self.transcript.begin(text, by: "fault", on: nil)
    let end = begin()
    try? await Task.sleep(for: length)
    end()
    self.transcript.end(event)
  }
}
