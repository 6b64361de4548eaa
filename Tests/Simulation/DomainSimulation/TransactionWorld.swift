// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient

/// A short world with only a bank and one other ``TransactionWorkload``. One writer follows the leader, and one more
/// stays at each member.
struct TransactionWorld: Sendable {
  private let plan: SimulationPlan
  private let cluster: SimulatedCluster
  private let people: [Person]
  private let transcript: Transcript = Transcript()

  private static let roundCount: Int = 3
  private static let stepsPerRound: Int = 3

  /// Prepares the domain, and runs `body` with the world before its seed is known.
  static func with(
    _ plan: SimulationPlan, _ cluster: SimulatedCluster, _ body: (TransactionWorld) async throws -> Void
  ) async throws {
    try SimulatedCluster.addMembersToProfile()
    let profile: Profile = try Profile(contentsOf: SimulatedCluster.profile)
    try await withClient(profile, configuration: Person.configuration) { client in
      try await TransactionWork.prepare(client)
      let nodes: [String?] = [nil] + (0..<SimulatedCluster.memberCount).map { "/\(SimulatedCluster.name($0))" }
      let people: [Person] = nodes.map { Person(role: .owner, client: client, node: $0) }
      try await body(TransactionWorld(plan: plan, cluster: cluster, people: people))
    }
  }

  func run(seed: UInt64) async throws -> WorldResult {
    let began: WorldTime = .now
    // Any 16 consecutive seeds have all combinations.
    let others: [TransactionWorkload] = [.onCall, .seat, .capacity, .numbering]
    let chosen: [TransactionWorkload] = [seed % 4 < 2 ? .bank : .nestedBank, others[Int(seed / 4 % 4)]]
    let works: [TransactionWork] = (self.plan.uncheckedWorkload.map { [$0] } ?? chosen).map {
      TransactionWork($0, isPermanent: seed % 2 == 0, omitsCheck: self.plan.uncheckedWorkload != nil, self.transcript)
    }
    let supervisor: Supervisor = Supervisor(self.cluster, self.transcript)
    let supervision: Task<Void, any Error> = Task { try await supervisor.run() }
    let recovery: RecoveryCheck = RecoveryCheck(owner: self.people[0], transcript: self.transcript)
    let injector: FaultInjector = FaultInjector(self.cluster, supervisor, recovery)
    for round in 0..<Self.roundCount {
      try await self.runRound(works, with: self.plan.hasFaults && round > 0 ? injector : nil)
      await recovery.waitForHealth()
    }
    for work in works { await work.check(by: self.people[0]) }
    supervision.cancel()
    try await supervision.value
    return WorldResult(seed: seed, self.transcript, duration: WorldTime.now - began)
  }

  /// Starts all writers at once, so that they conflict, and so that the fault hits their calls.
  private func runRound(_ works: [TransactionWork], with injector: FaultInjector?) async throws {
    let random: WorldRandom = WorldRandom()
    // A distant member's commits arrive long after their checks.
    let distant: [NetworkLink] = NetworkLink.all(leaving: random.number(0...(SimulatedCluster.memberCount - 1)))
    let delay: Duration = .microseconds(random.element(of: [100, 1_000, 5_000]))
    for link in distant { link.setDelay(delay) }
    defer { for link in distant { link.setDelay(NetworkLink.normalDelay) } }
    try await withThrowingTaskGroup(of: Void.self) { group in
      for work in works {
        for person in self.people {
          group.addTask {
            for _ in 0..<Self.stepsPerRound {
              await WorldTime.pass(.microseconds(random.number(0...3_000)))
              try await work.step(person)
            }
          }
        }
      }
      await WorldTime.pass(.microseconds(random.number(0...20_000)))
      try await injector?.killOrCut()
      try await group.waitForAll()
    }
  }
}
