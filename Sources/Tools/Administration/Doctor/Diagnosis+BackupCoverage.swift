// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import BlocktreeSchema
internal import Trust

/// Findings about the clusters that a profile's schedules leave out.
extension Diagnosis {
  /// The clusters that no plan covers or excludes. Callers who do not own the domain are asked only for the clusters
  /// below their scheduled ones.
  static func unscheduledClusters(_ plans: [BackupPlan], _ facts: DomainFacts) -> [Finding] {
    let clusters: [DomainFacts.Cluster] = facts.clusters
    let tops: [TreePath] = plans.map { self.topDirectory(of: $0, among: clusters, facts) }
    return clusters.compactMap { cluster -> Finding? in
      guard let directory = try? TreePath(parsing: cluster.directory) else { return nil }
      if facts.isRestricted, !tops.contains(where: { $0.isAncestor(of: directory) }) { return nil }
      for (plan, top) in zip(plans, tops) {
        if top == directory || plan.exceptions.contains(directory) { return nil }
        let storesTarget: Bool = (plan.sites ?? []).contains { $0.storesTarget && $0.directory == directory }
        if plan.path == nil, top.isAncestor(of: directory), !storesTarget { return nil }
      }
      let path: String = ShellWord.quoted(cluster.directory)
      return Finding(
        .warning, [cluster.directory], "the backups of this profile do not include \(cluster.directory)",
        "add --except \(path) to a schedule if that is intended, or else schedule some",
        "btrpc backup schedule --path \(path) FOLDER")
    }
  }

  /// The directory of the plan's own cluster. Before the first run, only the plan's path tells which one that is.
  private static func topDirectory(
    of plan: BackupPlan, among clusters: [DomainFacts.Cluster], _ facts: DomainFacts
  ) -> TreePath {
    let known: DomainFacts.Cluster? = clusters.first { plan.hasBackups(of: $0.view.generation) }
    if let known, let directory = try? TreePath(parsing: known.directory) { return directory }
    let start: TreePath = plan.directory ?? facts.profileHome
    let directories: [TreePath] = clusters.compactMap { try? TreePath(parsing: $0.directory) }
    return directories.filter { $0.isSameOrAncestor(of: start) }.max { $0.depth < $1.depth } ?? start
  }
}
