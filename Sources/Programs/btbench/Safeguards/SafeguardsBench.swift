// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser
internal import BlocktreeClient
internal import Foundation

/// The parts of the safeguards benchmark that can run on their own.
enum SafeguardPhase: String, BenchPart {
  /// Replacing files, with and without former versions.
  case versions
  /// Creating files, with and without a limit on space.
  case quota
  /// Copying one file out of a large backup.
  case backup
}

/// Measures former versions, limits on space and `btrpc backup get`, in a cluster of three processes.
struct SafeguardsBench: Bench {
  let setup: BenchSetup
  let phases: [SafeguardPhase]
  /// `transferByteCount` is the size of the backup.
  let scale: Scale

  static let full = Scale(transferByteCount: 5 << 30, fileCount: 1_000)
  static let quick = Scale(transferByteCount: 16 << 20, fileCount: 20)

  private static let comparisons = [
    SystemComparison(
      "files replaced, versions kept", "replace.versions", beside: [.init(name: "without", figure: "replace.plain")]),
    SystemComparison(
      "files created below a limit", "create.quota", beside: [.init(name: "without", figure: "create.plain")]),
    SystemComparison("one file of 10 MB out of a backup", "backup.get"),
  ]

  func comparisons(of figures: Figures) -> [SystemComparison] { Self.comparisons }

  func run(_ record: inout RunResults) async throws {
    try await self.setup.withCluster(
      &record, prepare: { site, _ in try await site.raiseFormat() }, measure: self.measurePhases)
  }

  private func measurePhases(_ site: BlocktreeCluster, _ record: inout RunResults) async throws {
    // The configuration of `btrpc put`.
    let configuration = ClientConfiguration(keepsReplacedFiles: true)
    for phase in self.phases {
      BTBench.printProgress("\(phase)")
      try await record.attempt("\(phase)", log: site.log) { record in
        try await withClient(Profile(contentsOf: site.ownerProfile), configuration: configuration) { client in
          let files = FileLoads(client: client, directory: BlocktreeCluster.testDirectory, scale: self.scale)
          try await self.measure(phase, files, site, &record.figures)
        }
      }
    }
  }

  private func measure(
    _ phase: SafeguardPhase, _ files: FileLoads, _ site: BlocktreeCluster, _ figures: inout Figures
  ) async throws {
    let backup = BackupLoad(files: files, site: site, workDirectory: self.setup.workDirectory)
    if phase == .backup { try await backup.makeBackup() }
    for run in 1...self.setup.runCount {
      figures.currentRound = run
      let order = [false, true].alternated(inRun: run)
      let loads = SafeguardLoads(files: files, site: site)
      switch phase {
      case .versions:
        for keepsVersions in order {
          let rate = try await loads.measureReplacementRate(keepingVersions: keepsVersions)
          figures.add(keepsVersions ? "replace.versions" : "replace.plain", rate, "files/s")
        }
      case .quota:
        for isLimited in order {
          let rate = try await loads.measureCreationRate(belowLimit: isLimited)
          figures.add(isLimited ? "create.quota" : "create.plain", rate, "files/s")
        }
      case .backup: figures.add("backup.get", try await backup.measureGetSeconds(), "s")
      }
    }
  }
}
