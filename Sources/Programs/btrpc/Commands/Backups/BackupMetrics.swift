// SPDX-License-Identifier: Apache-2.0

internal import Administration
internal import Trees
internal import FoundationEssentials
private import Glibc
internal import Telemetry

/// The state of scheduled backups, for Prometheus. No process runs all the time that could answer requests, so the
/// metrics are written to a file for the node exporter.
struct BackupMetrics {
  let families: [MetricFamily]

  init(_ plans: [BackupPlan]) {
    func family(_ name: String, _ help: String, _ value: (BackupPlan) -> Int64) -> MetricFamily {
      let samples = Self.distinct(plans + plans.flatMap(\.sitePlans)).map { plan in
        MetricFamily.Sample(
          [.init("path", plan.path ?? "/"), .init("target", plan.target)], .integer(UInt64(clamping: value(plan))))
      }
      return MetricFamily("blocktree_backup_\(name)", .gauge, help: help, samples)
    }
    self.families = [
      family("last_time_seconds", "When the last backup was made, in seconds since 1970; 0 before the first.") {
        $0.memory.lastBackup ?? 0
      },
      family("late_time_seconds", "After when the next backup is late, in seconds since 1970.") {
        BackupPlan.overdueTime($0.every, last: $0.memory.lastBackup ?? $0.since)
      },
      family("trial_late_time_seconds", "After when the next trial is late, in seconds since 1970.") {
        BackupPlan.overdueTime($0.trialEvery, last: $0.memory.lastTrial ?? $0.since)
      },
      family("damaged", "1 when the last trial has failed, or damage is known; 'btrpc doctor' says why.") {
        $0.memory.trialProblem == nil && !$0.memory.hasDamage ? 0 : 1
      },
    ]
  }

  /// Removes plans with equal labels, because Prometheus rejects duplicate series.
  private static func distinct(_ plans: [BackupPlan]) -> [BackupPlan] {
    // Prometheus compares bytes, too.
    var seen: Set<[[UInt8]]> = []
    return plans.filter { seen.insert([$0.path ?? "/", $0.target].map { Array($0.utf8) }).inserted }
  }

  /// Replaces the file atomically. All users may read it, because the exporter runs as another user.
  func write(to path: String) throws {
    do {
      try Data(PrometheusText(self.families).bytes).write(to: URL(filePath: path), options: .atomic)
    } catch {
      throw CommandFailure("the metrics cannot be written to \(path)")
    }
    guard chmod(path, 0o644) == 0 else { throw CommandFailure("\(path) cannot be made readable for other users") }
  }
}
