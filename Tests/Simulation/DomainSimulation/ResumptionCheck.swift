// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema

/// Interrupts an upload twice, and expects that it continues with the bytes that are not stored yet.
struct ResumptionCheck: Sendable {
  private enum Interruption: CaseIterable {
    case reset, outage, powerLossOfLeader, transfer
  }

  let injector: FaultInjector

  private static let byteCount: Int = 3 << 20
  /// An upload that starts again from zero repeats at least the bytes before the first interruption.
  private static let interruptedPercents: [Int] = [70, 95]
  /// Each interruption loses the unconfirmed bytes, about 20 %. An outage also loses the buffer of the socket.
  private static let repeatedPercentMax: Int = 65
  private static let line: Uplink.Line = Uplink.Line(megabitsPerSecond: 10, queue: .milliseconds(30))

  /// No other work or fault may run at the same time.
  func run() async throws {
    let random: WorldRandom = self.injector.random
    let upload: LargeUpload = LargeUpload(
      byteCount: Self.byteCount, self.injector.cluster, self.injector.recovery.owner, self.injector.transcript)
    let leader: Int = try await self.leader()
    let before: Int = Uplink.people.sentByteCount
    let sentPercent: () -> Int = { (Uplink.people.sentByteCount - before) * 100 / Self.byteCount }
    Uplink.people.limit(to: Self.line)
    defer { Uplink.people.limit(to: nil) }

    async let isStored: Bool = upload.store(from: random.element(of: LargeUpload.Source.allCases))
    let interruptions: [Interruption] = [.reset, random.element(of: Interruption.allCases)]
    for (percent, interruption) in zip(Self.interruptedPercents, interruptions) {
      await self.injector.transcript.expect("\(percent) % of the upload are sent", within: Person.timeout) {
        sentPercent() >= percent
      }
      try await self.inject(interruption, leader: leader)
    }
    if await isStored {
      upload.expect("bytes sent again, in % of the file", sentPercent() - 100, in: 0...Self.repeatedPercentMax)
      await upload.verifyAndRemove()
    }
    await self.injector.recovery.waitForHealth()
  }

  private func inject(_ interruption: Interruption, leader: Int) async throws {
    switch interruption {
    case .reset:
      await self.injector.inject("reset the connections of all people", for: .zero) {
        for link in NetworkLink.leavingPeople { while link.reset() {} }
        return {}
      }
    case .outage: await self.injector.cutOffPeople(for: self.injector.random.duration(2_000...12_000))
    case .powerLossOfLeader:
      try await self.injector.supervisor.restart([leader], after: self.injector.random.duration(20...2_000), .powerLoss)
    case .transfer:
      let next: String = "/\(SimulatedCluster.name((leader + 1) % SimulatedCluster.memberCount))"
      let owner: Person = self.injector.recovery.owner
      try await self.injector.transcript.attempt("let \(next) lead", on: LargeUpload.path, by: owner) {
        _ = try await owner.client.cluster.transferLeadership(to: next)
      }
    }
  }

  private func leader() async throws -> Int {
    let path: String = try await self.injector.recovery.owner.client.cluster.overview().view.process
    guard let member: Int = (0..<SimulatedCluster.memberCount).first(where: { "/\(SimulatedCluster.name($0))" == path })
    else { throw SimulationError("\(path) is not a member") }
    return member
  }
}
