// SPDX-License-Identifier: Apache-2.0

internal import Administration
internal import Backups
internal import Trees
internal import ArgumentParser
internal import BlocktreeClient
internal import BlocktreeSchema
internal import Trust

/// `btrpc backup schedule`
struct BackupSchedule: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "schedule",
    abstract: "Schedule regular backups, or list the schedules.",
    discussion: """
      EXAMPLES:
        btrpc backup schedule /mnt/disk/backups
        btrpc backup schedule /mnt/disk/backups --every hour --keep-hourly 24 --except /site-b
        btrpc backup schedule

      A schedule also deletes old backups. For an existing schedule, only the options that you give change, and 0 \
      removes a --keep rule. See docs/backups.md#schedule-backups.
      """)

  @OptionGroup var options: GlobalOptions

  @Argument(
    help: ArgumentHelp(
      "Where to keep backups, as for 'btrpc backup create'. Without it, the schedules are listed.",
      valueName: "target"), completion: .directory)
  var target: BackupTarget?

  @Option(
    help: ArgumentHelp("Your profile for the target's domain.", valueName: "dir"),
    completion: .directory)
  var targetProfile: String?

  @OptionGroup var scope: ClusterScope
  @OptionGroup var exceptions: SiteExceptions

  @Flag(help: "Include the sites that this schedule has left out with --except.")
  var allSites: Bool = false

  @OptionGroup var creation: NewTargetOption

  @Option(help: "How often to create a backup (for a new schedule: day).")
  var every: BackupPeriod?

  @OptionGroup var retention: RetentionOptions

  @Option(help: "How often to check all backups, and to run a test restore (for a new schedule: month).")
  var verifyEvery: BackupPeriod?

  @Option(
    help: ArgumentHelp(
      "Space for the test restore (default: $TMPDIR, or /var/tmp).", valueName: "dir"),
    completion: .directory)
  var temporary: String?

  @Flag(name: .customLong("remove"), help: "Stop the scheduled backups to this target. Existing backups stay.")
  var removesSchedule = false

  @Flag(help: "Only save the schedule, for 'btrpc backup run' from cron.")
  var noTimer: Bool = false

  func validate() throws {
    try self.exceptions.validate(for: self.scope)
    guard !self.allSites || self.exceptions.sites.isEmpty else {
      throw ValidationError("Use either --except or --all-sites.")
    }
    guard self.target != nil || !self.removesSchedule else { throw ValidationError("Name the target.") }
  }

  func run() async throws {
    let directory = self.options.profileDirectory
    guard let target else { return try self.list(try BackupPlans.read(directory)) }
    let text = target.text
    var plan = BackupPlan(target: text, since: Timestamp.now.seconds)
    plan.path = self.scope.path?.pathInDomain
    if self.removesSchedule {
      let removed = plan
      try BackupPlans.change(directory) { plans in
        // Without a directory, remove all plans for this target.
        let others = plans.filter { plan in
          !self.isFor(target, plan) || removed.path != nil && plan.directory != removed.directory
        }
        guard others.count < plans.count else {
          throw CommandFailure("nothing is scheduled for \(text); see 'btrpc backup schedule'")
        }
        plans = others
      }
      return try CommandOutput.printLine(Terminal.escaped("no more backups to \(text); existing backups stay"))
    }
    try await self.checkExceptions()
    var former: BackupPlan?
    var planned: BackupPlan = try self.changed(plan, at: target, among: try BackupPlans.read(directory))
    let isScheduled: Bool = try BackupPlans.read(directory).contains(where: planned.hasSameClusterAndTarget)
    try await self.createTarget(target, targetProfile: planned.targetProfile, isScheduled: isScheduled)
    try BackupPlans.change(directory) { plans in
      planned = try self.changed(plan, at: target, among: plans)
      if let index = plans.firstIndex(where: planned.hasSameClusterAndTarget) {
        former = plans[index]
        plans[index] = planned
      } else {
        guard plans.count < BackupPlans.countMax else {
          throw CommandFailure("a profile has at most \(BackupPlans.countMax) schedules")
        }
        plans.append(planned)
      }
    }
    try self.list([planned])
    // Repeating a command changes nothing, and is how a user tries the timer again.
    let isChange: Bool = former != nil && (former != planned || self.creation.newTarget)
    if !self.noTimer, !isChange { try await self.startTimer() }
  }

  private func startTimer() async throws {
    let timer: BackupTimer = BackupTimer(profile: self.options.profileDirectory)
    CommandOutput.flushQuietly()
    do { try await timer.enable() } catch let error as CommandFailure {
      throw CommandFailure(
        "the schedule is saved, but no timer runs it, because \(error.message). Fix that and repeat this command, or "
          + "add this line with 'crontab -e': \(timer.cronLine)")
    }
    if self.options.json { return }
    try CommandOutput.printLine("started \(timer.name).timer, which looks for due backups within two minutes")
  }

  private func checkExceptions() async throws {
    if self.exceptions.sites.isEmpty { return }
    try await withClient(try self.options.loadProfile(), configuration: self.options.clientConfiguration) { client in
      _ = try await self.exceptions.checkedDirectories(client)
    }
  }

  private func isFor(_ target: BackupTarget, _ plan: BackupPlan) -> Bool {
    plan.target.utf8.elementsEqual(target.text.utf8)
      || RememberedTarget(target, targetProfile: self.targetProfile, profile: self.options.profileDirectory)
        .isTarget(of: plan)
  }

  /// The existing plan for the cluster and target of a new plan, or else the new one, with the given options.
  func changed(_ new: BackupPlan, at target: BackupTarget, among plans: [BackupPlan]) throws -> BackupPlan {
    let related: [BackupPlan] = plans.filter { self.isFor(target, $0) }
    let former: BackupPlan? =
      related.first(where: new.hasSameClusterAndTarget) ?? related.first { $0.directory == new.directory }
    // Plans for / and without a directory usually prune the same backups.
    let twin: BackupPlan? = related.first { ($0.directory ?? .root) == (new.directory ?? .root) }
    var plan: BackupPlan = former ?? new
    plan.keep = self.retention.applied(to: (former ?? twin)?.keep)
    guard !plan.keep.isEmpty else { throw ValidationError("Keep at least one backup.") }
    plan.targetProfile = self.targetProfile.map(BackupTarget.absolute) ?? plan.targetProfile
    plan.temporary = self.temporary.map(BackupTarget.absolute) ?? plan.temporary
    (plan.every, plan.trialEvery) = (self.every ?? plan.every, self.verifyEvery ?? plan.trialEvery)
    if self.allSites { plan.except = nil }
    if !self.exceptions.sites.isEmpty { plan.except = self.exceptions.sites.map(\.pathInDomain) }
    return plan
  }

  /// Creates the target now, while the user can see errors. A scheduled run never creates a target: it would mistake
  /// the empty mount point of a missing disk for a new target.
  private func createTarget(_ target: BackupTarget, targetProfile: String?, isScheduled: Bool) async throws {
    let remembered: RememberedTarget = .init(
      target, targetProfile: targetProfile, profile: self.options.profileDirectory)
    let profile = try self.options.loadProfile()
    _ = try self.scope.path?.treePathCheckingDomain(in: profile)
    guard case .directory = target else {
      return try await target.withOpenTarget(nil, profile: nil, self.options) {
        _ = try await remembered.open($0, for: profile.domain, self.creation.admission)
      }
    }
    try await withClient(profile, configuration: self.options.clientConfiguration) { client in
      let cluster: ClusterClient = try await self.scope.cluster(client)
      try await target.withOpenTarget(client, profile: targetProfile, self.options) { place in
        try await BackupTargetRule(protecting: [cluster], of: profile.domain).admit(place, isScheduled: isScheduled)
        _ = try await remembered.open(place, for: profile.domain, self.creation.admission)
      }
    }
  }

  private struct Report: Encodable {
    var target: String
    var path: String?
    var every: String
    var keepLast: Int
    var keep: [String: Int]
    var verifyEvery: String
    var lastBackup: String?
    var lastTrial: String?
    var trialProblem: String?
    var trialObstacle: String?
    var problem: String?
    var except: [String]?
    /// The results of each site that the runs have found; nil if there are none.
    var sites: [Report]?

    init(_ plan: BackupPlan) {
      func time(_ seconds: Int64?) -> String? { seconds.map { "\(Timestamp(seconds: $0, fraction: 0))" } }
      (self.target, self.path, self.every) = (plan.target, plan.path, plan.every.rawValue)
      self.keepLast = plan.keep.last
      self.keep = Dictionary(uniqueKeysWithValues: plan.keep.periods.map { ($0.key.rawValue, $0.value) })
      self.verifyEvery = plan.trialEvery.rawValue
      self.lastBackup = time(plan.memory.lastBackup)
      self.lastTrial = time(plan.memory.lastTrial)
      (self.trialProblem, self.problem) = (plan.memory.trialProblem, plan.memory.problem)
      self.trialObstacle = plan.memory.trialObstacle
      self.except = plan.except
      let sites: [BackupPlan] = plan.sitePlans
      self.sites = sites.isEmpty ? nil : sites.map { Report($0) }
    }
  }

  private func list(_ plans: [BackupPlan]) throws {
    if self.options.json { return try JSONOutput.print(plans.map(Report.init)) }
    if plans.isEmpty { return try CommandOutput.printLine("nothing is scheduled") }
    for plan in plans {
      try CommandOutput.printLine(Terminal.escaped(Self.line(plan)))
      for site in plan.sitePlans {
        let last: String? = site.memory.lastBackup.map { "last \(Format.time(Timestamp(seconds: $0, fraction: 0)))" }
        try CommandOutput.printLine(Terminal.escaped("  \(site.path ?? "/"): \(last ?? "no backup yet")"))
      }
    }
  }

  private static func line(_ plan: BackupPlan) -> String {
    var kept = plan.keep.last > 0 ? ["the last \(plan.keep.last)"] : []
    for period in BackupPeriod.allCases {
      guard let count = plan.keep.periods[period], count > 0 else { continue }
      kept.append("\(count) \(period.rawValue)\(count == 1 ? "" : "s")")
    }
    let last = plan.memory.lastBackup.map { "; last \(Format.time(Timestamp(seconds: $0, fraction: 0)))" } ?? ""
    let except: String = plan.except.map { " except \($0.joined(separator: ", "))" } ?? ""
    return "every \(plan.every.rawValue): \(plan.path ?? "the domain")\(except) to \(plan.target), "
      + "kept for \(kept.joined(separator: ", "))\(last)"
  }
}

/// `btrpc backup run`: performs the scheduled tasks that are due.
struct ScheduledBackupRun: ClientCommand {
  static let configuration = CommandConfiguration(
    commandName: "run",
    abstract: "Run the scheduled backups, pruning and test restores that are due.",
    discussion: """
      EXAMPLES:
        btrpc backup run
        btrpc backup run --metrics /var/lib/prometheus/node-exporter/backups.prom

      A timer or cron runs this command. See docs/backups.md#when-a-backup-fails.
      """)

  @OptionGroup var options: GlobalOptions

  @Option(
    help: ArgumentHelp("Write metrics of the backups to this file, whose name must end in .prom.", valueName: "file"),
    completion: .file())
  var metrics: String?

  func run(_ client: Client) async throws {
    let directory = self.options.profileDirectory
    var hasFailed = false
    let scheduled: [BackupPlan] = try BackupPlans.read(directory)
    // Not a failure: a timer may run for each user of a machine.
    if scheduled.isEmpty {
      CommandOutput.printError("btrpc: no backups are scheduled; see 'btrpc help backup schedule'")
    }
    for plan in scheduled {
      if try await !ScheduleRun(plan: plan, client: client, options: self.options).run() { hasFailed = true }
    }
    if let metrics { try BackupMetrics(try BackupPlans.read(directory)).write(to: metrics) }
    if hasFailed { throw ExitCode.failure }
  }
}
