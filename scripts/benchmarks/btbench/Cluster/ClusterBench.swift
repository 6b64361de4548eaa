// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser
internal import Foundation

/// The parts of the cluster benchmark that can run on their own.
enum ClusterPhase: String, BenchPart {
  /// Durable writes of 4 KiB.
  case puts
  /// Reads of 4 KiB.
  case gets
  /// Transactions and snapshots of small files.
  case transactions
  /// The processor time that an idle cluster uses.
  case idle
  /// The time without successful writes after the leader was killed.
  case failover
  /// The time until a watcher learns of a change. Only for Blocktree.
  case watch
}

/// The systems whose clusters are measured.
enum ClusterSystem: String, CaseIterable, Sendable, ExpressibleByArgument {
  case etcd
  case blocktree
}

/// A load that both systems get, and its row in the table.
private struct ComparedLoad {
  let name: String
  let phase: ClusterPhase
  let operation: LoadSpecification.Operation
  /// Such a load runs only on Blocktree, and is compared with etcd's figure for the same operation.
  var keepsTrash: Bool = false

  static let all: [ComparedLoad] = [
    ComparedLoad(name: "puts", phase: .puts, operation: .put),
    ComparedLoad(name: "reads", phase: .gets, operation: .get),
    ComparedLoad(name: "transactions, one directory", phase: .transactions, operation: .transact),
    ComparedLoad(
      name: "transactions, one directory, with the trash", phase: .transactions, operation: .transact, keepsTrash: true),
    ComparedLoad(name: "transactions, two subdirectories", phase: .transactions, operation: .transactAcross),
    ComparedLoad(
      name: "transactions, two subdirectories, with the trash", phase: .transactions, operation: .transactAcross,
      keepsTrash: true),
    ComparedLoad(name: "snapshots of ten files", phase: .transactions, operation: .snapshot),
  ]

  func figure(of system: ClusterSystem, _ inFlight: Int) -> String {
    "\(system).\(self.operation.rawValue)\(self.keepsTrash && system == .blocktree ? ".trash" : "").\(inFlight)"
  }
}

/// Measures clusters in alternation: each load on one is followed by the same load on the other.
struct ClusterBench: Bench {
  let setup: BenchSetup
  let phases: [ClusterPhase]
  let systems: [ClusterSystem]
  let memberCount: Int
  /// The number of trials in each run.
  let failoverTrialCount: Int
  /// The numbers of operations in flight to measure.
  let inFlightCounts: [Int]
  let loadMilliseconds: Int
  /// The time that each load has for its preparation.
  let preparationMilliseconds: Int
  let idleTime: Duration
  /// The sizes of the file loads.
  let scale: Scale
  /// The directory with `etcd`, `etcdload` and `blocktreeload`.
  let etcdDirectory: String

  /// The duration of one failover trial. It includes the time before the leader is killed and the recovery.
  private static let failoverTrialMilliseconds = 5_000

  // MARK: Comparisons

  func comparisons(of figures: Figures) -> [SystemComparison] {
    var loads: [SystemComparison] = []
    for load in ComparedLoad.all {
      for inFlight in self.inFlightCounts {
        for (words, suffix) in [("", ""), (": 99 % within", ".p99")] {
          loads.append(
            SystemComparison(
              "\(load.name), \(inFlight) in flight\(words)", load.figure(of: .blocktree, inFlight) + suffix,
              beside: [.init(name: "etcd", figure: load.figure(of: .etcd, inFlight) + suffix)]))
        }
      }
    }
    return loads + [
      SystemComparison("a change seen by a watcher at another process", "blocktree.watch.follower.p50"),
      Self.comparisonWithEtcd("gap after kill -9 of the leader", "failover.gap"),
      Self.comparisonWithEtcd("idle, a member", "idle.member"),
    ]
  }

  private static func comparisonWithEtcd(_ name: String, _ figure: String) -> SystemComparison {
    SystemComparison(
      name, "\(ClusterSystem.blocktree).\(figure)",
      beside: [.init(name: "etcd", figure: "\(ClusterSystem.etcd).\(figure)")])
  }

  // MARK: Runs

  func run(_ record: inout RunResults) async throws {
    var layouts: [String: [LoadLayout]] = [:]
    defer {
      for (name, layouts) in layouts.sorted(by: { $0.key < $1.key }) {
        let text = layouts.map(\.description).joined(separator: ", ")
        record.addNote("\(name): quickest with \(text) (processes × connections of the client)")
      }
    }
    for run in 1...self.setup.runCount {
      record.figures.currentRound = run
      var turns = AlternatingClusters(
        of: self.systems, memberCount: self.memberCount, etcd: self.etcdDirectory, setup: self.setup,
        directory: "\(self.setup.workDirectory)/run-\(run)")
      let order = self.systems.alternated(inRun: run)
      for phase in self.phases {
        try Task.checkCancellation()
        BTBench.printProgress("run \(run) of \(self.setup.runCount): \(phase)")
        switch phase {
        case .transactions where !FileManager.default.isExecutableFile(atPath: turns.goLoadPath):
          record.addNote("\(turns.goLoadPath) is missing; run scripts/install-etcd")
        case .puts, .gets, .transactions:
          for load in ComparedLoad.all where load.phase == phase {
            for inFlight in self.inFlightCounts {
              for peer in order where peer == .blocktree || !load.keepsTrash {
                try await turns.runExclusively(peer, "\(load.name), \(inFlight) in flight", &record) {
                  try await self.measureLoad(
                    load, inFlight, $0, as: load.figure(of: peer, inFlight), &layouts, &$1.figures)
                }
              }
            }
          }
        case .idle:
          for peer in order {
            try await turns.runExclusively(peer, "\(phase)", &record) {
              try await self.measureIdleProcessorTime($0, peer, &$1.figures)
            }
          }
        case .failover:
          for _ in 0..<self.failoverTrialCount {
            for peer in order {
              try await turns.runExclusively(peer, "\(phase)", &record) {
                try await self.measureFailover($0, peer, &$1.figures)
              }
            }
          }
        case .watch:
          try await turns.runExclusively(.blocktree, "\(phase)", &record) { cluster, record in
            guard let site = cluster as? BlocktreeCluster else { return }
            try await self.measureWatches(site, &record.figures)
          }
        }
      }
      try await turns.end(&record)
    }
  }

  // MARK: Phases

  /// Tries all layouts, and keeps the result of the best one. If a layout fails, keeps the best result so far.
  private func measureLoad(
    _ load: ComparedLoad, _ inFlight: Int, _ cluster: any MeasuredCluster, as name: String,
    _ layouts: inout [String: [LoadLayout]], _ figures: inout Figures
  ) async throws {
    if load.operation == .get { try await cluster.prepareReads() }
    var best: (summary: LoadSummary, layout: LoadLayout)?
    defer {
      if let best {
        layouts[name, default: []].append(best.layout)
        Self.add(best.summary, as: name, &figures)
      }
    }
    for layout in LoadLayout.all(for: inFlight) {
      let leader = try await cluster.waitForLeader()
      let summary = try await cluster.run(
        LoadSpecification(
          operation: load.operation, keepsTrash: load.keepsTrash, inFlight: inFlight, layout: layout,
          loadMilliseconds: self.loadMilliseconds,
          preparationMilliseconds: self.preparationMilliseconds),
        leader: leader)
      if summary.rate > best?.summary.rate ?? 0 { best = (summary, layout) }
    }
    guard best != nil else { throw BenchFailure("no operation succeeded") }
  }

  private static func add(_ summary: LoadSummary, as name: String, _ figures: inout Figures) {
    figures.add(name, summary.rate, "ops/s")
    figures.add("\(name).p50", summary.latencies.quantile(0.5), "ms")
    figures.add("\(name).p99", summary.latencies.quantile(0.99), "ms")
    figures.add("\(name).client", summary.clientCores, "cores")
    figures.add("\(name).members", summary.totalMemberCores, "cores")
    if summary.failures > 0 { figures.add("\(name).failed", Double(summary.failures), "ops") }
  }

  private func measureIdleProcessorTime(
    _ cluster: any MeasuredCluster, _ system: ClusterSystem, _ figures: inout Figures
  )
    async throws
  {
    try await cluster.waitForLeader()
    // Let background work from earlier loads finish.
    try await Task.sleep(for: self.idleTime / 3)
    let before = ProcessorTime.of(cluster.members.pids)
    let start = ContinuousClock.now
    try await Task.sleep(for: self.idleTime)
    let used = ProcessorTime.of(cluster.members.pids) - before
    let seconds = (ContinuousClock.now - start) / .seconds(1)
    figures.add("\(system).idle.member", 100 * used / seconds / Double(self.memberCount), "% of a core")
  }

  private func measureFailover(_ cluster: any MeasuredCluster, _ system: ClusterSystem, _ figures: inout Figures)
    async throws
  {
    let specification = LoadSpecification(
      operation: .gap, loadMilliseconds: Self.failoverTrialMilliseconds, preparationMilliseconds: 0)
    let leader = try await cluster.waitForLeader()
    async let writing = cluster.run(specification, leader: leader)
    try await Task.sleep(for: WriteGap.timeUntilKill)
    try await cluster.members.kill(leader)
    let summary = try await writing
    figures.add("\(system).failover.gap", summary.outageMilliseconds, "ms")
    try await cluster.restartKilledMember(leader)
    // Let the member catch up, so that this does not affect the next trial.
    try await Task.sleep(for: .seconds(1))
  }

  private func measureWatches(_ site: BlocktreeCluster, _ figures: inout Figures) async throws {
    let leader = try await site.waitForLeader()
    var own = Figures()
    defer {
      for series in own.series {
        for value in series.values { figures.add("\(ClusterSystem.blocktree).\(series.name)", value, series.unit) }
      }
    }
    try await site.withFileLoads(leader, self.scale) {
      try await $0.measureWatch(&own)
      if let follower = site.members.indices.first(where: { $0 != leader }) {
        try await $0.measureWatch(atMember: follower, of: site, &own)
      }
    }
  }
}
