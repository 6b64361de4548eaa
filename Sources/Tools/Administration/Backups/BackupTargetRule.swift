// SPDX-License-Identifier: Apache-2.0

package import Backups
package import BlocktreeClient
internal import BlocktreeSchema
internal import Trees
internal import Trust

/// Keeps backups out of the directories of the clusters that they protect.
///
/// A site needs the clusters above it to find and decrypt its files. So backups at a site cannot be read after one of
/// those clusters is lost, although the site still has them.
package struct BackupTargetRule: Sendable {
  private let clusters: [ClusterClient]
  private let domain: String

  /// - Parameter clusters: the protected clusters. Those below another one in the list make no difference.
  package init(protecting clusters: [ClusterClient], of domain: String) {
    self.clusters = clusters
    self.domain = domain
  }

  /// Refuses a new target in or below a protected cluster. Writes nothing to the target.
  ///
  /// - Parameter isScheduled: whether the profile already has a schedule for these clusters and this target.
  /// - Returns: a warning if the target breaks the rule, but is already in use.
  package func check(_ target: any BackupLocation, isScheduled: Bool) async throws -> String? {
    guard let place = target as? DomainBackupLocation, place.domain == self.domain else { return nil }
    let paths: [TreePath] = try await place.paths()
    // Only the outermost clusters decide: a site may be newer than the backups, or out of reach.
    let homes: [TreePath] = self.clusters.map { $0.home }
    for cluster in self.clusters where !homes.contains(where: { $0.isAncestor(of: cluster.home) }) {
      let status: Blocktree_V1_ClusterServiceGetStatusResponse = try await cluster.status()
      let home: TreePath = (try? TreePath(parsing: status.process))?.parent ?? cluster.home
      let problem: String? = Self.contains(home, paths) ? Self.problem("bt://\(place.storePath)", within: home) : nil
      if let problem {
        guard try await self.isInUse(place, by: status.generation, isScheduled: isScheduled) else {
          throw CommandFailure("\(problem); choose a local folder or another domain; see \(Self.manual)")
        }
      }
      try await BackupStore.requireOtherCluster(place, isOutside: self.domain, generation: status.generation)
      if let problem { return "\(problem); see \(Self.manual)" }
    }
    return nil
  }

  /// Backups of other clusters do not count: the target is still new for this one.
  private func isInUse(_ place: DomainBackupLocation, by generation: UInt64, isScheduled: Bool) async throws -> Bool {
    guard let store = try await BackupStore.openIfPresent(place) else { return false }
    if isScheduled { return true }
    for entry in try await store.listBackups() {
      guard let summary = try? entry.backup.get().summary else { continue }
      if summary.domain == self.domain, summary.generation == generation { return true }
    }
    return false
  }

  private static let manual: String = "docs/backups.md#choose-a-target"

  private static func contains(_ home: TreePath, _ paths: [TreePath]) -> Bool {
    paths.contains { home.isSameOrAncestor(of: $0) }
  }

  private static func problem(_ target: String, within home: TreePath) -> String {
    "\(target) cannot be read without the cluster of \(home), so backups of that cluster would be lost with it"
  }

  // MARK: Schedules

  /// The problems of the schedules that break the rule. If a node does not answer, the paths in the schedule decide.
  static func findings(in plans: [BackupPlan], _ client: Client) async -> [Finding] {
    await withTaskGroup(of: Optional<Finding>.self, returning: [Finding].self) { group in
      for plan in plans { group.addTask { await Self.finding(in: plan, client) } }
      var findings: [Finding] = []
      for await finding in group {
        if let finding { findings.append(finding) }
      }
      return findings.sorted { $0.problem < $1.problem }
    }
  }

  private static func finding(in plan: BackupPlan, _ client: Client) async -> Finding? {
    guard let path = Self.pathInOwnDomain(of: plan, client.profile) else { return nil }
    var home: TreePath = client.cluster.home
    if let directory = plan.directory { home = (try? await client.cluster(serving: "\(directory)"))?.home ?? directory }
    if !home.isSameOrAncestor(of: path) {
      let paths: [TreePath] = (try? await DomainBackupLocation("\(path)", of: client).paths()) ?? []
      guard Self.contains(home, paths) else { return nil }
    }
    let scope: String = plan.directory.map { " --path \(ShellWord.quoted($0.description))" } ?? ""
    var finding: Finding = Finding(
      .warning, [plan.target], Self.problem(plan.target, within: home),
      "schedule backups to a local folder or another domain, and remove this schedule",
      "btrpc backup schedule\(scope) FOLDER && btrpc backup schedule\(scope) \(ShellWord.quoted(plan.target)) --remove")
    finding.manual = Self.manual
    return finding
  }

  /// Nil if the target is a local folder, or in another domain.
  private static func pathInOwnDomain(of plan: BackupPlan, _ profile: Profile) -> TreePath? {
    guard plan.target.utf8.starts(with: "bt:///".utf8) else {
      guard let place = try? DomainPath(parsing: plan.target), "\(place.domain)" == profile.domain else { return nil }
      return place.path
    }
    if let other = plan.targetProfile, (try? BackupReaderKeys(profile: other))?.domain != profile.domain { return nil }
    return try? TreePath(parsing: Array(plan.target.utf8.dropFirst("bt://".utf8.count)))
  }
}
