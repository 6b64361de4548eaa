// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import CSimulatedSystem
import Glibc
import Synchronization

/// The work and the faults of simulated worlds, and where they are.
package struct SimulationPlan: Sendable {
  /// The path of `btnode`.
  package var program: String
  /// The path of `btrpc`.
  package var clientProgram: String
  /// The directory of all processes, which must be empty.
  package var directory: String
  package var firstSeed: UInt64 = 1
  package var worldCount: UInt64 = 1
  package var operationCount = 1000
  package var hasFaults = true
  /// Whether to leave out the remaining worlds.
  package var isOver: @Sendable () -> Bool = { false }
  /// The name of a fault that the processes have on purpose; nil for none.
  package var defect: String?
  /// Whether the worlds only run transactions.
  package var runsTransactions: Bool = false
  /// A workload that such worlds run alone, and without the check on which it depends.
  package var uncheckedWorkload: TransactionWorkload?

  package init(program: String, clientProgram: String, directory: String) {
    self.program = program
    self.clientProgram = clientProgram
    self.directory = directory
  }
}

/// A domain of three processes in which several people work.
package struct SimulatedWorld: Sendable {
  private let plan: SimulationPlan
  private let cluster: SimulatedCluster
  private let people: [Person]
  private let values: Counter
  private let catchUp: CatchUpFault?
  private let transcript = Transcript()

  /// How long the operations may take that have not ended when people have nothing more to do.
  private static let runTimeout = Duration.seconds(200)

  /// Creates a domain, and continues in a copy of it for each seed. Returns when all copies have ended.
  ///
  /// - Parameter finish: called at the end of each copy. Must end the process at once, to save the time for closing all
  ///   connections.
  package static func run(_ plan: SimulationPlan, finish: (WorldResult) throws -> Never) async throws {
    guard chdir(plan.directory) == 0 else { throw SimulationError("\(plan.directory) cannot be used") }
    let cluster = try await SimulatedCluster(plan.program, plan.clientProgram, defect: plan.defect)
    func repeatWorld(_ run: (_ seed: UInt64) async throws -> WorldResult) async throws {
      let seed: UInt64 = simulated_repeat(plan.firstSeed, plan.worldCount, plan.directory)
      if seed == 0 { return }
      if plan.isOver() { _exit(Int32(SIMULATED_ENOUGH)) }
      try finish(await run(seed))
    }
    if plan.runsTransactions {
      return try await TransactionWorld.with(plan, cluster) { world in
        try await repeatWorld { try await world.run(seed: $0) }
      }
    }
    try await Person.withAll(ownerProfile: SimulatedCluster.profile) { people in
      try SimulatedCluster.addMembersToProfile()
      let values = Counter()
      try await RetryWork.prepare(people[0].client)
      try await Workload.prepare(people, values, isDefective: plan.defect != nil)
      try await repeatWorld { seed in
        try await SimulatedWorld(plan: plan, cluster: cluster, people: people, values: values, seed: seed)
          .run(seed: seed)
      }
    }
  }

  private init(plan: SimulationPlan, cluster: SimulatedCluster, people: [Person], values: Counter, seed: UInt64) {
    self.catchUp = CatchUpFault(seed: seed)
    (self.plan, self.cluster, self.people, self.values) = (plan, cluster, people, values)
  }

  private func run(seed: UInt64) async throws -> WorldResult {
    let (began, truncation) = (WorldTime.now, TruncationMeter())
    let supervisor = Supervisor(self.cluster, self.transcript)
    if self.plan.hasFaults { try await self.checkUploads(seed: seed, supervisor) }
    // Such changes cost time, so few worlds have one. The seed alone selects it: the first six seeds have all kinds,
    // with any build.
    switch seed % 25 {
    case 1, 14: try await self.run(supervisor, QuotaWork(self.people, self.transcript))
    case 2, 15: try await self.run(supervisor, try KeptFolderWork(self.people, self.transcript))
    case 3:
      let backup = DomainBackup(self.cluster, supervisor, self.people, self.transcript)
      try await backup.prepare()
      try await self.run(supervisor, backup)
    case 4, 16:
      try await self.cluster.enroll(self.cluster.site)
      try await self.run(supervisor, Delegation(self.cluster, self.people, self.transcript))
    case 5: try await self.run(supervisor, VisitorWork(self.people, self.transcript), isolatesLeader: true)
    case 6:
      try await self.cluster.enroll(self.cluster.gateway)
      let gateway = SpareProcessSupervisor(self.cluster.gateway, self.cluster, self.transcript)
      try await gateway.start()
      try await Person.withGatewayUsers(self.cluster.gateway, among: self.people) { users in
        try await self.run(supervisor, gateway, with: users)
      }
    default: try await self.run(supervisor, nil)
    }
    let counts = try truncation.counts()
    let comparison = StoreComparison(cluster: self.cluster, supervisor: supervisor, transcript: self.transcript)
    let hasEqualStores = self.transcript.violations.isEmpty ? await comparison.run() : false
    var result = WorldResult(seed: seed, self.transcript, duration: WorldTime.now - began, truncation: counts)
    result.hasLostPowerInCatchUp = supervisor.hasLostPowerInCatchUp && counts.snapshots > 0
    result.hasEqualStores = hasEqualStores
    return result
  }

  /// Runs the checks that count bytes, before other work and repairs add theirs. Only some worlds have one.
  private func checkUploads(seed: UInt64, _ supervisor: Supervisor) async throws {
    let recovery: RecoveryCheck = RecoveryCheck(owner: self.people[0], transcript: self.transcript)
    switch seed % 5 {
    case 0:
      let line: Uplink.Line = Uplink.Line.homes[Int((seed - 1) / 5) % Uplink.Line.homes.count]
      try await ThinUplinkCheck(cluster: self.cluster, recovery: recovery).run(behind: line)
    case 2: try await ResumptionCheck(injector: FaultInjector(self.cluster, supervisor, recovery)).run()
    default: return
    }
    // These faults must not explain errors of the following work.
    await WorldTime.pass(Transcript.recoveryTime)
  }

  /// - Parameters:
  ///   - others: people who work in this world only.
  ///   - isolatesLeader: whether to check at the end that a watch leaves a process that is cut off.
  private func run(
    _ supervisor: Supervisor, _ change: (any DomainChange)?, with others: [Person] = [], isolatesLeader: Bool = false
  ) async throws {
    let work = Workload(self.people + others, self.transcript, self.values, hasFaults: self.plan.hasFaults)
    let leases = try await LeaseWork(self.people, self.transcript)
    let large = try await LargeDirectoryWork.inSomeWorlds(self.people + others, self.transcript)
    let recovery = RecoveryCheck(owner: self.people[0], transcript: self.transcript) { supervisor.mayHaveDamagedData }
    let retries = try await RetryWork(self.people, supervisor, self.transcript)
    let firstAttempts = Task { await retries.run() }
    defer { firstAttempts.cancel() }
    let supervision = Task { try await supervisor.run() }
    let watching = Task { await work.watches.watch(interruptionPercent: 15) }
    defer { watching.cancel() }
    let changing = Task { try await change?.run(during: work, hasFaults: self.plan.hasFaults) }
    let promises = PromiseWork(in: "/mixed", self.people, self.transcript)
    let mixing = Task { try await promises.run() }
    let injector = FaultInjector(self.cluster, supervisor, recovery)
    // Changes take a while, so people must not finish before.
    if try await self.run(work, leases, large, isSlow: change != nil, with: injector) {
      await supervisor.waitUntilAllRun()
      try await changing.value
      try await mixing.value
      await recovery.waitForHealth()
      firstAttempts.cancel()
      await firstAttempts.value
      await work.watches.check()
      watching.cancel()
      await watching.value
      try await leases.check()
      if self.plan.hasFaults {
        try await leases.runTargetedFaults(with: injector)
        await recovery.waitForHealth()
        try await FailoverWork(self.people, self.transcript, self.values).runTargetedFaults(with: injector)
      }
      try await DamageCheck(supervisor: supervisor, owner: self.people[0], transcript: self.transcript).run()
      try await recovery.withEachLeader {
        try await work.readAll()
        try await large?.readAll()
        await retries.retryAll()
      }
      await recovery.waitForPublishedAddresses(self.cluster.listening.withLock { $0 })
      try await work.checkTrash()
      try await promises.check()
      try await change?.check(after: work)
      if isolatesLeader, self.plan.hasFaults { try await work.watches.checkWithIsolatedLeader() }
      if self.plan.hasFaults, change == nil { try await self.runLongFaults(with: injector) }
      work.check()
      // The owner's client does not know a restored domain, whose health was checked already.
      if !(change is DomainBackup) { await recovery.waitForHealth() }
    } else {
      self.transcript.report(
        "these operations do not end:\n\(self.transcript.pendingLines.joined(separator: "\n"))", on: nil)
    }
    supervision.cancel()
    try await supervision.value
  }

  /// Runs checks that need a fault of their own. They cost time, so only some worlds have them.
  private func runLongFaults(with injector: FaultInjector) async throws {
    let random = WorldRandom()
    if random.chance(35) {
      try await LockWork(self.transcript, self.values).lockDuringOutage(among: self.people, injector)
    }
    // A member may find damage when it restarts, and a full disk has no room for a new store.
    if random.chance(30), !injector.supervisor.mayHaveDamagedData { try await FullDiskCheck(injector).run() }
  }

  /// - Returns: whether all operations have ended.
  private func run(
    _ work: Workload, _ leases: LeaseWork, _ large: LargeDirectoryWork?, isSlow: Bool, with injector: FaultInjector
  ) async throws -> Bool {
    let faults = Task {
      if self.plan.hasFaults { try await injector.run(beginningWith: self.catchUp) }
    }
    let hasEnded = try await withThrowingTaskGroup(of: Bool.self) { group in
      group.addTask {
        async let polling: Void = leases.run()
        async let growing: Void? = large?.run()
        try await work.run(operationCount: self.plan.operationCount, isSlow: isSlow)
        try await polling
        try await growing
        return true
      }
      group.addTask {
        try await Task.sleep(for: Self.runTimeout)
        return false
      }
      defer { group.cancelAll() }
      return try await group.next() ?? false
    }
    faults.cancel()
    try await faults.value
    return hasEnded
  }
}
