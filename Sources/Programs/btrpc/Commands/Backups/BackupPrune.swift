// SPDX-License-Identifier: Apache-2.0

internal import Administration
internal import Backups
internal import Trees
internal import ArgumentParser
internal import BlocktreeClient

/// `btrpc backup prune`
struct BackupPrune: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "prune",
    abstract: "Remove old backups, and the data that only they use.",
    discussion: """
      EXAMPLES:
        btrpc backup prune /mnt/disk/backups --keep-daily 7 --keep-weekly 4
        btrpc backup prune /mnt/disk/backups --keep-last 3 --dry-run

      --keep-daily 7 keeps the last backup of each of the last seven days that have one. \
      See docs/backups-reference.md#retention.
      """)

  @OptionGroup var options: GlobalOptions
  @OptionGroup var target: BackupTargetOptions
  @OptionGroup var retention: RetentionOptions

  @Flag(name: .long, help: "Only print which backups would be removed.")
  var dryRun = false

  func validate() throws {
    guard self.retention.retention?.isEmpty == false else {
      throw ValidationError("Say which to keep, such as --keep-daily 7 --keep-weekly 4.")
    }
  }

  func run() async throws {
    let (retention, dryRun) = (self.retention.retention ?? .standard, self.dryRun)
    let (removed, removal) = try await self.target.withStore(self.options) { store in
      let suspects: [String] = try await self.target.remembered(self.options).suspects(in: store)
      if dryRun { return try await store.prune(retention, suspects: suspects, dryRun: true) }
      return try await store.withLock { try await store.prune(retention, suspects: suspects) }
    }
    try BackupRemovalReport(removed, removal, isDone: !dryRun).print(asJSON: self.options.json)
  }
}

/// `btrpc backup remove`
struct BackupRemove: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "remove",
    abstract: "Remove backups by name, and the data that only they use.",
    discussion: """
      EXAMPLES:
        btrpc backup remove /mnt/disk/backups 2026-12-22T02-00-05Z

      The other backups stay complete.
      """)

  @OptionGroup var options: GlobalOptions
  @OptionGroup var target: BackupTargetOptions

  @Argument(help: "Their names, as 'btrpc backup list' shows them.")
  var ids: [String]

  func run() async throws {
    let ids = self.ids
    let removal = try await self.target.withStore(self.options) { store in
      try await store.withLock {
        let known = Set(try await store.listBackups().map(\.id))
        if let unknown = ids.first(where: { !known.contains($0) }) {
          throw CommandFailure("\(store.location.storePath) has no backup \(unknown); see 'btrpc backup list'")
        }
        return try await store.remove(ids)
      }
    }
    try BackupRemovalReport(ids, removal, isDone: true).print(asJSON: self.options.json)
  }
}

private struct BackupRemovalReport: Encodable {
  var removed: [String]
  var removedPieces: Int
  /// Damaged backups that prevent the removal of unused pieces, because their contents are unknown.
  var obstacles: [String]
  private var wasPerformed: Bool

  private enum CodingKeys: CodingKey { case removed, removedPieces, obstacles }

  init(_ removed: [String], _ removal: BackupStore.RemovalResult, isDone: Bool) {
    (self.removed, self.removedPieces) = (removed, removal.pieceCount)
    (self.obstacles, self.wasPerformed) = (removal.obstacles, isDone)
  }

  func print(asJSON: Bool) throws {
    if asJSON { return try JSONOutput.print(self) }
    for id in self.removed {
      try CommandOutput.printLine(Terminal.escaped("\(self.wasPerformed ? "removed" : "would remove") \(id)"))
    }
    if self.removed.isEmpty { try CommandOutput.printLine("nothing to remove") }
    if !self.obstacles.isEmpty {
      CommandOutput.printError(Terminal.escaped("btrpc: \(BackupText.damagedBackupWarning(self.obstacles))"))
    }
  }
}
