// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser
internal import Foundation
internal import NIOPosix

/// The parts of the mount benchmark that can run on their own.
enum MountPhase: String, CaseIterable, Sendable, ExpressibleByArgument {
  /// A large file, written and read sequentially.
  case large
  /// A large file, read at random positions.
  case random
  /// Small files, one by one.
  case small
  /// Operations of tar and git on many files.
  case tree
}

/// The kind of folder that is measured.
enum FolderKind: String, CaseIterable, Sendable {
  case disk
  case mount
  /// A mount that caches names and attributes for a second.
  case cached

  var text: String {
    switch self {
    case .disk: "disk"
    case .mount: "mounted"
    case .cached: "mounted with --cache 1"
    }
  }

  /// The options of `btrpc mount`; nil for a folder that is not mounted.
  var mountOptions: [String]? {
    switch self {
    case .disk: nil
    case .mount: []
    case .cached: ["--cache", "1"]
    }
  }
}

/// Measures a mounted directory with ordinary file operations, as other programs use it.
struct MountBench: Sendable {
  let phases: [MountPhase]
  let scale: Scale
  let memberCount: Int
  let runCount: Int
  /// An existing directory, which the caller must remove.
  let workDirectory: String
  let btnodePath: String
  let btrpcPath: String

  static let full = Scale(
    loadMilliseconds: 5_000, transferByteCount: 1 << 30, fileCount: 10_000, readInodeCount: 0, syncedByteCount: 0)
  static let quick = Scale(
    loadMilliseconds: 100, transferByteCount: 8 << 20, fileCount: 100, readInodeCount: 0, syncedByteCount: 0)

  private static let comparisonsWithDisk: [SystemComparison] = [FolderKind.mount, .cached].flatMap { way in
    [
      ("large file, written", "large.write"), ("large file, read", "large.read"),
      ("4 KiB read in random places", "random.read"), ("small files made", "small.create"),
      ("small files looked at", "small.stat"), ("small files removed", "small.unlink"),
      ("tar of many files", "tree.tar"), ("git status there", "tree.git-status"),
    ].map { name, figure in
      SystemComparison(
        "\(way.text): \(name)", "\(figure).\(way)",
        beside: [.init(name: "disk", figure: "\(figure).\(FolderKind.disk)")])
    }
  }

  private var log: String { "\(self.workDirectory)/log" }

  func run() async -> Report {
    let record = await RunResults.gather { try await self.run(&$0) }
    return Report(
      scale: self.scale, roundCount: self.runCount, comparisons: Self.comparisonsWithDisk, runResults: record)
  }

  private func run(_ record: inout RunResults) async throws {
    let archive = TarAndGitLoads(
      archiveDirectory: "\(self.workDirectory)/archive", fileCount: self.scale.fileCount, log: self.log)
    if self.phases.contains(.tree) { try await archive.makeArchive() }
    let site = try BlocktreeCluster(
      self.memberCount, node: self.btnodePath, tool: self.btrpcPath, directory: "\(self.workDirectory)/domain")
    guard try await record.attempt("start of the processes", log: site.log, { _ in try await site.start() }) else {
      return
    }
    for run in 1...self.runCount {
      record.figures.currentRound = run
      for way in FolderKind.allCases {
        FileHandle.standardError.write(Data("run \(run) of \(self.runCount): \(way.rawValue)\n".utf8))
        try await record.attempt("run \(run), \(way.text)", log: self.log) { record in
          try await self.measureFolder(way, site, archive, &record)
        }
      }
    }
    try await record.attempt("end of the processes", log: site.log) { _ in try await site.stop() }
  }

  private func measureFolder(
    _ folderKind: FolderKind, _ site: BlocktreeCluster, _ archive: TarAndGitLoads, _ record: inout RunResults
  ) async throws {
    let folder = "\(self.workDirectory)/\(folderKind.rawValue)"
    try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
    guard let options = folderKind.mountOptions else {
      try await self.measurePhases(folder, folderKind, [], archive, &record)
      return try FileManager.default.removeItem(atPath: folder)
    }
    let mount = try await BenchMount(
      BlocktreeCluster.testDirectory, at: folder, options, profile: site.ownerProfile, tool: self.btrpcPath,
      log: self.log)
    do {
      try await self.measurePhases(folder, folderKind, site.members.pids + [mount.pid], archive, &record)
      try await mount.unmount()
    } catch {
      mount.forceUnmount()
      throw error
    }
  }

  /// - Parameter pids: the processes that serve the folder.
  private func measurePhases(
    _ folder: String, _ folderKind: FolderKind, _ pids: [Int32], _ archive: TarAndGitLoads, _ record: inout RunResults
  ) async throws {
    // Remove the remains of a failed run.
    try await Self.removeContents(folder)
    for phase in self.phases {
      try Task.checkCancellation()
      try await record.attempt("run \(record.figures.currentRound), \(folderKind.text), \(phase)", log: self.log) {
        record in
        let before = (time: ContinuousClock.now, processor: ProcessorTime.of(pids))
        try await self.measurePhase(phase, folder, folderKind, archive, &record.figures)
        guard !pids.isEmpty else { return }
        let seconds = (ContinuousClock.now - before.time) / .seconds(1)
        record.figures.add(
          "\(phase).processor.\(folderKind)", (ProcessorTime.of(pids) - before.processor) / seconds, "cores")
      }
    }
    try await Self.removeContents(folder)
  }

  private static func removeContents(_ folder: String) async throws {
    for name in try FileManager.default.contentsOfDirectory(atPath: folder) {
      try await NIOThreadPool.singleton.runIfActive { try FileManager.default.removeItem(atPath: "\(folder)/\(name)") }
    }
  }

  private func measurePhase(
    _ phase: MountPhase, _ folder: String, _ folderKind: FolderKind, _ archive: TarAndGitLoads, _ figures: inout Figures
  ) async throws {
    let loads = FolderLoads(folder: folder, scale: self.scale)
    let tree = "\(folder)/tree"
    func add(_ name: String, _ unit: String, _ body: @escaping @Sendable () throws -> Double) async throws {
      // Use the thread pool, because these calls block on the mount.
      let value = try await NIOThreadPool.singleton.runIfActive(body)
      figures.add("\(phase).\(name).\(folderKind)", value, unit)
    }
    switch phase {
    case .large:
      try await add("write", "MB/s") { try loads.measureWriteMegabyteRate() }
      try await add("read", "MB/s") { try loads.measureReadMegabyteRate() }
    case .random:
      // The reads need the large file.
      if !self.phases.contains(.large) {
        _ = try await NIOThreadPool.singleton.runIfActive { try loads.measureWriteMegabyteRate() }
      }
      try await add("read", "reads/s") { try loads.measureRandomReadRate() }
    case .small:
      try await add("create", "files/s") { try loads.measureCreationRate() }
      try await add("stat", "files/s") { try loads.measureStatRate() }
      try await add("unlink", "files/s") { try loads.measureRemovalRate() }
    case .tree:
      figures.add("tree.tar.\(folderKind)", try await archive.measureExtractionSeconds(to: tree), "s")
      figures.add("tree.git-status.\(folderKind)", try await archive.measureGitStatusSeconds(of: tree), "s")
    }
  }
}
