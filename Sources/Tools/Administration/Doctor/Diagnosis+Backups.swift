// SPDX-License-Identifier: Apache-2.0

internal import Trees
internal import BlocktreeClient
internal import BlocktreeSchema
internal import FoundationEssentials
internal import Trust

/// Findings about the profile's scheduled backups, based on their last known state.
extension Diagnosis {
  static func backups(_ facts: DomainFacts) -> [Finding] {
    guard let plans = facts.backups else { return [] }
    if plans.isEmpty { return self.noScheduledBackups(facts) }
    let perCluster: [BackupPlan] = plans + plans.flatMap(\.sitePlans)
    let problems: [Finding] = perCluster.flatMap { plan in
      [
        self.damage(plan), self.loss(plan), self.lateOrFailedBackup(plan, facts.now),
        self.missingTrial(plan, facts.now),
      ]
      .compactMap {
        $0
      }
    }
    return problems + self.unscheduledClusters(plans, facts) + self.backupsBesideStores(perCluster, facts)
  }

  /// The clusters whose backups all share a disk with one of their stores.
  private static func backupsBesideStores(_ plans: [BackupPlan], _ facts: DomainFacts) -> [Finding] {
    facts.processes.compactMap { process -> Finding? in
      guard let status = process.status else { return nil }
      let own: [BackupPlan] = plans.filter { $0.hasBackups(of: status.generation) }
      let disks: DiskSet = DiskSet(hashes: status.disk.deviceHashes.map { [UInt8]($0) })
      guard !own.isEmpty, own.allSatisfy({ facts.backupDisks[$0.target]?.overlaps(disks) == true }) else { return nil }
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
        .warning, [plan.target],
        "the last backup at \(self.place(of: plan)) is incomplete: it lacks data of \(self.list(ids))",
        "find the damaged files, and replace them from an earlier backup",
        "btrpc check \(ShellWord.quoted(plan.path ?? "/"))")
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
    (facts.backups ?? []).flatMap { [$0] + $0.sitePlans }.contains { plan in
      plan.memory.generation == cluster.view.generation && plan.memory.lastBackup != nil
    }
  }

  /// The target, and the cluster if the plan names one.
  private static func place(of plan: BackupPlan) -> String {
    plan.path.map { "\(plan.target) for \($0)" } ?? plan.target
  }

  private static func damage(_ plan: BackupPlan) -> Finding? {
    guard plan.memory.trialProblem != nil || plan.memory.hasDamage else { return nil }
    let problem: String =
      plan.memory.trialProblem.map { "the last trial of the backups at \(self.place(of: plan)) failed: \($0)" }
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
        .info, [plan.target], "the last attempt to make a backup at \(self.place(of: plan)) failed\(why)",
        "it will be retried; to retry it now", "btrpc backup run")
    }
    let problem =
      last.map {
        "the last backup at \(self.place(of: plan)) is of \(Format.time(Timestamp(seconds: $0, fraction: 0)))"
      } ?? "no backup was made at \(self.place(of: plan)) yet"
    return Finding(
      .warning, [plan.target], problem + why,
      plan.memory.problem == nil
        ? "check that cron or the timer runs (systemctl --user list-timers), and make a backup"
        : "fix that, and make a backup",
      "btrpc backup run")
  }

  private static func missingTrial(_ plan: BackupPlan, _ now: Timestamp) -> Finding? {
    if let obstacle = plan.memory.trialObstacle {
      return Finding(
        .warning, [plan.target],
        "the test restore of the backups at \(self.place(of: plan)) could not run: \(obstacle)",
        "fix that, and try again", "btrpc backup run")
    }
    guard plan.memory.lastBackup != nil,
      BackupPlan.isLate(plan.trialEvery, last: plan.memory.lastTrial ?? plan.since, now: now)
    else { return nil }
    let last = plan.memory.lastTrial.map { " since \(Format.time(Timestamp(seconds: $0, fraction: 0)))" } ?? " yet"
    return Finding(
      .warning, [plan.target], "no backup at \(self.place(of: plan)) was restored as a trial\(last)", "restore one",
      "btrpc backup verify \(ShellWord.quoted(plan.target))")
  }
}
