// SPDX-License-Identifier: Apache-2.0

internal import Backups
internal import Trees
internal import ArgumentParser
internal import BlocktreeClient

/// `btrpc backup get`
struct BackupGet: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "get",
    abstract: "Restore files and directories from a backup to this machine.",
    usage: "btrpc backup get <target> <path> ... [<local>] [--at <time>]",
    discussion: """
      EXAMPLES:
        btrpc backup get /mnt/disk/backups /home/ann/letter.txt --at yesterday
        btrpc backup get /mnt/disk/backups /home/ann/photos restored
        btrpc backup get /mnt/disk/backups /plan.txt - | less

      The command needs no running node. See docs/backups.md#get-files-back.
      """)

  @OptionGroup var options: GlobalOptions
  @OptionGroup var target: BackupTargetOptions
  @OptionGroup var reading: BackupReadingOptions

  @Flag(name: .shortAndLong, help: "Show no progress, and do not name the backup that was used.")
  var quiet = false

  @Flag(help: "Replace existing files of this machine, even if they are newer.")
  var replace = false

  @Argument(
    help: ArgumentHelp(
      "Paths of the domain, followed by a new file or a directory of this machine, or - for standard output. A single "
        + "path is copied to the current directory; / needs a new name.",
      valueName: "paths"), completion: RemotePath.completionWithLocalPaths)
  var paths: [String]

  private var sourceArguments: ArraySlice<String> { self.paths.count == 1 ? self.paths[...] : self.paths.dropLast() }

  func validate() throws {
    let sources = try self.sourceArguments.map(RemotePath.parse)
    // Unlike other directories, / has no name for a new folder here.
    guard self.paths.count > 1 || sources.first?.name != nil else {
      throw ValidationError("Name a new folder for all files of /, such as 'btrpc backup get kept / restored'.")
    }
  }

  func run() async throws {
    let sources = try self.sourceArguments.map(RemotePath.parse)
    let destination = self.paths.count == 1 ? "." : self.paths.last ?? "."
    try await self.reading.withFiles(at: self.target, self.options) { source in
      guard destination == "-" else { return try await self.copy(sources, to: destination, source) }
      for path in sources {
        try await StandardOutputErrors.translate(for: path.text) { try await source.printFile(path.text) }
      }
    }
  }

  private func copy(_ sources: [RemotePath], to destination: String, _ source: BackupDownloadSource) async throws {
    let tree = source.tree
    let pairs = try await DownloadCopy.pairs(sources, to: destination) { path in
      try await withErrorPath(path.text) { try await source.stat(path.text, followsLink: true).type == .directory }
    }
    let results = CopyResults(note: CommandOutput.printNote, failed: FailureOutput.print) { file in
      tree.usedBackups.first { $0.generation == file.generation }?.id
    }
    let progress = ProgressLine(sources.count == 1 ? sources[0].name ?? "/" : "get", total: nil, isQuiet: self.quiet)
    try await Interruption.removingIncompleteFiles {
      defer { progress.finish() }
      let copy = DownloadCopy(
        source: source, results: results, progress: progress, isRecursive: true, followsNamedLinks: true,
        keepsAttributes: true, replacesFiles: self.replace)
      try await copy.run(pairs)
    }
    if self.options.json {
      try JSONOutput.print(results.files)
    } else if !self.quiet, results.files.count > 0, !Self.isStandardOutput(destination) {
      let count = results.files.count
      let times = tree.usedBackups.map { "\($0.id), made \(Format.time($0.time, seconds: true))" }
      try CommandOutput.printLine(
        Terminal.escaped("copied \(count == 1 ? "1 file" : "\(count) files") from \(times.joined(separator: "; "))"))
    }
    if results.hasFailed { throw ExitCode.failure }
  }

  /// Whether a path such as `/dev/stdout` leads to standard output, where a summary would become part of the data.
  private static func isStandardOutput(_ path: String) -> Bool {
    guard let output = try? LocalFile.describe("/dev/stdout", followsLink: true) else { return false }
    return (try? LocalFile.describe(path, followsLink: true))?.identity == output.identity
  }
}
