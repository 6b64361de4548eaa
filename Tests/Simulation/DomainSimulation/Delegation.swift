// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient

/// Hands a directory over to a process of its own while people use it, and takes it back.
///
/// Both count as faults, because changes that are under way at these moments can fail with an unknown result.
struct Delegation: DomainChange {
  private let owner: Person
  private let site: SpareProcessSupervisor
  private let moves: MoveWork
  private let lateFiles: DrainWork
  private let promises: PromiseWork
  private let transcript: Transcript
  private let random = WorldRandom()

  private static let directory = SharedDirectory.site.rawValue
  private static let timeout = Duration.seconds(100)

  init(_ cluster: SimulatedCluster, _ people: [Person], _ transcript: Transcript) {
    self.owner = Person.first(.owner, among: people)
    self.site = SpareProcessSupervisor(cluster.site, cluster, transcript)
    self.moves = MoveWork(cluster, people, transcript)
    self.lateFiles = DrainWork(people, transcript)
    self.promises = PromiseWork(in: "\(Self.directory)/mixed", people, transcript)
    self.transcript = transcript
  }

  func run(during _: Workload, hasFaults: Bool) async throws {
    await WorldTime.pass(self.random.duration(0...100))
    let event = self.transcript.begin("hand \(Self.directory) over", by: "fault", on: nil)
    try await self.site.start()
    await self.transcript.expect("\(Self.directory) is handed over", within: Self.timeout) {
      try await self.isHandedOver()
    }
    self.transcript.end(event)
    try await withThrowingTaskGroup(of: Void.self) { group in
      group.addTask { try await self.moves.run() }
      group.addTask { try await self.promises.run() }
      if hasFaults { group.addTask { try await self.site.disturb() } }
      try await group.waitForAll()
    }
    await WorldTime.pass(self.random.duration(0...300))
    self.site.checkRuns()
    guard self.random.chance(85) else { return }
    try await self.lateFiles.writing { await self.takeBack(isDistant: hasFaults && self.random.chance(85)) }
  }

  private func isHandedOver() async throws -> Bool {
    (try await self.owner.client.stat(Self.directory).servedByGeneration ?? 0) != 0
  }

  /// - Parameter isDistant: whether to slow down the links to the directory's process. Each step of the copying then
  ///   takes long enough for people to change files meanwhile.
  private func takeBack(isDistant: Bool) async {
    let delay = isDistant ? self.random.duration(15...40) : NetworkLink.normalDelay
    let event = self.transcript.begin("take \(Self.directory) back, over links of \(delay)", by: "fault", on: nil)
    let links = (0..<SimulatedCluster.memberCount).flatMap(SimulatedCluster.addresses(of:)).map {
      NetworkLink(from: $0, to: self.site.process.address)
    }
    for link in links { link.setDelay(delay) }
    defer { for link in links { link.setDelay(NetworkLink.normalDelay) } }
    var hasBegun = false
    await self.transcript.expect("\(Self.directory) is taken back", within: Self.timeout) {
      await self.moves.lookForCopies()
      guard try await self.isHandedOver() else { return true }
      if !hasBegun { _ = try await self.owner.client.drain(Self.directory) }
      hasBegun = true
      return false
    }
    await self.transcript.expect("\(self.site.process.name) is removed", within: Self.timeout) {
      try await self.owner.client.removeCredentialIfPresent(self.site.process.path)
      return true
    }
    self.site.process.running?.kill()
    self.site.process.running = nil
    self.transcript.end(event)
  }

  func check(after _: Workload) async throws {
    self.site.checkRuns()
    try await self.moves.check()
    try await self.lateFiles.check()
    try await self.promises.check()
  }
}
