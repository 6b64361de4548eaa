// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser
internal import Foundation
internal import NIOPosix

/// The parts of the mount benchmark that can run on their own.
enum MountPhase: String, BenchPart {
  /// A large file, written and read sequentially.
  case large
  /// A large file, read at random positions.
  case random
  /// Small files, one by one.
  case small
  /// Operations of tar and git on many files.
  case tree
}

/// Measures a mounted directory with ordinary file operations, as other programs use it.
struct MountBench: Bench {
  let setup: BenchSetup
  let phases: [MountPhase]
  let folderKinds: [FolderKind]
  let scale: Scale
  /// The pause before `git status` is repeated.
  let gitPause: Duration
  let memberCount: Int
  let sshdPath: String

  static let full = Scale(loadMilliseconds: 5_000, transferByteCount: 1 << 30, fileCount: 10_000)
  static let quick = Scale(loadMilliseconds: 100, transferByteCount: 8 << 20, fileCount: 100)

  private static let comparedFigures = [
    ("large file, written", "large.write"), ("large file, read", "large.read"),
    ("4 KiB read in random places", "random.read"), ("small files made", "small.create"),
    ("small files made with fsync", "small.create-synced"), ("small files looked at", "small.stat"),
    ("small files looked at repeatedly", "small.stat-repeated"), ("small files removed", "small.unlink"),
    ("tar of many files", "tree.tar"), ("git status there", "tree.git-status"),
    ("git status, mounted afresh", "tree.git-status-cold"), ("git status, after a pause", "tree.git-status-repeated"),
  ]

  /// Compares each measured figure of our mounts with the disk, and with sshfs if that was measured.
  func comparisons(of figures: Figures) -> [SystemComparison] {
    FolderKind.allCases.filter { $0.mountOptions != nil }.flatMap { kind in
      Self.comparedFigures.filter { figures["\($0.1).\(kind)"] != nil }.flatMap { name, figure in
        func comparison(_ title: String, with other: FolderKind) -> SystemComparison {
          SystemComparison(title, "\(figure).\(kind)", beside: [.init(name: other.text, figure: "\(figure).\(other)")])
        }
        let withDisk = comparison("\(kind.text): \(name)", with: .disk)
        guard figures["\(figure).\(FolderKind.sshfs)"] != nil else { return [withDisk] }
        return [withDisk, comparison("\(kind.text): \(name), beside sshfs", with: .sshfs)]
      }
    }
  }

  private var log: String { "\(self.setup.workDirectory)/log" }

  func run(_ record: inout RunResults) async throws {
    let archive = TarAndGitLoads(
      archiveDirectory: "\(self.setup.workDirectory)/archive", fileCount: self.scale.fileCount, log: self.log)
    if self.phases.contains(.tree) { try await archive.makeArchive() }
    try await self.setup.withCluster(
      memberCount: self.memberCount, &record, measure: { try await self.measureRuns($0, archive, &$1) })
  }

  private func measureRuns(_ site: BlocktreeCluster, _ archive: TarAndGitLoads, _ record: inout RunResults) async throws
  {
    for run in 1...self.setup.runCount {
      record.figures.currentRound = run
      for way in self.folderKinds {
        BTBench.printProgress("run \(run) of \(self.setup.runCount): \(way.rawValue)")
        try await record.attempt("run \(run), \(way.text)", log: self.log) { record in
          try await self.measureFolder(way, site, archive, &record)
        }
      }
    }
  }

  private func measureFolder(
    _ kind: FolderKind, _ site: BlocktreeCluster, _ archive: TarAndGitLoads, _ record: inout RunResults
  ) async throws {
    let sshDirectory = URL(fileURLWithPath: "\(self.setup.workDirectory)/ssh").path
    defer { try? FileManager.default.removeItem(atPath: sshDirectory) }
    var folder = try await self.makeFolder(kind, site, sshDirectory: sshDirectory)
    defer { folder.forceUnmount() }
    try await folder.mountAfresh()
    // Remove the remains of a failed run.
    try await Self.removeContents(folder.path)
    for phase in self.phases where kind != .async || phase == .small || phase == .tree {
      try Task.checkCancellation()
      try await record.attempt("run \(record.figures.currentRound), \(kind.text), \(phase)", log: self.log) { record in
        _ = folder.takeBusyCores()
        try await self.measurePhase(phase, &folder, archive, &record.figures)
        if let cores = folder.takeBusyCores() { record.figures.add("\(phase).processor.\(kind)", cores, "cores") }
      }
      // Without its mount, the next phase would measure the disk.
      if !folder.isUsable { try await folder.mountAfresh() }
    }
    try await Self.removeContents(folder.path)
    try await folder.unmount()
  }

  /// Prepares a folder without mounting it. For sshfs, the server runs until the folder is released.
  ///
  /// - Parameter sshDirectory: an absolute path for the server and the files that it serves; must not exist.
  private func makeFolder(_ kind: FolderKind, _ site: BlocktreeCluster, sshDirectory: String) async throws
    -> MeasuredFolder
  {
    let path = "\(self.setup.workDirectory)/\(kind.rawValue)"
    try FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: true)
    if let options = kind.mountOptions {
      return MeasuredFolder(kind, at: path, memberPids: site.members.pids) {
        try await BenchMount(
          BlocktreeCluster.testDirectory, at: path, options, profile: site.ownerProfile, tool: self.setup.btrpcPath,
          log: self.log)
      }
    }
    guard kind == .sshfs else { return MeasuredFolder(kind, at: path) { nil } }
    let server = try await SSHServer.start(self.sshdPath, in: sshDirectory)
    let served = "\(sshDirectory)/files"
    try FileManager.default.createDirectory(atPath: served, withIntermediateDirectories: false)
    return MeasuredFolder(kind, at: path) { try await BenchMount(served, servedBy: server, at: path, log: self.log) }
  }

  private static func removeContents(_ folder: String) async throws {
    for name in try FileManager.default.contentsOfDirectory(atPath: folder) {
      try await NIOThreadPool.singleton.runIfActive { try FileManager.default.removeItem(atPath: "\(folder)/\(name)") }
    }
  }

  private func measurePhase(
    _ phase: MountPhase, _ folder: inout MeasuredFolder, _ archive: TarAndGitLoads, _ figures: inout Figures
  ) async throws {
    let loads = FolderLoads(folder: folder.path, scale: self.scale)
    let tree = "\(folder.path)/tree"
    func add(_ name: String, _ unit: String, _ body: () async throws -> Double) async throws {
      let value = try await folder.countingProcessorTime(body)
      figures.add("\(phase).\(name).\(folder.kind)", value, unit)
    }
    func addBlocking(_ name: String, _ unit: String, _ body: @escaping @Sendable () throws -> Double) async throws {
      // Use the thread pool, because these calls block on the mount.
      try await add(name, unit) { try await NIOThreadPool.singleton.runIfActive(body) }
    }
    switch phase {
    case .large:
      try await addBlocking("write", "MB/s") { try loads.measureWriteMegabyteRate() }
      try await folder.mountAfresh()
      try await addBlocking("read", "MB/s") { try loads.measureReadMegabyteRate() }
    case .random:
      // The reads need the large file.
      if !self.phases.contains(.large) {
        _ = try await NIOThreadPool.singleton.runIfActive { try loads.measureWriteMegabyteRate() }
      }
      try await folder.mountAfresh()
      try await addBlocking("read", "reads/s") { try loads.measureRandomReadRate() }
    case .small:
      try await addBlocking("create", "files/s") { try loads.measureCreationRate(syncs: false) }
      guard folder.kind != .async else { return }
      try await addBlocking("stat", "files/s") { try loads.measureStatRate() }
      try await addBlocking("stat-repeated", "files/s") { try loads.measureRepeatedStatRate() }
      try await addBlocking("unlink", "files/s") { try loads.measureRemovalRate() }
      try await addBlocking("create-synced", "files/s") { try loads.measureCreationRate(syncs: true) }
      _ = try await NIOThreadPool.singleton.runIfActive { try loads.measureRemovalRate() }
    case .tree:
      try await add("tar", "s") { try await archive.measureExtractionSeconds(to: tree) }
      guard folder.kind != .async else { return }
      try await add("git-status", "s") { try await archive.measureGitStatusSeconds(of: tree) }
      // The disk cannot be mounted afresh.
      if folder.kind != .disk {
        try await folder.mountAfresh()
        try await add("git-status-cold", "s") { try await archive.measureGitStatusSeconds(of: tree) }
      }
      try await Task.sleep(for: self.gitPause)
      try await add("git-status-repeated", "s") { try await archive.measureGitStatusSeconds(of: tree) }
    }
  }
}
