// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser
internal import BlocktreeClient
internal import Foundation
private import Synchronization

/// The situations in which the leader is killed.
enum LeaseScenario: String, BenchPart {
  /// No client holds a lease.
  case unleased
  /// The writer's directory is not leased.
  case elsewhere
  /// A running holder has leased the writer's directory.
  case leased
}

/// Measures failover in a cluster of three processes while many clients hold leases, and some of them are stopped.
struct LeasesBench: Bench {
  let setup: BenchSetup
  let scenarios: [LeaseScenario]
  /// `fileCount` is the number of holders, at least 2. The load time is the duration of a trial.
  let scale: Scale

  /// The number of holders that one principal may have.
  static let holderCountMax = 1_024
  private static let stoppedCountMax = 10
  /// Longer than a lease lasts.
  private static let pauseAfterTrial = Duration.seconds(6)
  private static let firstWriteTimeout = Duration.seconds(30)
  private static let writerDirectory = "\(BlocktreeCluster.testDirectory)/writer"

  private static let comparisons = [
    (LeaseScenario.elsewhere, "outside leased directories"), (.leased, "in a leased directory"),
  ].map { scenario, place in
    SystemComparison(
      "gap after kill -9 of the leader, \(place)", "failover.\(scenario)",
      beside: [.init(name: "without leases", figure: "failover.\(LeaseScenario.unleased)")])
  }

  static func directory(ofHolder number: Int) -> String { "\(BlocktreeCluster.testDirectory)/holder-\(number)" }

  /// The holders with lower numbers are stopped.
  private var firstRunningHolder: Int { min(Self.stoppedCountMax, self.scale.fileCount / 2) }

  func comparisons(of figures: Figures) -> [SystemComparison] { Self.comparisons }

  func run(_ record: inout RunResults) async throws {
    try await self.setup.withCluster(
      &record, prepare: { site, _ in try await self.prepare(site) }, measure: self.measureRuns)
  }

  private func prepare(_ site: BlocktreeCluster) async throws {
    // At format level 1, a cluster grants no leases while a member is down.
    try await site.raiseFormat()
    try await site.withFileLoads(site.waitForLeader(), self.scale) { files in
      try await files.client.makeDirectory(Self.writerDirectory)
      _ = try await files.measureFileRate { try await files.client.makeDirectory(Self.directory(ofHolder: $0)) }
    }
  }

  private func measureRuns(_ site: BlocktreeCluster, _ record: inout RunResults) async throws {
    for run in 1...self.setup.runCount {
      record.figures.currentRound = run
      for scenario in self.scenarios.alternated(inRun: run) {
        BTBench.printProgress("run \(run) of \(self.setup.runCount): \(scenario)")
        try await record.attempt("run \(run), \(scenario)", log: site.log) {
          try await self.runTrial(scenario, site, &$0.figures)
        }
        // Let the killed member catch up, and remaining leases expire.
        try await Task.sleep(for: Self.pauseAfterTrial)
      }
    }
  }

  private func runTrial(_ scenario: LeaseScenario, _ site: BlocktreeCluster, _ figures: inout Figures) async throws {
    // The first process is the one to stop.
    var holders: [HolderProcess] = []
    if scenario != .unleased {
      for numbers in [0..<self.firstRunningHolder, self.firstRunningHolder..<self.scale.fileCount] {
        holders.append(try await HolderProcess(holders: numbers, site))
      }
    }
    let leader = try await site.waitForLeader()
    let directory = scenario == .leased ? Self.directory(ofHolder: self.firstRunningHolder) : Self.writerDirectory
    let gap = try await self.measureGap(site, leader: leader, holders, directoryAfterKill: directory)
    figures.add("failover.\(scenario)", gap, "ms")
    try await site.restartKilledMember(leader)
    for process in holders { try await process.end() }
  }

  /// Replaces a file again and again, and kills the leader meanwhile. Returns the gap in milliseconds.
  ///
  /// - Parameter directoryAfterKill: where the writer continues. An earlier write there would recall the lease.
  private func measureGap(
    _ site: BlocktreeCluster, leader: Int, _ holders: [HolderProcess], directoryAfterKill: String
  ) async throws -> Double {
    let configuration = ClientConfiguration(timeout: .milliseconds(WriteGap.timeoutMilliseconds))
    let bytes = PseudorandomData.bytes(FileLoads.smallByteCount)
    let isKilled = Atomic(false)
    return try await withClient(site.profile(startingAt: leader), configuration: configuration) { client in
      let write: @Sendable () async throws -> Void = {
        let directory = isKilled.load(ordering: .relaxed) ? directoryAfterKill : Self.writerDirectory
        try await client.writeBytes(bytes, to: "\(directory)/file", .replace)
      }
      // The first write includes the connection, so it may time out.
      let deadline = ContinuousClock.now + Self.firstWriteTimeout
      while (try? await write()) == nil {
        guard ContinuousClock.now < deadline else { throw BenchFailure("no write succeeded within its timeout") }
        try await Task.sleep(for: .milliseconds(10))
      }
      async let writing = WriteGap.measure(for: self.scale.loadDuration, lastSuccess: .now) { write }
      try await Task.sleep(for: WriteGap.timeUntilKill)
      for process in holders { try await process.requireAllLeases() }
      holders.first?.suspend()
      try await site.members.kill(leader)
      isKilled.store(true, ordering: .relaxed)
      return try await writing.gapMilliseconds
    }
  }
}
