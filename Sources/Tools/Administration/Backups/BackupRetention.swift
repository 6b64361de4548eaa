// SPDX-License-Identifier: Apache-2.0

package import Backups
package import BlocktreeClient

/// A calendar period in UTC.
package enum BackupPeriod: String, CaseIterable, Codable, CodingKeyRepresentable, Sendable {
  case hour
  case day
  /// Begins on Monday.
  case week
  case month
  case year

  /// The number of the period that contains a time. Equal numbers mean the same period.
  package func periodNumber(of time: Timestamp) -> Int64 {
    func flooredQuotient(_ value: Int64, _ divisor: Int64) -> Int64 {
      let (quotient, remainder) = value.quotientAndRemainder(dividingBy: divisor)
      return remainder < 0 ? quotient - 1 : quotient
    }
    // Add three days, because 1970 began on a Thursday, and weeks begin on Monday.
    return switch self {
    case .hour: flooredQuotient(time.seconds, 3_600)
    case .day: flooredQuotient(time.seconds, 86_400)
    case .week: flooredQuotient(flooredQuotient(time.seconds, 86_400) + 3, 7)
    case .month: Int64("\(time)".prefix(7).filter { $0 != "-" }) ?? 0
    case .year: Int64("\(time)".prefix(4)) ?? 0
    }
  }

  /// The maximum length of the period, in seconds.
  package var seconds: Int64 {
    switch self {
    case .hour: 3_600
    case .day: 86_400
    case .week: 7 * 86_400
    case .month: 31 * 86_400
    case .year: 366 * 86_400
    }
  }
}

/// Decides which backups to keep, like restic and borg: the last one of each of the most recent hours, days, weeks,
/// months and years that have a backup.
package struct BackupRetention: Codable, Hashable, Sendable {
  /// Number of most recent backups to keep, regardless of their times.
  package var last = 0
  package var periods: [BackupPeriod: Int] = [:]

  package static let standard = BackupRetention(periods: [.day: 7, .week: 4, .month: 12])

  package init(last: Int = 0, periods: [BackupPeriod: Int] = [:]) {
    self.last = last
    self.periods = periods
  }

  package var isEmpty: Bool { self.last == 0 && self.periods.values.allSatisfy { $0 == 0 } }

  /// The rule that keeps each backup that either rule keeps.
  package func union(_ other: BackupRetention) -> BackupRetention {
    BackupRetention(last: max(self.last, other.last), periods: self.periods.merging(other.periods) { max($0, $1) })
  }

  /// The indices of the backups to keep, given their times. Always includes the latest one.
  package func indicesToKeep(_ times: [Timestamp]) -> Set<Int> {
    // Of two backups with the same time, the one with the higher index is later.
    let order = times.indices.sorted { (times[$0], $0) > (times[$1], $1) }
    var kept = Set(order.prefix(max(self.last, 1)))
    for period in BackupPeriod.allCases {
      var left = self.periods[period] ?? 0
      var number: Int64?
      for index in order where left > 0 {
        let next = period.periodNumber(of: times[index])
        if next == number { continue }
        number = next
        kept.insert(index)
        left -= 1
      }
    }
    return kept
  }
}

/// The domain and generation of the cluster that a backup belongs to.
package struct BackedUpCluster: Hashable, Sendable {
  package var domain: String
  package var generation: UInt64

  package init(domain: String, generation: UInt64) {
    self.domain = domain
    self.generation = generation
  }
}

/// The data about a backup that decides whether to keep it.
package struct RetentionCandidate: Sendable {
  package var id: String
  package var cluster: BackedUpCluster
  package var time: Timestamp
  /// The backup's own time if that lies in the future. ``time`` is then the earliest possible one.
  fileprivate var futureTime: Timestamp?
  package var coverage: BackupCoverage = BackupCoverage(term: 0, index: 0, mayBeStale: false)
  /// Whether the backup lacks data that no process had any more.
  package var lacksData: Bool = false
  /// Whether the cluster has lost whole files in a restore. All its later backups say so.
  package var lacksFiles: Bool = false
  /// Whether the backup needs a piece that is damaged at the target.
  package var isDamaged: Bool = false

  package init(id: String, cluster: BackedUpCluster, time: Timestamp) {
    self.id = id
    self.cluster = cluster
    self.time = time
  }

  /// - Parameter nanoseconds: when the backup was made. A time in the future comes from a wrong clock, and counts as
  ///   the oldest, as in the order of the list.
  package init(id: String, cluster: BackedUpCluster, madeAt nanoseconds: Int64, now: Timestamp) {
    self.init(
      id: id, cluster: cluster, time: Timestamp(nanoseconds: BackupStore.sortKey(of: nanoseconds, now: now)))
    let made: Timestamp = Timestamp(nanoseconds: nanoseconds)
    if self.time < made { self.futureTime = made }
  }
}

extension BackupRetention {
  /// The ids of the backups to remove. Each cluster's backups are counted separately.
  ///
  /// - Parameters:
  ///   - cluster: considers only this cluster's backups; nil for all. Other clusters may have other rules.
  ///   - newBackupID: the new backup, which is always kept: if a clock was wrong, older backups may appear to be later.
  package func backupsToRemove(
    from backups: [RetentionCandidate], of cluster: BackedUpCluster? = nil, sparing newBackupID: String? = nil
  ) -> [String] {
    let groups: [BackedUpCluster: [RetentionCandidate]] = Dictionary(grouping: backups) { $0.cluster }
    let expired: [String] = groups.flatMap { owner, backups -> [String] in
      if let cluster, owner != cluster { return [] }
      let sorted: [RetentionCandidate] = backups.sorted { $0.time < $1.time }
      let kept: Set<String> = self.idsToKeep(sorted).union(self.idsToKeep(sorted.filter { !$0.isDamaged }))
      return backups.map(\.id).filter { !kept.contains($0) && $0 != newBackupID }
    }
    var removed: Set<String> = Set(expired)
    // A site's backup needs names and keys from a root backup of its time. Keys may have changed before or after it.
    for (root, own) in groups where root.generation == 1 {
      let usable: [RetentionCandidate] = own.filter { !$0.isDamaged && !$0.coverage.mayBeStale }
      let sorted: [RetentionCandidate] = usable.sorted { $0.time < $1.time }
      for site in backups where site.cluster.domain == root.domain && site.cluster != root {
        if removed.contains(site.id) { continue }
        if let before = sorted.last(where: { $0.time <= site.time }) { removed.remove(before.id) }
        if let after = sorted.first(where: { $0.time >= site.time }) { removed.remove(after.id) }
      }
    }
    return removed.sorted()
  }

  /// Applies the rule to one cluster's backups, oldest first, so that no backup displaces a better one.
  private func idsToKeep(_ backups: [RetentionCandidate]) -> Set<String> {
    let current = backups.filter { !$0.coverage.mayBeStale }
    var kept: Set<String> = []
    for series in [backups, current, BackupCoverage.withoutOutdated(backups, coverage: \.coverage)] {
      kept.formUnion(self.indicesToKeep(series.map(\.time)).map { series[$0].id })
    }
    // This machine's clock may be the wrong one, so backups from the future form a series of their own.
    let future: [RetentionCandidate] = backups.filter { $0.futureTime != nil }
    for series in [future, future.filter { !$0.coverage.mayBeStale }] {
      kept.formUnion(self.indicesToKeep(series.compactMap(\.futureTime)).map { series[$0].id })
    }
    // A stored backup can be stale without having the mark.
    if let furthest = backups.reversed().max(by: { $1.coverage.isAhead(of: $0.coverage) }) { kept.insert(furthest.id) }
    // The last backup before a restore may be the only copy of the work that the restore has undone.
    for (former, next) in zip(backups, backups.dropFirst()) where !next.coverage.continues(former.coverage) {
      kept.insert(former.id)
    }
    if let whole = current.last(where: { !$0.lacksData }) { kept.insert(whole.id) }
    if let whole = current.last(where: { !$0.lacksData && !$0.lacksFiles }) { kept.insert(whole.id) }
    return kept
  }
}
