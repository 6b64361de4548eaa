// SPDX-License-Identifier: Apache-2.0

internal import Trees
package import BlocktreeClient
internal import FoundationEssentials
internal import JSONSyntax
package import Trust

/// A scheduled backup and its last results: one entry of `backups.json` in a profile.
package struct BackupPlan: Codable, Hashable, Sendable {
  /// A local folder, as an absolute path; or a directory of a domain, as a URI.
  package var target: String
  /// The profile for a target in another domain.
  package var targetProfile: String?
  /// A directory of the only backed-up cluster; nil for the cluster of the profile's first node and all sites below it.
  package var path: String?
  /// The top directories of the clusters that the user has left out on purpose; nil for none.
  package var except: [String]?
  package var every: BackupPeriod = .day
  package var keep = BackupRetention.standard
  /// How often to restore a backup as a trial.
  package var trialEvery: BackupPeriod = .month
  /// The local directory in which trials restore a backup; nil for the default one.
  package var temporary: String?
  /// When the backup was scheduled, in seconds since 1970 UTC, like all times here.
  package var since: Int64
  /// The results for the plan's own cluster, and the damage at the target.
  package var memory = LastResults()
  /// The sites that runs have found below that cluster; nil for none.
  package var sites: [Site]?

  /// A site that a plan covers.
  package struct Site: Codable, Hashable, Sendable {
    package var path: String
    /// When a run first found the site.
    package var since: Int64
    package var memory: LastResults = LastResults()
    /// Whether the site stores the target, so that it cannot be backed up there.
    package var storesTarget: Bool = false

    package var directory: TreePath? { try? TreePath(parsing: self.path) }

    package init(_ directory: TreePath, since: Int64) {
      self.path = directory.description
      self.since = since
    }
  }

  /// The last known state of the target, which may be unavailable when the user asks.
  package struct LastResults: Codable, Hashable, Sendable {
    /// The generation of the backed-up cluster.
    package var generation: UInt64?
    package var lastBackup: Int64?
    package var lastTrial: Int64?
    /// The problem that the last trial found in the backups; nil if there was none.
    package var trialProblem: String?
    /// Why a trial that was due could not run; nil if it has run, or none was due.
    package var trialObstacle: String?
    /// Some of the files of which the last backup lacks data; nil if there are none.
    package var lostFiles: [String]?
    /// Why the last run failed.
    package var problem: String?
    /// The identities of the stores with known damage that is not repaired yet. Disks can take turns at one target.
    package var damagedStores: Set<String>?
    package var hasDamage: Bool { self.damagedStores != nil }

    package init() {}

    /// - Parameter identity: nil if the store has none yet. It can get any later.
    package mutating func setHasDamage(_ hasDamage: Bool, of identity: String?) {
      var stores: Set<String> = self.damagedStores ?? []
      if hasDamage { stores.insert(identity ?? "") } else { stores.subtract([identity ?? "", ""]) }
      self.damagedStores = stores.isEmpty ? nil : stores
    }
  }

  package init(target: String, since: Int64) {
    self.target = target
    self.since = since
  }

  /// A directory of the backed-up cluster; nil for the cluster of the profile's first process. Parses ``path``, which
  /// may also be a URI.
  package var directory: TreePath? {
    self.path.flatMap { RemotePath(argument: $0) }.flatMap { try? TreePath(parsing: $0.pathInDomain) }
  }

  package var exceptions: [TreePath] { (self.except ?? []).compactMap { try? TreePath(parsing: $0) } }

  /// A plan for each site that this plan backs up, with that site's results.
  package var sitePlans: [BackupPlan] {
    let exceptions: [TreePath] = self.exceptions
    return (self.sites ?? []).filter { site in
      !site.storesTarget && !exceptions.contains { $0 == site.directory }
    }.map { self.plan(for: $0) }
  }

  /// This plan's rules, for only one of its sites.
  package func plan(for site: Site) -> BackupPlan {
    var plan: BackupPlan = self
    (plan.path, plan.since, plan.memory) = (site.path, site.since, site.memory)
    (plan.except, plan.sites) = (nil, nil)
    return plan
  }

  /// Changes the results of the plan's own cluster, and those of each site.
  package mutating func changeResults(_ change: (inout LastResults) -> Void) {
    change(&self.memory)
    guard var sites = self.sites else { return }
    for index in sites.indices { change(&sites[index].memory) }
    self.sites = sites
  }

  /// Whether both plans are for the same cluster and target. Compares bytes: names that look equal may differ.
  package func hasSameClusterAndTarget(as other: BackupPlan) -> Bool {
    self.directory == other.directory && self.target.utf8.elementsEqual(other.target.utf8)
  }

  /// Whether the plan's backups are those of this generation. False before the plan's first backup:
  /// other clusters can have the same target.
  package func hasBackups(of generation: UInt64) -> Bool { self.memory.generation == generation }

  /// Whether a task is due that must run once in each period. Several missed periods cause only one run. A last time in
  /// the future, caused by a wrong clock, is ignored.
  package static func isDue(_ period: BackupPeriod, last: Int64?, now: Timestamp) -> Bool {
    guard let last else { return true }
    return period.periodNumber(of: Timestamp(seconds: last, fraction: 0)) != period.periodNumber(of: now)
  }

  /// Whether a task is late: more than two periods and an hour have passed since it last ran. So a daily task is not
  /// late if the machine was off for a night.
  package static func isLate(_ period: BackupPeriod, last: Int64, now: Timestamp) -> Bool {
    now.seconds > self.overdueTime(period, last: last)
  }

  /// The time after which a task is late. The last time comes from a file and may be any number, so clamp the sum.
  package static func overdueTime(_ period: BackupPeriod, last: Int64) -> Int64 {
    let (time, isBeyond) = last.addingReportingOverflow(2 * period.seconds + 3_600)
    return isBeyond ? .max : time
  }
}

/// The scheduled backups of a profile.
package enum BackupPlans {
  private static let fileName = Profile.backupPlansFile
  package static let countMax = 64
  /// The size up to which a profile's files can be read.
  private static let byteCountMax: Int = 1 << 20

  private struct File: Codable {
    var plans: [BackupPlan]
  }

  package static func read(_ directory: String) throws -> [BackupPlan] {
    try self.decoded(try Profile.readApplicationFile(self.fileName, in: directory), directory)
  }

  private static func decoded(_ text: String?, _ directory: String) throws -> [BackupPlan] {
    guard let text else { return [] }
    do {
      try JSONFault.check(text.utf8)
      var plans = try JSONDecoder().decode(File.self, from: Data(text.utf8)).plans
      for index in plans.indices { plans[index].target = self.upgradedTarget(plans[index].target) }
      return plans
    } catch {
      throw CommandFailure(
        "\(directory)/\(self.fileName) is damaged: \(JSONFault.explain(error, in: text.utf8)); "
          + "correct it, or remove it and schedule the backups again")
    }
  }

  /// Converts a stored target to the present form. Its percent signs may be unencoded, so each one that is not
  /// followed by `25` stands for itself.
  private static func upgradedTarget(_ text: String) -> String {
    guard text.utf8.starts(with: "bt://".utf8), !text.utf8.starts(with: "bt:///".utf8) else { return text }
    var rest = Array(text.utf8)[...]
    var bytes: [UInt8] = []
    while let byte = rest.popFirst() {
      bytes.append(byte)
      if byte == UInt8(ascii: "%"), !rest.starts(with: "25".utf8) { bytes += "25".utf8 }
    }
    return String(decoding: bytes, as: UTF8.self)
  }

  package static func change(_ directory: String, _ body: (inout [BackupPlan]) throws -> Void) throws {
    try Profile.changeApplicationFile(self.fileName, in: directory) { text in
      var plans = try self.decoded(text, directory)
      try body(&plans)
      let changed: String = try JSONOutput.text(File(plans: plans)) + "\n"
      guard changed.utf8.count <= self.byteCountMax else {
        throw CommandFailure("\(directory)/\(self.fileName) would be too large; use several profiles for the schedules")
      }
      return changed
    }
  }
}
