// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser
internal import BlocktreeClient
internal import Foundation

/// The parts of the safeguards benchmark that can run on their own.
enum SafeguardPhase: String, CaseIterable, Sendable, ExpressibleByArgument {
  /// Replacing files, with and without former versions.
  case versions
  /// Creating files, with and without a limit on space.
  case quota
  /// Copying one file out of a large backup.
  case backup
}

/// Measures former versions, limits on space and `btrpc backup get`, in a cluster of three processes.
struct SafeguardsBench: Sendable {
  let phases: [SafeguardPhase]
  /// `transferByteCount` is the size of the backup.
  let scale: Scale
  let runCount: Int
  /// An existing directory, which the caller must remove.
  let workDirectory: String
  let btnodePath: String
  let btrpcPath: String

  static let full = Scale(
    loadMilliseconds: 0, transferByteCount: 5 << 30, fileCount: 1_000, readInodeCount: 0, syncedByteCount: 0)
  static let quick = Scale(
    loadMilliseconds: 0, transferByteCount: 16 << 20, fileCount: 20, readInodeCount: 0, syncedByteCount: 0)

  private static let comparisons = [
    SystemComparison(
      "files replaced, versions kept", "replace.versions", beside: [.init(name: "without", figure: "replace.plain")]),
    SystemComparison(
      "files created below a limit", "create.quota", beside: [.init(name: "without", figure: "create.plain")]),
    SystemComparison("one file of 10 MB out of a backup", "backup.get"),
  ]

  func run() async -> Report {
    let record = await RunResults.gather { try await self.run(&$0) }
    return Report(scale: self.scale, roundCount: self.runCount, comparisons: Self.comparisons, runResults: record)
  }

  private func run(_ record: inout RunResults) async throws {
    let site = try BlocktreeCluster(
      3, node: self.btnodePath, tool: self.btrpcPath, directory: "\(self.workDirectory)/domain")
    let hasStarted = try await record.attempt("start of the processes", log: site.log) { _ in
      try await site.start()
      try await site.btrpc("cluster", "raise-format")
    }
    guard hasStarted else { return }
    // The configuration of `btrpc put`.
    let configuration = ClientConfiguration(keepsReplacedFiles: true)
    for phase in self.phases {
      FileHandle.standardError.write(Data("\(phase)\n".utf8))
      try await record.attempt("\(phase)", log: site.log) { record in
        try await withClient(Profile(contentsOf: site.ownerProfile), configuration: configuration) { client in
          let files = FileLoads(client: client, directory: BlocktreeCluster.testDirectory, scale: self.scale)
          try await self.measure(phase, files, site, &record.figures)
        }
      }
    }
    try await record.attempt("end of the processes", log: site.log) { _ in try await site.stop() }
  }

  private func measure(
    _ phase: SafeguardPhase, _ files: FileLoads, _ site: BlocktreeCluster, _ figures: inout Figures
  ) async throws {
    let backup = BackupLoad(files: files, site: site, workDirectory: self.workDirectory)
    if phase == .backup { try await backup.makeBackup() }
    for run in 1...self.runCount {
      figures.currentRound = run
      // Alternate the order, so that neither load always comes first.
      let order = run.isMultiple(of: 2) ? [true, false] : [false, true]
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
