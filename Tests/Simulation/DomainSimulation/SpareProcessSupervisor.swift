// SPDX-License-Identifier: Apache-2.0

import Glibc

/// Starts a spare process, and disturbs it while people use it. It may never end by itself.
struct SpareProcessSupervisor: DomainChange {
  private enum Disturbance: String, CaseIterable {
    case kill, stop, pause
    /// Changes that were not synced may be lost.
    case powerLoss = "cut the power of"
  }

  let process: SpareProcess
  let cluster: SimulatedCluster
  let transcript: Transcript
  private let random = WorldRandom()

  private static let startTimeout = Duration.seconds(60)
  private static let stopTimeout = Duration.seconds(30)

  init(_ process: SpareProcess, _ cluster: SimulatedCluster, _ transcript: Transcript) {
    (self.process, self.cluster, self.transcript) = (process, cluster, transcript)
  }

  /// Starts the process, and waits until it accepts connections.
  func start() async throws {
    try self.cluster.launch(self.process)
    await self.transcript.expect("\(self.process.name) accepts connections", within: Self.startTimeout) {
      try self.process.isReady()
    }
  }

  /// Disturbs the process up to two times.
  func disturb() async throws {
    for _ in 0..<self.random.number(0...2) {
      await WorldTime.pass(self.random.duration(0...1000))
      try await self.disturb(self.random.element(of: Disturbance.allCases), for: self.random.duration(10...2000))
    }
  }

  private func disturb(_ kind: Disturbance, for length: Duration) async throws {
    guard let running = self.process.running else { return }
    let event = self.transcript.begin("\(kind.rawValue) \(self.process.name)", by: "fault", on: nil)
    switch kind {
    case .kill: running.kill()
    case .powerLoss: running.cutPower()
    case .pause: running.pause()
    case .stop:
      running.signal(SIGTERM)
      await self.transcript.expect("\(self.process.name) stops", within: Self.stopTimeout) { running.hasEnded }
      // In case it does not.
      running.kill()
    }
    await WorldTime.pass(length)
    if kind == .pause { running.resume() } else { try await self.start() }
    self.transcript.end(event)
  }

  func run(during _: Workload, hasFaults: Bool) async throws {
    if hasFaults { try await self.disturb() }
  }

  func check(after _: Workload) async throws { self.checkRuns() }

  /// Reports the process if it has ended by itself.
  func checkRuns() {
    guard let running = self.process.running, running.hasEnded else { return }
    let log = (try? text(of: "\(self.process.name).err")) ?? ""
    self.transcript.report("\(self.process.name) ended by itself:\n\(log.suffix(2000))", on: nil)
  }
}
