// SPDX-License-Identifier: Apache-2.0

internal import Trees
internal import BlocktreeClient
internal import BlocktreeSchema
internal import FoundationEssentials

/// Findings about the profile's scheduled backups, based on their last known state.
extension Diagnosis {
  static func backups(_ facts: DomainFacts) -> [Finding] {
    guard let plans = facts.backups else { return [] }
    if plans.isEmpty { return self.noScheduledBackups(facts) }
    let problems: [Finding] = plans.flatMap { plan in
      [
        self.damage(plan), self.loss(plan), self.lateOrFailedBackup(plan, facts.now),
        self.missingTrial(plan, facts.now),
      ]
      .compactMap {
        $0
      }
    }
    return problems + self.unscheduledClusters(plans, facts) + self.backupsBesideStores(plans, facts)
  }

  /// The clusters whose backups all share a filesystem with one of their stores.
  private static func backupsBesideStores(_ plans: [BackupPlan], _ facts: DomainFacts) -> [Finding] {
    facts.processes.compactMap { process -> Finding? in
      guard let status = process.status else { return nil }
      let own: [BackupPlan] = plans.filter { $0.hasBackups(of: status.generation) }
      guard !own.isEmpty,
        own.allSatisfy({ facts.backupFilesystemIDs[$0.target]?.elementsEqual(status.disk.filesystemID) == true })
      else { return nil }
      return Finding(
        .info, own.map(\.target),
        "all backups of \(process.directory) are on the same disk as the store of \(process.name)",
        "schedule some to another disk, unless they are copied elsewhere",
        "btrpc backup schedule\(self.pathOption(process.directory)) FOLDER")
    }
  }

  private static func loss(_ plan: BackupPlan) -> Finding? {
    plan.memory.lostFiles.map { ids in
      Finding(
        .warning, [plan.target], "the last backup at \(plan.target) is incomplete: it lacks data of \(self.list(ids))",
        "find the damaged files, and replace them from an earlier backup",
        "btrpc check \(ShellWord.quoted(plan.path ?? "/"))")
    }
  }

  /// The clusters that no plan covers, if the profile backs up the root cluster. `smallClusters` reports those with one
  /// process. The cluster of a plan is unknown until its first run.
  private static func unscheduledClusters(_ plans: [BackupPlan], _ facts: DomainFacts) -> [Finding] {
    let generations: [UInt64] = plans.compactMap(\.memory.generation)
    guard generations.count == plans.count, generations.contains(1) else { return [] }
    return facts.clusters.compactMap { cluster -> Finding? in
      guard cluster.hasLeader, cluster.voters.count > 1, !generations.contains(cluster.view.generation) else {
        return nil
      }
      return Finding(
        .info, [cluster.directory], "the backups of this profile do not include \(cluster.directory)",
        "schedule some, unless they are made in another way",
        "btrpc backup schedule\(self.pathOption(cluster.directory)) FOLDER")
    }
  }

  /// Suggests backups, except to users who may not make them. If a cluster has only one process, `smallClusters`
  /// suggests backups instead.
  private static func noScheduledBackups(_ facts: DomainFacts) -> [Finding] {
    let clusters = facts.clusters
    guard facts.tasks != nil, clusters.contains(where: \.hasLeader), clusters.allSatisfy({ $0.voters.count > 1 }) else {
      return []
    }
    return [
      Finding(
        .info, [], "no backups are scheduled with this profile", "schedule some, unless they are made in another way",
        "btrpc backup schedule FOLDER")
    ]
  }

  /// Compares generations, because the path of a plan can be any directory that the cluster serves, or missing.
  static func hasBackups(of cluster: DomainFacts.Cluster, _ facts: DomainFacts) -> Bool {
    (facts.backups ?? []).contains { plan in
      plan.memory.generation == cluster.view.generation && plan.memory.lastBackup != nil
    }
  }

  private static func damage(_ plan: BackupPlan) -> Finding? {
    guard plan.memory.trialProblem != nil || plan.memory.hasDamage else { return nil }
    let problem: String =
      plan.memory.trialProblem.map { "the last trial of the backups at \(plan.target) failed: \($0)" }
      ?? "backups at \(plan.target) are damaged"
    let target = ShellWord.quoted(plan.target)
    return Finding(
      .critical, [plan.target], problem,
      "make another backup, which repairs what it can, and check what is left",
      "btrpc backup create\(self.pathOption(plan.path ?? "/")) \(target); btrpc backup verify \(target)")
  }

  private static func lateOrFailedBackup(_ plan: BackupPlan, _ now: Timestamp) -> Finding? {
    let why = plan.memory.problem.map { ": \($0)" } ?? ""
    let last = plan.memory.lastBackup
    guard BackupPlan.isLate(plan.every, last: last ?? plan.since, now: now) else {
      guard plan.memory.problem != nil else { return nil }
      return Finding(
        .info, [plan.target], "the last attempt to make a backup at \(plan.target) failed\(why)",
        "it will be retried; to retry it now", "btrpc backup run")
    }
    let problem =
      last.map {
        "the last backup at \(plan.target) is of \(Format.time(Timestamp(seconds: $0, fraction: 0)))"
      } ?? "no backup was made at \(plan.target) yet"
    return Finding(
      .warning, [plan.target], problem + why,
      plan.memory.problem == nil
        ? "check that the timer runs (systemctl --user status btrpc-backup.timer), and make a backup"
        : "fix that, and make a backup",
      "btrpc backup run")
  }

  private static func missingTrial(_ plan: BackupPlan, _ now: Timestamp) -> Finding? {
    if let obstacle = plan.memory.trialObstacle {
      return Finding(
        .warning, [plan.target], "the test restore of the backups at \(plan.target) could not run: \(obstacle)",
        "fix that, and try again", "btrpc backup run")
    }
    guard plan.memory.lastBackup != nil,
      BackupPlan.isLate(plan.trialEvery, last: plan.memory.lastTrial ?? plan.since, now: now)
    else { return nil }
    let last = plan.memory.lastTrial.map { " since \(Format.time(Timestamp(seconds: $0, fraction: 0)))" } ?? " yet"
    return Finding(
      .warning, [plan.target], "no backup at \(plan.target) was restored as a trial\(last)", "restore one",
      "btrpc backup verify \(ShellWord.quoted(plan.target))")
  }
}
