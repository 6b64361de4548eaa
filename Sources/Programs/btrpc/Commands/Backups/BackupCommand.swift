// SPDX-License-Identifier: Apache-2.0

internal import Administration
internal import Backups
internal import Trees
internal import ArgumentParser
internal import BlocktreeClient
internal import BlocktreeSchema
internal import Trust

/// `btrpc backup`
struct BackupCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "backup",
    abstract: "Create backups, now or on a schedule, and restore files from them.",
    discussion: """
      EXAMPLES:
        btrpc backup schedule /mnt/disk/backups --keep-daily 7 --keep-weekly 4
        btrpc backup get /mnt/disk/backups /home/ann/letter.txt --at yesterday

      To restore a whole domain, use 'btnode restore'. See docs/backups.md.
      """,
    subcommands: [
      BackupCreate.self, BackupList.self, BackupGet.self, BackupVerify.self, BackupPrune.self, BackupRemove.self,
      BackupExport.self, BackupSchedule.self, ScheduledBackupRun.self,
    ])
}

/// `btrpc backup create`
struct BackupCreate: ClientCommand {
  static let configuration = CommandConfiguration(
    commandName: "create",
    abstract: "Create a backup now.",
    discussion: """
      EXAMPLES:
        btrpc backup create /mnt/disk/backups
        btrpc backup create --path /site-b bt:///home/backups

      Without --path, the command backs up the profile's cluster and each site below it. \
      See docs/backups.md#back-up-by-hand.
      """)

  @OptionGroup var options: GlobalOptions
  @OptionGroup var scope: ClusterScope
  @OptionGroup var exceptions: SiteExceptions
  @OptionGroup var target: BackupTargetOptions
  @OptionGroup var creation: NewTargetOption

  @Flag(name: .shortAndLong, help: "Show no progress.")
  var quiet = false

  private struct Report: Encodable {
    var id: String
    var records: UInt64
    var bytes: UInt64
    var newBytes: UInt64
    /// The bytes of sectors and tree nodes that the process has read; nil if it does not tell.
    var readBytes: UInt64?
    var mayBeStale: Bool
    /// The ids of files that lack data, because no process had it any more; nil if the backup is whole.
    var damagedFiles: [String]?
    /// Other backups with damage that this one could not repair.
    var damagedBackups: [String]
    /// The site's directory; nil for the command's own cluster.
    var path: String?
    /// The backups that were made after this one; nil if there are none.
    var sites: [Report]?
  }

  /// The attempt to back up one cluster.
  private struct Attempt: Sendable {
    /// Nil for the command's own cluster.
    let site: TreePath?
    let result: Result<BackupStore.AddedBackup, any Error>
  }

  func validate() throws {
    try self.exceptions.validate(for: self.scope)
    guard self.scope.path == nil || self.exceptions.sites.isEmpty else {
      throw ValidationError("--path backs up only one cluster, so it needs no --except.")
    }
  }

  func run(_ client: Client) async throws {
    let exceptions: [TreePath] = try await self.exceptions.checkedDirectories(client)
    let cluster = try await self.scope.cluster(client)
    let domain: String = client.profile.domain
    let attempts: [Attempt]
    do {
      attempts = try await self.target.target.withOpenTarget(client, profile: self.target.targetProfile, self.options) {
        try await BackupTargetRule(protecting: [cluster], of: domain).admit($0)
        let target: RememberedTarget = self.target.remembered(self.options)
        let store: BackupStore = try await target.open($0, for: domain, self.creation.admission)
        return try await store.withLock { try await self.backUp(cluster, except: exceptions, to: store, client) }
      }
    } catch {
      throw self.explained(error, site: nil)
    }
    try await self.printBackups(attempts, client)
    if !self.quiet, self.scope.path != nil, case .success? = attempts.first?.result {
      await UncoveredClusters.printNote(below: cluster, client)
    }
    CommandOutput.flushQuietly()
    for attempt in attempts {
      guard case .failure(let error) = attempt.result else { continue }
      try ContinueOnError.report(self.explained(error, site: attempt.site), pathCount: attempts.count)
    }
  }

  /// Backs up the cluster first, and then its sites. A restore can bring back the names of a site's newer files, but
  /// not the files of newer names.
  private func backUp(
    _ cluster: ClusterClient, except exceptions: [TreePath], to store: BackupStore, _ client: Client
  ) async throws -> [Attempt] {
    let own: Attempt = try await self.attempt(.success(cluster), site: nil, to: store)
    guard self.scope.path == nil else { return [own] }
    let search: SiteSearch
    do { search = try await SiteSearch(below: cluster, except: exceptions, client) } catch {
      try Task.checkCancellation()
      guard case .success = own.result else { return [own] }
      let failure: CommandFailure = CommandFailure("no site was backed up: \(ErrorText.text(for: error))")
      return [own, Attempt(site: nil, result: .failure(failure))]
    }
    for site in search.unlisted where exceptions.contains(site) && !self.quiet {
      CommandOutput.printNote("this site does not answer, so any sites below it are left out, too", about: "\(site)")
    }
    var attempts: [Attempt] = [own]
    for site in search.sites {
      if try await store.isStored(by: site.generation, of: client.profile.domain) {
        CommandOutput.printError(Terminal.escaped("btrpc: warning: \(site.path): \(BackupText.siteStoresTarget)"))
      } else {
        attempts.append(try await self.attempt(site.cluster, site: site.path, to: store))
      }
    }
    for site in try await search.hiddenSites(in: store, of: client.profile.domain, except: exceptions) {
      let failure: CommandFailure = CommandFailure(
        "the excluded site above it does not answer; start that site, or leave this one out with --except, too")
      attempts.append(Attempt(site: site, result: .failure(failure)))
    }
    return attempts
  }

  private func attempt(
    _ cluster: Result<ClusterClient, any Error>, site: TreePath?, to store: BackupStore
  ) async throws -> Attempt {
    let progress: ProgressLine = ProgressLine(site?.description ?? "backup", total: nil, isQuiet: self.quiet)
    defer { progress.finish() }
    do {
      let made: BackupStore.AddedBackup = try await self.target.remembered(self.options).add(
        try cluster.get(), to: store, progress: progress.makeFileCallback())
      return Attempt(site: site, result: .success(made))
    } catch {
      try Task.checkCancellation()
      return Attempt(site: site, result: .failure(error))
    }
  }

  private func explained(_ error: any Error, site: TreePath?) -> any Error {
    var error: any Error = error
    if (error as? BlocktreeError)?.isLocalOrRemoteDiskFull == true {
      // The target is full. Do not remove old backups to make space: the user must decide which ones.
      error = CommandFailure(
        "\(self.target.target.text) is too full for another backup; make room, or keep fewer backups: see 'btrpc help "
          + "backup prune'")
    }
    guard let site else { return error }
    return CommandFailure(about: RemotePath(site), "this site was not backed up: \(ErrorText.text(for: error))")
  }

  private func printBackups(_ attempts: [Attempt], _ client: Client) async throws {
    var reports: [Report] = []
    var damaged: [String] = []
    for attempt in attempts {
      guard case .success(let made) = attempt.result else { continue }
      let summary: BackupSummary = made.summary
      defer { StaleBackupReport.printWarning(made.id, summary) }
      // A later backup may have repaired what an earlier one could not.
      damaged = made.damagedBackups
      reports.append(
        Report(
          id: made.id, records: summary.recordCount, bytes: summary.itemByteCount, newBytes: made.newByteCount,
          readBytes: made.readByteCount, mayBeStale: summary.mayBeStale, damagedFiles: DamagedFilesReport.ids(summary),
          damagedBackups: made.damagedBackups, path: attempt.site?.description))
      if self.options.json { continue }
      let label: String = attempt.site.map { "\($0): " } ?? ""
      try CommandOutput.printLine(
        Terminal.escaped(
          "\(label)made \(made.id): \(summary.recordCount) records, \(Format.size(summary.itemByteCount))B, "
            + "\(Format.size(made.newByteCount))B of it new"))
      try await DamagedFilesReport.printWarning(summary, client)
    }
    if !damaged.isEmpty {
      CommandOutput.printError(Terminal.escaped("btrpc: \(BackupText.unrepairedWarning(damaged))"))
    }
    guard self.options.json, var report = reports.first else { return }
    if reports.count > 1 { report.sites = Array(reports.dropFirst()) }
    try JSONOutput.print(report)
  }
}

/// `btrpc backup list`
struct BackupList: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "list",
    abstract: "List the backups at a target, or the files in a backup.",
    discussion: """
      EXAMPLES:
        btrpc backup list /mnt/disk/backups
        btrpc backup list /mnt/disk/backups /home/ann --at 2026-12-20
        btrpc backup list /mnt/disk/backups /home/ann/letter.txt --versions

      See docs/backups.md#get-files-back.
      """)

  @OptionGroup var options: GlobalOptions
  @OptionGroup var target: BackupTargetOptions
  @OptionGroup var reading: BackupReadingOptions

  @Flag(name: .customLong("versions"), help: "List all versions of the file in the backups.")
  var listsVersions = false

  @Argument(
    help: "A directory or file in the backup.", completion: RemotePath.completion, transform: RemotePath.parse)
  var path: RemotePath?

  func validate() throws {
    guard self.path == nil else { return }
    guard self.reading.isEmpty, !self.listsVersions else { throw ValidationError("Name the path to list.") }
  }

  private struct ListedBackup: Encodable {
    var id: String
    var isReadable: Bool
    /// Whether the backup is unreadable, or needs a piece with known damage.
    var isDamaged: Bool
    var domain: String?
    var generation: UInt64?
    var process: String?
    /// When the backup was made, in ISO 8601; nil if the backup is unreadable.
    var time: String?
    var records: UInt64?
    var bytes: UInt64?
    var mayBeStale: Bool?
    /// When the last trial tried to restore this backup; nil if that trial used another backup.
    var restored: String?
    var problem: String?
    /// The ids of files that lack data, because no process had it any more; nil if the backup is whole.
    var damagedFiles: [String]?
  }

  func run() async throws {
    if let path {
      let list = BackupFileList(path: path, options: self.options, target: self.target, reading: self.reading)
      return self.listsVersions ? try await list.printVersions() : try await list.printFiles()
    }
    let (backups, trials, damaged) = try await self.backups()
    let reports = backups.map { id, summary in
      let trial = trials.first { $0.id == id }
      let newest: Int64? = backups.filter { $0.id != id }.compactMap { $0.summary?.nanoseconds }.max()
      let isDamaged: Bool = summary == nil || damaged.contains(id)
      let problem: String? =
        isDamaged ? trial?.problem : trial?.problem(afterBackupAt: newest.map { Timestamp(nanoseconds: $0).seconds })
      return ListedBackup(
        id: id, isReadable: summary != nil, isDamaged: isDamaged, domain: summary?.domain,
        generation: summary?.generation,
        process: summary?.process, time: summary.map { "\(Timestamp(nanoseconds: $0.nanoseconds))" },
        records: summary?.recordCount, bytes: summary?.itemByteCount, mayBeStale: summary?.mayBeStale,
        restored: trial.map { "\(Timestamp(seconds: $0.time, fraction: 0))" }, problem: problem,
        damagedFiles: summary.flatMap(DamagedFilesReport.ids))
    }
    if self.options.json { return try JSONOutput.print(reports) }
    let rows = reports.map { report in
      [
        report.id, report.process ?? "?", report.records.map { "\($0)" } ?? "?",
        report.bytes.map { "\(Format.size($0))B" } ?? "?", Self.trialStatus(report),
      ]
    }
    let table = Format.table([["Backup", "Made by", "Records", "Size", "Trial"]] + rows, right: [2, 3])
    for line in table { try CommandOutput.printLine(Terminal.escaped(line)) }
  }

  /// The ids and summaries of the backups, the results of trials, and the ids of backups with damaged pieces. An
  /// unreadable backup has no summary.
  private func backups() async throws -> ([(id: String, summary: BackupSummary?)], [BackupTrialResult], [String]) {
    try await self.target.target.withOpenTarget(nil, profile: self.target.targetProfile, self.options) { place in
      if let file = try await ReadableBackup.singleFile(at: place) { return ([(file.id, file.summary)], [], []) }
      let store = try await BackupStore.open(place)
      let backups = try await store.listBackups().map { entry in
        (id: entry.id, summary: (try? entry.backup.get())?.summary)
      }
      // A damaged profile must not hide the backups.
      let suspects: [String] = (try? await self.target.remembered(self.options).suspects(in: store)) ?? []
      let damaged: [String] = try await BackupHealing(store, suspects: suspects).damagedBackups()
      return (backups, try await BackupTrialResult.all(store), damaged)
    }
  }

  private static func trialStatus(_ report: ListedBackup) -> String {
    if report.isDamaged, report.problem == nil || !report.isReadable { return "damaged" }
    let result = report.problem ?? report.restored.map { "restored \($0.prefix(10))" }
    let loss = report.damagedFiles.map { "lacks data of \(Diagnosis.list($0))" }
    let staleness = report.mayBeStale == true ? StaleBackupReport.label : nil
    return [result, staleness, loss].compactMap(\.self).joined(separator: "; ")
  }
}

/// `btrpc backup verify`
struct BackupVerify: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "verify",
    abstract: "Check all backups at a target, and run a test restore.",
    discussion: """
      EXAMPLES:
        btrpc backup verify /mnt/disk/backups
        btrpc backup verify /mnt/disk/backups --root-key /media/stick/root-key.pem

      The command reads all stored data, and needs no running node. See docs/backups-reference.md#results.
      """)

  @OptionGroup var options: GlobalOptions
  @OptionGroup var target: BackupTargetOptions

  @Argument(help: "The backup to restore (default: the last of each cluster).")
  var id: String?

  @Option(
    help: ArgumentHelp(
      "Space for the test restore (default: $TMPDIR, or /var/tmp).", valueName: "dir"),
    completion: .directory)
  var temporary: String?

  @Option(
    help: ArgumentHelp(
      "Also test the root key or recovery code in this file; - asks.", valueName: "file"),
    completion: .file())
  var rootKey: String?

  @Flag(name: .shortAndLong, help: "Show no progress.")
  var quiet = false

  private struct Report: Encodable {
    var restored: String
    var isWell: Bool
    /// False if the trial could not run. `problem` then gives the reason.
    var hasVerdict: Bool
    /// Whether the restored backup has all data of the files that the cluster had.
    var isComplete: Bool
    var problem: String?
    var damagedBackups: [String]
    var damagedPieces: [String]
    /// Whether the restored backup may lack acknowledged changes.
    var mayBeStale: Bool
    /// All backups that may lack acknowledged changes.
    var staleBackups: [String]
    /// With --root-key: the directories that it does not open.
    var isolatedDirectories: [String]?
    var sitesWithoutParentBackup: [String]?
    /// The backups of further clusters that were restored; nil if there are none.
    var restoredSites: [String]?
  }

  /// The test restore of one cluster's backup.
  private struct Trial: Sendable {
    let id: String
    let summary: BackupSummary
    let outcome: BackupTrialOutcome
  }

  private struct Examination: Sendable {
    let first: Trial
    let sites: [Trial]
    let damage: BackupStore.Damage?
    let stale: [String]
    let closed: ClosedDirectories?
  }

  /// Records the result of the trial in the matching plans of the profile, too, for `btrpc doctor`.
  private func recordTrialInPlans(_ trialResult: BackupTrialResult) {
    // A user who only maintains a disk may have no profile. Clusters of other domains can have the same generation.
    guard let profile = try? self.options.loadProfile(), profile.domain == trialResult.domain else { return }
    let target: RememberedTarget = self.target.remembered(self.options)
    try? BackupPlans.change(self.options.profileDirectory) { plans in
      for index in plans.indices where target.isTarget(of: plans[index]) {
        plans[index].changeResults { memory in
          guard memory.generation == trialResult.generation else { return }
          (memory.lastTrial, memory.trialProblem) = (trialResult.time, trialResult.problem)
          memory.trialObstacle = nil
        }
      }
    }
  }

  /// Runs the trials, and checks all stored data. Needs the store's lock.
  private func examine(
    _ store: BackupStore, isReadOnly: Bool, keys: BackupReaderKeys?, progress: ProgressLine?
  ) async throws -> Examination {
    let (id, backup, _) = try await Self.chooseBackup(self.id, in: store)
    var others: [BackupStore.NamedBackup] = []
    if self.id == nil { others = try await Self.latestOfOtherClusters(than: backup.summary, in: store) }
    var closed: ClosedDirectories?
    if let keys { closed = try await Self.directories(closedTo: keys, in: id, isNamed: self.id != nil, store) }
    let stale: [String] = try await store.readableBackups().filter(\.backup.summary.mayBeStale).map(\.id)
    let first: (outcome: BackupTrialOutcome, damage: BackupStore.Damage?) = try await store.verifyAndTestRestore(
      id, backup, in: self.temporary, isReadOnly: isReadOnly, checksDataWithoutTrial: true, progress: progress)
    var damage: BackupStore.Damage? = first.damage
    var sites: [Trial] = []
    for other in others {
      let next: (outcome: BackupTrialOutcome, damage: BackupStore.Damage?) = try await store.verifyAndTestRestore(
        other.id, other.backup, in: self.temporary, isReadOnly: isReadOnly, checksDataWithoutTrial: false,
        checked: damage, progress: progress)
      damage = next.damage ?? damage
      sites.append(Trial(id: other.id, summary: other.backup.summary, outcome: next.outcome))
    }
    let identity: String? = try? await BackupStoreIdentity.read(at: store.location)
    if let damage { self.target.remembered(self.options).setHasDamage(!damage.backups.isEmpty, of: identity) }
    return Examination(
      first: Trial(id: id, summary: backup.summary, outcome: first.outcome), sites: sites, damage: damage, stale: stale,
      closed: closed)
  }

  func run() async throws {
    let progress: ProgressLine? = .forWork(isQuiet: self.quiet)
    defer { progress?.finish() }
    let keys: BackupReaderKeys? = try self.rootKey.map { try BackupReaderKeys(rootKey: $0) }
    let found: Examination = try await self.target.withStore(self.options) { store in
      try await store.withLockEvenIfReadOnly { isReadOnly in
        try await self.examine(store, isReadOnly: isReadOnly, keys: keys, progress: progress)
      }
    }
    progress?.finish()
    let (id, summary, stale): (String, BackupSummary, [String]) = (found.first.id, found.first.summary, found.stale)
    let (closed, damage): (ClosedDirectories?, BackupStore.Damage?) = (found.closed, found.damage)
    let trials: [Trial] = [found.first] + found.sites
    var hasVerdict: Bool = true
    var problems: [String] = []
    for trial in trials {
      switch trial.outcome {
      case .verdict(let verdict):
        self.recordTrialInPlans(verdict)
        if let text = verdict.problem, !problems.contains(text) { problems.append(text) }
      case .couldNotRun(let obstacle):
        hasVerdict = false
        problems.append(BackupText.trialCouldNotRun(trial.id, obstacle))
      }
    }
    if let loss = damage?.lossText, !problems.contains(where: { $0.hasSuffix(loss) }) { problems.append(loss) }
    let problem: String? = problems.isEmpty ? nil : problems.joined(separator: "; ")
    let report = Report(
      restored: id, isWell: problem == nil, hasVerdict: hasVerdict,
      isComplete: problem == nil && trials.allSatisfy { $0.summary.damagedFiles.isEmpty }, problem: problem,
      damagedBackups: damage?.backups ?? [],
      damagedPieces: damage?.pieces ?? [], mayBeStale: trials.contains { $0.summary.mayBeStale }, staleBackups: stale,
      isolatedDirectories: closed?.isolated.sorted(), sitesWithoutParentBackup: closed?.withoutParentBackup.sorted(),
      restoredSites: found.sites.isEmpty ? nil : found.sites.map(\.id))
    if self.options.json {
      try JSONOutput.print(report)
    } else if let problem = report.problem {
      try CommandOutput.printLine(Terminal.escaped(problem))
      if !report.damagedBackups.isEmpty {
        CommandOutput.printNote(
          "stored data is damaged or missing; 'btrpc backup create' repairs it if the cluster still has it")
      }
    } else {
      let state: String = report.isComplete ? "all backups are complete" : "the backup is incomplete"
      try CommandOutput.printLine(
        Terminal.escaped("\(state); \(report.restored) was restored, and \(DamagedFilesReport.trialResult(summary))"))
      for site in found.sites {
        let result: String = DamagedFilesReport.trialResult(site.summary)
        try CommandOutput.printLine(
          Terminal.escaped("\(site.id) by \(site.summary.process) was restored, and \(result)"))
      }
      for line in keys == nil ? [] : Self.lines(for: closed) { try CommandOutput.printLine(Terminal.escaped(line)) }
    }
    if !self.options.json, !stale.isEmpty {
      try CommandOutput.printLine(
        Terminal.escaped("warning: \(Diagnosis.list(stale)) \(StaleBackupReport.label), and may lack recent changes"))
    }
    if !report.isWell { throw ExitCode.failure }
  }

  /// Throws if the key belongs to another domain. Returns nil if damage has prevented the search.
  ///
  /// - Parameter isNamed: whether to search the run of this backup, instead of the latest backup of each cluster.
  private static func directories(
    closedTo keys: BackupReaderKeys, in id: String, isNamed: Bool, _ store: BackupStore
  ) async throws -> ClosedDirectories? {
    let backups: [ReadableBackup] = try await ReadableBackup.all(in: store).readable
    guard let run = BackupChoice(backups, of: keys.domain, id: id) else {
      throw CommandFailure("the key is not the root key of the domain that \(id) belongs to")
    }
    let choice: BackupChoice = isNamed ? run : BackupChoice(backups, of: keys.domain)
    do { return try await ClosedDirectories(in: BackupTree(keys, choice)) } catch let error as BlocktreeError
      where error.isBackupDamage
    {
      // The check that follows reports damage, and sets it aside.
      return nil
    }
  }

  private static func lines(for closed: ClosedDirectories?) -> [String] {
    guard let closed else { return ["the root key belongs to the domain, but damage has prevented its test"] }
    let exceptions: [String] =
      closed.isolated.sorted().map { "  \($0) is key-isolated, and also needs a profile that has its key" }
      + closed.withoutParentBackup.sorted().map {
        "  \($0) also needs a backup of its parent cluster from the same time, and a profile if it is key-isolated"
      }
    return [exceptions.isEmpty ? "the root key fits" : "the root key fits the domain, but does not open everything:"]
      + exceptions
  }

  /// The latest backup of each other cluster of a backup's domain.
  static func latestOfOtherClusters(than own: BackupSummary, in store: BackupStore) async throws
    -> [BackupStore.NamedBackup]
  {
    let others: [BackupStore.NamedBackup] = try await store.readableBackups().filter {
      $0.backup.summary.domain == own.domain && $0.backup.summary.generation != own.generation
    }
    return Set(others.map { $0.backup.summary.generation }).sorted().compactMap { generation in
      BackupStore.mostRecent(of: others.filter { $0.backup.summary.generation == generation })
    }
  }

  /// The named backup, or the last one of the root cluster. Without that cluster's backups, the last one of the oldest
  /// site. Warns of newer ones that it skips.
  static func chooseBackup(_ id: String?, in store: BackupStore) async throws -> (
    String, StoredBackup, skipsUnreadable: Bool
  ) {
    if let id {
      guard let backup = try await store.backup(id) else {
        throw CommandFailure("\(store.location.storePath) has no backup \(id); see 'btrpc backup list'")
      }
      return (id, backup, false)
    }
    let catalog: BackupCatalog = try await ReadableBackup.all(in: store)
    if let domain = catalog.readable.last?.domain,
      let generation = catalog.readable.filter({ $0.domain == domain }).map(\.generation).min(),
      let best = BackupStore.mostRecent(of: try await store.backups(of: domain, generation: generation))
    {
      let skipped: SkippedBackups = SkippedBackups(in: catalog, used: catalog.readable.filter { $0.id == best.id })
      skipped.printWarnings()
      return (best.id, best.backup, skipped.hasUnreadable)
    }
    SkippedBackups(in: catalog, used: nil).printWarnings()
    throw CommandFailure("\(store.location.storePath) has no readable backup")
  }
}

/// `btrpc backup export`
struct BackupExport: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "export",
    abstract: "Write one backup to a single, complete file.",
    discussion: """
      EXAMPLES:
        btrpc backup export bt:///home/backups saved.backup
        btrpc backup export /mnt/disk/backups - | zstd > saved.zst

      See docs/backups.md#back-up-by-hand.
      """)

  @OptionGroup var options: GlobalOptions
  @OptionGroup var target: BackupTargetOptions

  @Option(help: "The backup (default: the root cluster's last).")
  var id: String?

  @Argument(help: ArgumentHelp("The file to create; - is standard output.", valueName: "file"), completion: .file())
  var file: String

  func run() async throws {
    let (wanted, file) = (self.id, self.file)
    let (id, skipsUnreadable) = try await self.target.withStore(self.options) { store in
      let (id, backup, skipsUnreadable) = try await BackupVerify.chooseBackup(wanted, in: store)
      _ = try await store.export(backup, toFile: file)
      StaleBackupReport.printWarning(id, backup.summary)
      if wanted == nil {
        for site in try await BackupVerify.latestOfOtherClusters(than: backup.summary, in: store) {
          CommandOutput.printNote(
            "the file does not include the cluster of \(site.backup.summary.process); export that with --id \(site.id)")
        }
      }
      return (id, skipsUnreadable)
    }
    if file != "-" { try CommandOutput.printLine(Terminal.escaped("wrote \(id) to \(file)")) }
    BackupTarget.warnIfMeantForOtherMachine(file: file)
    if skipsUnreadable { throw ExitCode.failure }
  }
}
