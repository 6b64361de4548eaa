// SPDX-License-Identifier: Apache-2.0

internal import Backups
internal import Trees
internal import BlocktreeClient

/// The backups that a command has passed over, although they may be newer than those that it has used.
struct SkippedBackups: Sendable {
  private(set) var warnings: [String] = []
  /// Whether one of them is unreadable, so that the command may have missed the requested data.
  private(set) var hasUnreadable: Bool = false

  /// - Parameters:
  ///   - used: the backups that the command has chosen by itself; nil if it needs all backups.
  ///   - limit: later backups were not wanted.
  init(in catalog: BackupCatalog, used: [ReadableBackup]?, notAfter limit: Timestamp? = nil) {
    for (id, error) in catalog.unreadable {
      // Only the name tells the time. A backup that was renamed can be of any time.
      if id.count >= 20, let second = PastTime(argument: String(id.prefix(20)))?.end(now: .now).seconds {
        if second > limit?.seconds ?? .max { continue }
        if used?.allSatisfy({ ($0.time.seconds, $0.id) > (second, id) }) == true { continue }
      } else if used?.isEmpty == true {
        continue
      }
      let kind: String = used == nil ? "backup" : "newer backup"
      self.warnings.append("skipped the \(kind) \(id), which \(Self.problem(error))")
      self.hasUnreadable = true
    }
    for backup in catalog.readable where backup.time <= limit ?? backup.time {
      guard let own = used?.first(where: { ($0.domain, $0.generation) == (backup.domain, backup.generation) }),
        own.time < backup.time
      else { continue }
      let reason: String = backup.summary.mayBeStale ? StaleBackupReport.label : "is dated in the future"
      self.warnings.append("skipped the newer backup \(backup.id), which \(reason)")
    }
  }

  /// The end of a sentence about an unreadable backup.
  static func problem(_ error: BlocktreeError) -> String {
    error.metadata["fault"] == BackupFault.newerFormat.rawValue ? "is damaged, or needs a newer btrpc" : "is damaged"
  }

  func printWarnings() {
    CommandOutput.flushQuietly()
    for warning in self.warnings { CommandOutput.printError(Terminal.escaped("btrpc: warning: \(warning)")) }
  }
}
