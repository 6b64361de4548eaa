// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient

/// Groups the backups of one domain into runs. A run begins with a backup of the topmost cluster, and the backups of
/// the sites follow it.
struct BackupRuns: Sendable {
  /// In the order of their times.
  let backups: [ReadableBackup]
  /// The number of each backup's run; 0 before the first run.
  private let runs: [Int]
  /// The positions in `backups`, by generation.
  private let positions: [UInt64: [Int]]
  private let top: UInt64?

  /// Each cluster dates its own backups, so a site's backup can seem up to this much older than its run.
  private static let clockErrorSecondsMax: Int64 = 300

  init(_ all: [ReadableBackup], of domain: String) {
    let backups: [ReadableBackup] = all.filter { $0.domain == domain }.sorted { $0.time < $1.time }
    let top: UInt64? = backups.min { (Self.home($0).count, $0.generation) < (Self.home($1).count, $1.generation) }?
      .generation
    let starts: [Int64] = backups.filter { $0.generation == top }.map(\.time.seconds)
    var runs: [Int] = []
    var run: Int = 0
    for backup in backups {
      if backup.generation == top { run += 1 }
      let time: Int64 = backup.time.seconds
      let seemsEarly: Bool =
        run > 0 && run < starts.count && time - starts[run - 1] > Self.clockErrorSecondsMax
        && starts[run] - time <= Self.clockErrorSecondsMax
      runs.append(seemsEarly ? run + 1 : run)
    }
    (self.backups, self.runs, self.top) = (backups, runs, top)
    self.positions = Dictionary(grouping: backups.indices) { backups[$0].generation }
  }

  /// The backups that go with the one at a position, as positions by generation: the first of each cluster in the same
  /// run, and otherwise the last one before.
  ///
  /// - Parameter needsTop: whether to take the topmost cluster's first backup if all of them are from later runs.
  func companions(of named: Int, needsTop: Bool) -> [UInt64: Int] {
    let own: ReadableBackup = self.backups[named]
    let run: Int = self.runs[named]
    let next: Int = self.next(after: named) ?? self.backups.count
    // A site can also be backed up by itself, between two runs.
    let isPartOfRun: Bool = self.positions[own.generation]?.first { self.runs[$0] == run } == named
    var chosen: [UInt64: Int] = [own.generation: named]
    for (generation, all) in self.positions where generation != own.generation {
      let before: Int? = all.last { $0 < named && self.runs[$0] <= run }
      let inRun: [Int] = all.filter { self.runs[$0] == run && $0 < next }
      var found: Int?
      if isPartOfRun {
        found = inRun.first
      } else if let before, self.isAbove(self.backups[before], own) {
        found = before
      } else {
        found = inRun.first { $0 > named }
      }
      if found == nil { found = before }
      if found == nil, generation == self.top { found = all.first { needsTop || $0 < next } }
      chosen[generation] = found
    }
    return chosen
  }

  /// The position of the same cluster's next backup.
  func next(after position: Int) -> Int? { self.positions[self.backups[position].generation]?.first { $0 > position } }

  private func isAbove(_ upper: ReadableBackup, _ lower: ReadableBackup) -> Bool {
    Self.home(lower).starts(with: Self.home(upper))
  }

  /// The names in the path of the cluster's directory.
  private static func home(_ backup: ReadableBackup) -> [Substring] {
    Array(backup.process.split(separator: "/").dropLast())
  }
}
