// SPDX-License-Identifier: Apache-2.0

internal import Trees
internal import ArgumentParser
internal import BlocktreeClient
internal import FoundationEssentials

/// `btrpc cluster backup`
struct ClusterBackup: ClientCommand {
  static let configuration = CommandConfiguration(
    commandName: "backup",
    abstract: "Write a full backup of a running cluster to one file.",
    discussion: """
      EXAMPLES:
        btrpc cluster backup cluster.backup
        btrpc cluster backup - | zstd > cluster.zst

      To restore the file, you also need the recovery code or the root key. See docs/backups.md#back-up-by-hand.
      """)

  @OptionGroup var options: GlobalOptions

  @OptionGroup var scope: ClusterScope

  @Flag(name: .shortAndLong, help: "Show no progress.")
  var quiet = false

  @Argument(help: ArgumentHelp("The file to create; - is standard output.", valueName: "file"), completion: .file())
  var file: String

  func validate() throws {
    guard !(self.file == "-" && self.options.json) else {
      throw ValidationError("With --json, the backup cannot go to standard output.")
    }
  }

  /// Explains which files and keys are necessary to restore the backup.
  private static func restoreAdvice(_ summary: BackupSummary) -> String {
    summary.generation == 1
      ? "to restore it, you need only this file and the recovery code or root key of 'btnode setup'; keep "
        + "both away from the machines of the domain"
      : "to restore it, you need this file, the recovery code or root key of 'btnode setup', and the parent "
        + "cluster or a backup of it; keep all of them"
  }

  func run(_ client: Client) async throws {
    let progress = ProgressLine(self.file, total: nil, isQuiet: self.quiet)
    defer { progress.finish() }
    let note = progress.makeFileCallback()
    let summary = try await self.scope.cluster(client).backup(toFile: self.file, progress: note)
    progress.finish()
    if self.file != "-" { try BackupReport(summary).print(asJSON: self.options.json) }
    if !self.quiet, !self.options.json {
      CommandOutput.printError(Terminal.escaped("btrpc: \(Self.restoreAdvice(summary))"))
    }
    BackupTarget.warnIfMeantForOtherMachine(file: self.file)
    StaleBackupReport.printWarning("the backup", summary)
    if !self.options.json { try await DamagedFilesReport.printWarning(summary, client) }
  }
}

/// `btrpc cluster verify-backup`
struct ClusterVerifyBackup: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "verify-backup",
    abstract: "Check a file from 'btrpc cluster backup'.",
    discussion: """
      EXAMPLES:
        btrpc cluster verify-backup cluster.backup
        zstd -d < cluster.zst | btrpc cluster verify-backup -

      The command checks that the file is complete and undamaged, but not its signatures and keys.
      """)

  @OptionGroup var options: GlobalOptions

  @Argument(help: ArgumentHelp("The file to check; - is standard input.", valueName: "file"), completion: .file())
  var file: String

  func run() async throws {
    let progress: ProgressLine? = .forWork()
    defer { progress?.finish() }
    let summary: BackupSummary = try await ClusterClient.verifyBackup(self.file, progress: progress)
    progress?.finish()
    try BackupReport(summary).print(asJSON: self.options.json)
  }
}

/// A backup as printed by the command.
private struct BackupReport: Encodable {
  var domain: String
  var generation: UInt64
  var process: String
  /// When the backup was made, in ISO 8601.
  var time: String
  var index: UInt64
  var term: UInt64
  var sectorSize: Int
  var records: UInt64
  var groups: UInt64
  var certificates: UInt64
  var bytes: UInt64
  var mayBeStale: Bool
  /// The ids of files that lack data, because no process had it any more; nil if the backup is whole.
  var damagedFiles: [String]?
  private let loss: String?

  private enum CodingKeys: String, CodingKey {
    case domain, generation, process, time, index, term, sectorSize, records, groups, certificates, bytes, damagedFiles
    case mayBeStale
  }

  init(_ summary: BackupSummary) {
    self.domain = summary.domain
    self.generation = summary.generation
    self.process = summary.process
    let seconds = Double(summary.nanoseconds / 1_000_000_000)
    self.time = Date(timeIntervalSince1970: seconds).formatted(.iso8601)
    self.index = summary.index
    self.term = summary.term
    self.sectorSize = summary.sectorSize
    self.records = summary.recordCount
    self.groups = summary.groupCount
    self.certificates = summary.certificateCount
    self.bytes = summary.itemByteCount
    self.damagedFiles = DamagedFilesReport.ids(summary)
    self.mayBeStale = summary.mayBeStale
    self.loss = DamagedFilesReport.summary(summary)
  }

  func print(asJSON: Bool) throws {
    if asJSON { return try JSONOutput.print(self) }
    var rows = [
      ["domain:", self.domain],
      ["generation:", "\(self.generation), log entry \(self.index) of term \(self.term)"],
      ["made:", "\(self.time) by \(self.process)"],
      ["holds:", "\(self.records) records, \(Format.size(self.bytes))B"],
    ]
    if self.mayBeStale { rows.append(["warning:", "it \(StaleBackupReport.label), and may lack recent changes"]) }
    if let loss { rows.append(["lacks:", loss]) }
    for line in Format.table(rows.map { $0.map(Terminal.escaped) }) { try CommandOutput.printLine(line) }
  }
}
