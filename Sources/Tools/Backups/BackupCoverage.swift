// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient

/// How much of its cluster's history a backup contains. The time of a stale backup does not tell that.
package struct BackupCoverage: Hashable, Sendable {
  private let term: UInt64
  private let index: UInt64
  package let mayBeStale: Bool

  /// - Parameters:
  ///   - term: the term of the backup's last log entry.
  ///   - index: the index of that entry.
  package init(term: UInt64, index: UInt64, mayBeStale: Bool) {
    (self.term, self.index, self.mayBeStale) = (term, index, mayBeStale)
  }

  package init(_ summary: BackupSummary) {
    self.init(term: summary.term, index: summary.index, mayBeStale: summary.mayBeStale)
  }

  /// Whether this backup ends with a later log entry than another one of the same cluster.
  package func isAhead(of other: BackupCoverage) -> Bool { (self.term, self.index) > (other.term, other.index) }

  /// Whether this backup is of the same history as an earlier one. A restore or a recovery changes the term by far more
  /// than elections do.
  package func continues(_ earlier: BackupCoverage) -> Bool {
    max(self.term, earlier.term) - min(self.term, earlier.term) < 1 << 20
  }

  /// Leaves out each possibly stale backup that is not ahead of the backups before it. The last of the rest is the one
  /// to restore.
  ///
  /// - Parameter backups: those of one cluster, in the order in which they were made.
  package static func withoutOutdated<Backup>(_ backups: [Backup], coverage: (Backup) -> BackupCoverage) -> [Backup] {
    var rest: [Backup] = []
    for backup in backups {
      let own = coverage(backup)
      if own.mayBeStale, let last = rest.last, !own.isAhead(of: coverage(last)) { continue }
      rest.append(backup)
    }
    return rest
  }
}
