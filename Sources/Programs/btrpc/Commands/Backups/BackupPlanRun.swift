// SPDX-License-Identifier: Apache-2.0

internal import Administration
internal import Backups
internal import Trees
internal import BlocktreeClient
internal import BlocktreeSchema
internal import FoundationEssentials

/// The result of the last trial of a cluster's backups. The file `last-trials.json`
/// beside the backups has the results of all clusters.
struct BackupTrialResult: Codable, Sendable {
  var domain: String
  var generation: UInt64
  /// The id of the restored backup.
  var id: String
  /// When the trial ended, in seconds since 1970 UTC.
  var time: Int64
  /// The problem that was found; nil if there was none.
  var problem: String?

  private static let fileName = "last-trials.json"
  static let damageSuffix: String = " cannot be restored"

  /// The problem, for a backup without known damage: a backup after the trial may have replaced the damaged pieces.
  func problem(afterBackupAt time: Int64?) -> String? {
    // Problems of the restore itself have a colon.
    guard let problem, problem.hasSuffix(Self.damageSuffix), !problem.contains(":"), let time, time >= self.time else {
      return self.problem
    }
    return "no known damage since a later backup; verify again"
  }

  /// Whether the restore itself has failed for this backup or an earlier one. The cluster may still have the cause.
  fileprivate func castsDoubt(on id: String, _ backup: BackupSummary) -> Bool {
    self.problem?.hasPrefix(self.id + ":") == true && id >= self.id
      && (self.domain, self.generation) == (backup.domain, backup.generation)
  }

  /// False for a stored result of a trial that could not run.
  private var isVerdict: Bool {
    guard let problem, problem.hasPrefix("\(self.id) was not restored: ") else { return true }
    return problem.hasSuffix(Self.damageSuffix)
  }

  /// Reads all results. An unreadable file counts as empty, and the next trial replaces it.
  static func all(_ store: BackupStore) async throws -> [BackupTrialResult] {
    do {
      guard let bytes = try await store.location.readWhole(Self.fileName, limit: 1 << 20) else { return [] }
      return ((try? JSONDecoder().decode([Self].self, from: Data(bytes))) ?? []).filter(\.isVerdict)
    } catch let error as BlocktreeError where error.reason == .backupDamaged {
      return []
    }
  }

  /// The result for one cluster; nil if there is none.
  static func read(_ store: BackupStore, of domain: String, generation: UInt64) async throws -> BackupTrialResult? {
    try await self.all(store).first { $0.domain == domain && $0.generation == generation }
  }

  /// Stores this result in place of the same cluster's former one.
  func write(to store: BackupStore) async throws {
    let others = try await Self.all(store).filter { $0.domain != self.domain || $0.generation != self.generation }
    try await store.location.write(Array(try JSONOutput.text(others + [self]).utf8), to: Self.fileName)
    try await store.location.makeWritesDurable()
  }
}

extension BackupStore {
  typealias NamedBackup = (id: String, backup: StoredBackup)

  /// The readable backups of all clusters, oldest first.
  func readableBackups() async throws -> [NamedBackup] {
    try await self.listBackups().compactMap { entry in (try? entry.backup.get()).map { (entry.id, $0) } }
  }

  /// The readable backups of one cluster, oldest first.
  func backups(of domain: String, generation: UInt64) async throws -> [NamedBackup] {
    try await self.readableBackups().filter {
      $0.backup.summary.domain == domain && $0.backup.summary.generation == generation
    }
  }

  /// Whether a cluster stores this target. Each backup of that cluster would contain all earlier ones.
  func isStored(by generation: UInt64, of domain: String) async throws -> Bool {
    guard let storing = try await self.location.storingCluster() else { return false }
    return storing.domain == domain && storing.generation == generation
  }

  /// The backup with the most recent data, given those of one cluster, oldest first.
  static func mostRecent(of backups: [NamedBackup]) -> NamedBackup? {
    BackupCoverage.withoutOutdated(backups) { BackupCoverage($0.backup.summary) }.last
  }

  /// Removes the backups that the rule does not keep; see
  /// ``BackupRetention/backupsToRemove(from:of:sparing:)``. Call it within ``withLock(_:)``.
  ///
  /// - Returns: the ids of the removed backups, or with `dryRun` of those that would be removed.
  func prune(
    _ retention: BackupRetention, of cluster: BackedUpCluster? = nil, sparing newBackupID: String? = nil,
    suspects: [String], dryRun: Bool = false
  ) async throws -> (removed: [String], RemovalResult) {
    let now = Timestamp.now
    let damaged: Set<String> = Set(try await BackupHealing(self, suspects: suspects).damagedBackups(checksLists: true))
    let entries: [BackupEntry] = try await self.listBackups()
    let trials: [BackupTrialResult] = try await BackupTrialResult.all(self)
    let backups = entries.compactMap { entry -> RetentionCandidate? in
      // Skip unreadable backups: their cluster and time are unknown, so the user must decide.
      guard let summary = try? entry.backup.get().summary else { return nil }
      var candidate = RetentionCandidate(
        id: entry.id, cluster: BackedUpCluster(domain: summary.domain, generation: summary.generation),
        madeAt: summary.nanoseconds, now: now)
      candidate.coverage = BackupCoverage(summary)
      candidate.lacksData = !summary.damagedFiles.isEmpty || trials.contains { $0.castsDoubt(on: entry.id, summary) }
      candidate.lacksFiles = summary.omittedDamagedFileCount > 0
      candidate.isDamaged = damaged.contains(entry.id)
      return candidate
    }
    let removed = retention.backupsToRemove(from: backups, of: cluster, sparing: newBackupID)
    guard dryRun else { return (removed, try await self.remove(removed)) }
    var removal: RemovalResult = RemovalResult()
    removal.obstacles = entries.filter { (try? $0.backup.get()) == nil }.map(\.id)
    return (removed, removal)
  }
}

/// One run of a plan for one cluster. The backups at the target decide which tasks are due, so a task that another
/// machine has performed is not repeated.
struct BackupPlanRun: Sendable {
  let plan: BackupPlan
  let target: RememberedTarget
  let now: Timestamp
  /// Called with messages for the user.
  let report: @Sendable (String) -> Void

  /// - Parameter checked: the result of a check of all stored data, if this run has made one that found no damage.
  /// - Returns: the cluster's results, to be stored in the plan; and `checked` for the next cluster.
  func run(
    _ cluster: ClusterClient, _ client: Client, _ store: BackupStore, checked: BackupStore.Damage?
  ) async throws -> (BackupPlan.LastResults, BackupStore.Damage?) {
    let status = try await cluster.status()
    let (domain, generation) = (client.profile.domain, status.generation)
    let owner = BackedUpCluster(domain: domain, generation: generation)
    return try await store.withLock { () async throws -> (BackupPlan.LastResults, BackupStore.Damage?) in
      var backups = try await store.backups(of: domain, generation: generation)
      var trialResult = try await BackupTrialResult.read(store, of: domain, generation: generation)
      let identity: String? = try await BackupStoreIdentity.read(at: store.location)
      let suspects: [String] = try await self.target.suspects(in: store)
      let hasDamage: Bool = try await !BackupHealing(store, suspects: suspects).damagedBackups().isEmpty
      if hasDamage { self.target.setHasDamage(true, of: identity) }
      // The next backup repairs damaged data if the cluster still has it. Since it may not, try this only once a day.
      let isDamaged =
        trialResult?.problem == nil ? hasDamage : BackupPlan.isDue(.day, last: trialResult?.time, now: self.now)
      // A possibly stale backup counts only as long as no better one can be made.
      let last = status.hasLeader ? Self.lastCurrent(of: backups) : backups.last?.backup
      // A trial that could not run has recorded no time, so the last backup limits the repairs instead.
      let mayRepair: Bool =
        self.plan.memory.trialObstacle == nil
        || BackupPlan.isDue(.day, last: Self.secondsSince1970(backups.last?.backup), now: self.now)
      if isDamaged && mayRepair || BackupPlan.isDue(self.plan.every, last: Self.secondsSince1970(last), now: self.now) {
        let made = try await self.add(to: store, cluster, owner)
        self.report("made \(made.id): \(Format.size(made.newByteCount))B new")
        if let warning = StaleBackupReport.warning(made.id, made.summary) { self.report("warning: \(warning)") }
        for line in try await DamagedFilesReport.lines(made.summary, client) { self.report(line) }
        let keep: BackupRetention = try self.target.retention(of: self.plan, generation: generation)
        let (removed, removal) = try await store.prune(keep, of: owner, sparing: made.id, suspects: suspects)
        if !removed.isEmpty { self.report("removed \(removed.joined(separator: ", "))") }
        if !removal.obstacles.isEmpty { self.report(BackupText.damagedBackupWarning(removal.obstacles)) }
        backups = try await store.backups(of: domain, generation: generation)
        let damaged: [String] = made.damagedBackups.filter { !removed.contains($0) } + removal.obstacles
        self.target.setHasDamage(!damaged.isEmpty, of: identity)
        if !damaged.isEmpty, removal.obstacles.isEmpty { self.report(BackupText.unrepairedWarning(damaged)) }
      }
      var memory = BackupPlan.LastResults()
      var clean: BackupStore.Damage? = hasDamage ? nil : checked
      if let (id, backup) = BackupStore.mostRecent(of: backups),
        isDamaged || BackupPlan.isDue(self.plan.trialEvery, last: trialResult?.time, now: self.now)
      {
        // The next run repeats a trial that cannot run, so do not read all other data each time.
        let (outcome, damage): (BackupTrialOutcome, BackupStore.Damage?) = try await store.verifyAndTestRestore(
          id, backup, in: self.plan.temporary, checksDataWithoutTrial: false, checked: clean)
        if let damage {
          self.target.setHasDamage(!damage.backups.isEmpty, of: identity)
          clean = damage.backups.isEmpty ? damage : nil
        }
        switch outcome {
        case .verdict(let verdict):
          trialResult = verdict
          self.report(
            verdict.problem.map { "damaged: \($0)" }
              ?? "restored \(id) as a trial: \(DamagedFilesReport.trialResult(backup.summary))")
        case .couldNotRun(let obstacle):
          memory.trialObstacle = obstacle
          self.report("\(BackupText.trialCouldNotRun(id, obstacle)); the next run tries again")
        }
      } else if let problem = trialResult?.problem {
        self.report(
          "the last trial failed: \(problem); to repair it now, run 'btrpc backup create' and 'btrpc backup verify'")
      }
      memory.generation = generation
      memory.lastBackup = Self.secondsSince1970(Self.lastCurrent(of: backups))
      memory.problem = backups.last.flatMap { StaleBackupReport.warning($0.id, $0.backup.summary) }
      memory.lostFiles = backups.last.flatMap { DamagedFilesReport.ids($0.backup.summary) }.map { Array($0.prefix(16)) }
      (memory.lastTrial, memory.trialProblem) = (trialResult?.time, trialResult?.problem)
      return (memory, clean)
    }
  }

  private static func lastCurrent(of backups: [BackupStore.NamedBackup]) -> StoredBackup? {
    backups.last { !$0.backup.summary.mayBeStale }?.backup
  }

  private static func secondsSince1970(_ backup: StoredBackup?) -> Int64? {
    backup.map { Timestamp(nanoseconds: $0.summary.nanoseconds).seconds }
  }

  /// Makes a backup. If there is no space, first removes old backups that the rule does not keep.
  private func add(
    to store: BackupStore, _ cluster: ClusterClient, _ owner: BackedUpCluster
  ) async throws -> BackupStore.AddedBackup {
    do {
      return try await self.target.add(cluster, to: store)
    } catch let error as BlocktreeError where error.isLocalOrRemoteDiskFull {
      // This also removes the pieces that the failed attempt has stored, but the next attempt needs that space again.
      // So retry only if a backup was removed.
      let keep: BackupRetention = try self.target.retention(of: self.plan, generation: owner.generation)
      let (removed, _) = try await store.prune(keep, of: owner, suspects: self.target.suspects(in: store))
      guard !removed.isEmpty else { throw error }
      return try await self.target.add(cluster, to: store)
    }
  }
}

extension BlocktreeError {
  /// Whether the local disk, or the disk of a process, is full.
  var isLocalOrRemoteDiskFull: Bool {
    self.reason == .noSpace || self.reason == .localFile && ["28", "122"].contains(self.metadata["errno"])
  }
}

/// Sentences that several commands print.
enum BackupText {
  static func trialCouldNotRun(_ id: String, _ obstacle: String) -> String {
    "the test restore of \(id) could not run: \(obstacle)"
  }

  static let siteStoresTarget: String =
    "this site stores the target, so it is not backed up there; choose a target outside the domain"

  static func unrepairedWarning(_ ids: [String]) -> String {
    "warning: the new backup could not repair the damage in \(Diagnosis.list(ids)); see 'btrpc backup verify'"
  }

  static func damagedBackupWarning(_ ids: [String]) -> String {
    "no data was removed, as \(Diagnosis.list(ids)) is damaged and may need it; try 'btrpc backup verify', or remove "
      + "it with 'btrpc backup remove'"
  }
}
