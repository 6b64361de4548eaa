// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser

/// `btbench cluster`
struct ClusterCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "cluster",
    abstract: "Measures a Blocktree cluster, and compares it with an etcd cluster.",
    discussion: """
      Both clusters run on this machine, use mutual TLS, and sync each write before they acknowledge it. Values and \
      sectors are 4 KiB, and the files of transactions 100 bytes. Each load runs with one connection, several \
      connections, and several client processes; the best result counts.
      The clusters alternate for each load, and the waiting cluster is paused.
      Figures are medians of all runs, with the lowest and the highest value; ratios are computed per run. The \
      programs for the comparison are optional.
      If a phase fails, the other phases are still measured, and the exit status is 1.
      """)

  @Option(help: ClusterPhase.optionHelp())
  var only: [ClusterPhase] = []

  @Option(
    name: .customLong("peer"),
    help: ArgumentHelp("Measure only this system: etcd or blocktree.", valueName: "name"))
  var onlySystem: ClusterSystem?

  @Option(help: "How many members each cluster has.")
  var members = 3

  @Option(help: "The number of runs of each load.")
  var runs: Int?

  @Option(name: .customLong("trials"), help: "How many times the leader is killed in each run.")
  var failoverTrialCount: Int?

  @Option(
    name: .customLong("in-flight"),
    help: ArgumentHelp(
      "The number of operations in flight; may be repeated. Default: 1 and 64.", valueName: "number"))
  var inFlightCounts: [Int] = []

  @Option(help: ArgumentHelp("The output directory of scripts/install-etcd.", valueName: "dir"))
  var etcd = ".build/etcd/bin"

  @OptionGroup
  var common: NodeOptions

  func validate() throws {
    guard RunsOption.allowedCounts.contains(self.runs ?? 1), (1...100).contains(self.failoverTrialCount ?? 1) else {
      throw ValidationError("--runs and --trials must be 1 to 100.")
    }
    guard (1...7).contains(self.members) else { throw ValidationError("A cluster can have 1 to 7 members.") }
    guard self.inFlightCounts.allSatisfy({ (1...4_096).contains($0) }) else {
      throw ValidationError("The number of operations in flight must be 1 to 4096.")
    }
    guard self.members >= 3 || (!self.only.isEmpty && !self.only.contains(.failover)) else {
      throw ValidationError("Failover needs at least three members; choose other phases with --only.")
    }
  }

  func run() async throws {
    try await self.common.measureAndPrint(runCount: self.runs, default: 3) { setup in
      ClusterBench(
        setup: setup, phases: ClusterPhase.selected(by: self.only),
        systems: ClusterSystem.allCases.filter { self.onlySystem == nil || self.onlySystem == $0 },
        memberCount: self.members,
        failoverTrialCount: self.failoverTrialCount ?? (self.common.quick ? 1 : 4),
        inFlightCounts: self.inFlightCounts.isEmpty ? [1, 64] : self.inFlightCounts,
        loadMilliseconds: self.common.quick ? 300 : 2_000, preparationMilliseconds: self.common.quick ? 400 : 1_500,
        idleTime: .seconds(self.common.quick ? 1 : 10),
        scale: self.common.quick ? .quick : .full,
        etcdDirectory: self.etcd)
    }
  }
}
