// SPDX-License-Identifier: Apache-2.0

internal import Backups
internal import Trees
internal import BlocktreeClient

/// Tells the user that a backup may lack acknowledged changes.
enum StaleBackupReport {
  /// For tables.
  static let label: String = "may be stale"

  /// A sentence about the backup with this name; nil if the backup is current.
  static func warning(_ name: String, _ backup: BackupSummary) -> String? {
    guard backup.mayBeStale else { return nil }
    return "\(name) \(self.label): \(backup.process) could not catch up with a leader, so it may lack recent changes"
  }

  /// Prints the warning, if any, on standard error.
  static func printWarning(_ name: String, _ backup: BackupSummary) {
    guard let warning = self.warning(name, backup) else { return }
    CommandOutput.flushQuietly()
    CommandOutput.printError(Terminal.escaped("btrpc: warning: \(warning)"))
  }

  /// Prints the warnings for the backups from which files were read.
  static func printWarnings(_ tree: BackupTree) {
    for backup in tree.usedBackups { self.printWarning(backup.id, backup.summary) }
  }
}
