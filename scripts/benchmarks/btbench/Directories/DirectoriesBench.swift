// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser
internal import BlocktreeClient
internal import Foundation

/// The parts of the directories benchmark that can run on their own.
enum DirectoryPhase: String, BenchPart {
  /// Creating and removing files.
  case change
  /// Listing all names.
  case list
  /// Finding names after a restart of all processes.
  case find
}

/// Compares a large directory with a small one, in a cluster of three processes.
struct DirectoriesBench: Bench {
  let setup: BenchSetup
  let phases: [DirectoryPhase]
  /// `fileCount` is the number of names in the large directory.
  let scale: Scale

  private static let smallNameCount = 1_000
  private static let inFlightCounts = [1, 16]
  /// The number of lookups that show whether memory keeps growing.
  private static let furtherLookupCount = 1_000

  private enum Size: CaseIterable {
    case small
    case large
  }

  private static let comparisons: [SystemComparison] = [
    ("files created and removed, 1 in flight", "change.1"), ("files created and removed, 16 in flight", "change.16"),
    ("listed", "list"), ("a name found, cold", "find.time"), ("a name found, cold: bytes read", "find.read"),
    ("a name found, cold: sectors read", "find.sectors"), ("a name found, cold: memory", "find.memory"),
  ].map { name, figure in
    SystemComparison(
      "large directory: \(name)", "\(figure).\(Size.large)",
      beside: [.init(name: "\(Format.number(Double(Self.smallNameCount))) names", figure: "\(figure).\(Size.small)")])
  }

  func comparisons(of figures: Figures) -> [SystemComparison] { Self.comparisons }

  func run(_ record: inout RunResults) async throws {
    try await self.setup.withCluster(
      preparationName: "creation of the names", &record, prepare: self.fill, measure: self.measureRuns)
  }

  private func fill(_ site: BlocktreeCluster, _ record: inout RunResults) async throws {
    for size in Size.allCases {
      BTBench.printProgress("filling the \(size) directory")
      let rate = try await self.withLoads(size, site) { try await $0.measureFillRate() }
      record.figures.add("fill.\(size)", rate, "names/s")
    }
  }

  private func measureRuns(_ site: BlocktreeCluster, _ record: inout RunResults) async throws {
    for phase in self.phases {
      for run in 1...self.setup.runCount {
        record.figures.currentRound = run
        BTBench.printProgress("\(phase): run \(run) of \(self.setup.runCount)")
        for size in Size.allCases.alternated(inRun: run) {
          try await record.attempt("run \(run), \(phase), \(size)", log: site.log) {
            try await self.measure(phase, size, site, &$0.figures)
          }
        }
      }
    }
  }

  /// Calls `body` with a new client that is connected to the leader.
  private func withLoads<Result>(
    _ size: Size, _ site: BlocktreeCluster, _ body: (DirectoryLoads) async throws -> Result
  ) async throws -> Result {
    try await withClient(site.profile(startingAt: site.waitForLeader())) { client in
      _ = try await client.stat(BlocktreeCluster.testDirectory)
      return try await body(
        DirectoryLoads(
          client: client, directory: "\(BlocktreeCluster.testDirectory)/\(size)",
          nameCount: size == .large ? self.scale.fileCount : Self.smallNameCount))
    }
  }

  private func measure(_ phase: DirectoryPhase, _ size: Size, _ site: BlocktreeCluster, _ figures: inout Figures)
    async throws
  {
    let metrics = phase == .find ? try await site.restartWithoutScrubbing() : []
    try await self.withLoads(size, site) { loads in
      switch phase {
      case .change:
        for inFlight in Self.inFlightCounts {
          let rate = try await loads.measureChangeRate(inFlight: inFlight, for: self.scale.loadDuration)
          figures.add("change.\(inFlight).\(size)", rate, "files/s")
        }
      case .list: figures.add("list.\(size)", try await loads.measureListingRate(), "names/s")
      case .find: try await self.measureColdLookup(loads, size, pids: site.members.pids, metrics, &figures)
      }
    }
  }

  private func measureColdLookup(
    _ loads: DirectoryLoads, _ size: Size, pids: [Int32], _ metrics: [MetricsClient], _ figures: inout Figures
  ) async throws {
    func megabytes() throws -> Double {
      let sizes = pids.compactMap { ProcessMemory(pid: $0).anonymousMegabytes }
      guard sizes.count == pids.count else { throw BenchFailure("the memory of a process cannot be measured") }
      return sizes.reduce(0, +)
    }
    func sectorsRead() async throws -> Int {
      var count = 0
      for member in metrics { count += try await member.counter("blocktree_directory_sectors_read_total") }
      return count
    }
    // Load the parent's entries now, so that the lookup reads only the measured directory.
    for try await _ in loads.client.list(BlocktreeCluster.testDirectory) {}
    // Let the work that follows a start finish.
    try await Task.sleep(for: self.scale.loadDuration)
    // Read the metrics before and after the other figures, because a request for them uses memory and sockets.
    let sectorCount = try await sectorsRead()
    let memory = try megabytes()
    let byteCount = try ProcessReads.byteCount(of: pids)
    let start = ContinuousClock.now
    try await loads.findRandomName()
    let time = ContinuousClock.now - start
    figures.add("find.read.\(size)", Double(try ProcessReads.byteCount(of: pids) - byteCount) / 1_024, "KiB")
    figures.add("find.time.\(size)", time / .milliseconds(1), "ms")
    figures.add("find.memory.\(size)", max(try megabytes() - memory, 0), "MB")
    figures.add("find.sectors.\(size)", Double(try await sectorsRead() - sectorCount), "sectors")
    for _ in 0..<Self.furtherLookupCount { try await loads.findRandomName() }
    figures.add("find.memory.many.\(size)", max(try megabytes() - memory, 0), "MB")
  }
}
