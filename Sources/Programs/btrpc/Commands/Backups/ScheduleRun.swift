// SPDX-License-Identifier: Apache-2.0

internal import Administration
internal import Backups
internal import BlocktreeClient
internal import Trees
internal import Trust

/// Runs one schedule for each cluster that it covers, and records the results in the profile. A cluster that fails does
/// not stop the others.
struct ScheduleRun: Sendable {
  let plan: BackupPlan
  let client: Client
  let options: GlobalOptions

  /// The results of one cluster.
  private struct Outcome {
    var memory: BackupPlan.LastResults
    /// Whether the work was interrupted by an error.
    var isAborted: Bool = false

    var hasSucceeded: Bool { !self.isAborted && self.memory.trialProblem == nil && self.memory.trialObstacle == nil }
  }

  /// Prints all errors of the work.
  ///
  /// - Returns: whether all of it has succeeded.
  func run() async throws -> Bool {
    do {
      guard let target = BackupTarget(argument: self.plan.target) else {
        throw CommandFailure("\(self.plan.target) is not a target")
      }
      let remembered: RememberedTarget = .init(
        target, targetProfile: self.plan.targetProfile, profile: self.options.profileDirectory)
      return try await target.withOpenTarget(self.client, profile: self.plan.targetProfile, self.options) { place in
        let store: BackupStore = try await remembered.open(place, for: self.client.profile.domain, .existing)
        return try await self.runClusters(store, remembered)
      }
    } catch {
      let problem: String = try self.report(error, at: self.plan.target)
      try self.record { plan in plan.changeResults { $0.problem = problem } }
      return false
    }
  }

  private func runClusters(_ store: BackupStore, _ target: RememberedTarget) async throws -> Bool {
    var top: ClusterClient = self.client.cluster
    if let path = self.plan.path { top = try await self.client.cluster(serving: path) }
    var checked: BackupStore.Damage?
    guard let own = try await self.work(on: .success(top), self.plan, self.plan.target, store, target, &checked) else {
      return true
    }
    try self.record { plan in
      // The run, and readers beside it, have recorded damage already.
      let damagedStores: Set<String>? = plan.memory.damagedStores
      plan.memory = own.memory
      plan.memory.damagedStores = damagedStores
    }
    guard self.plan.path == nil else { return own.hasSucceeded }
    let search: SiteSearch
    do {
      search = try await SiteSearch(below: top, except: self.plan.exceptions, self.client)
    } catch {
      // Do not report an unreachable cluster twice.
      if own.isAborted, error is BlocktreeError { return false }
      throw error
    }
    let haveSitesSucceeded: Bool = try await self.runSites(search, store, target, &checked)
    return own.hasSucceeded && haveSitesSucceeded
  }

  private func runSites(
    _ search: SiteSearch, _ store: BackupStore, _ target: RememberedTarget, _ checked: inout BackupStore.Damage?
  ) async throws -> Bool {
    var known: [BackupPlan.Site] = self.plan.sites ?? []
    if known.isEmpty {
      // A new schedule knows no sites yet, but its target may.
      known = try await search.hiddenSites(in: store, of: self.client.profile.domain, except: self.plan.exceptions)
        .map { BackupPlan.Site($0, since: Timestamp.now.seconds) }
    }
    var entries: [BackupPlan.Site] = search.sites.map { site in
      known.first { $0.directory == site.path } ?? BackupPlan.Site(site.path, since: Timestamp.now.seconds)
    }
    // A site below an unreachable one is missing, too. Any other site that is no longer listed was drained.
    let listed: Set<TreePath> = Set(search.sites.map(\.path) + self.plan.exceptions)
    var hidden: [BackupPlan.Site] = []
    for var entry in known {
      guard let directory = entry.directory, !listed.contains(directory),
        let parent = search.unlisted.first(where: { $0.isAncestor(of: directory) })
      else { continue }
      let error: CommandFailure = CommandFailure("this site cannot be found, because \(parent) does not answer")
      entry.memory.problem = try self.report(error, at: self.label(entry))
      hidden.append(entry)
    }
    var hasSucceeded: Bool = hidden.isEmpty
    for (index, site) in search.sites.enumerated() {
      let label: String = self.label(entries[index])
      let storesTarget: Bool = try await store.isStored(by: site.generation, of: self.client.profile.domain)
      if storesTarget, !entries[index].storesTarget {
        CommandOutput.printError(Terminal.escaped("btrpc: warning: \(label): \(BackupText.siteStoresTarget)"))
      }
      entries[index].storesTarget = storesTarget
      if storesTarget { continue }
      let plan: BackupPlan = self.plan.plan(for: entries[index])
      guard let outcome = try await self.work(on: site.cluster, plan, label, store, target, &checked) else { break }
      entries[index].memory = outcome.memory
      if !outcome.hasSucceeded { hasSucceeded = false }
    }
    let all: [BackupPlan.Site] = entries + hidden
    try self.record { $0.sites = all.isEmpty ? nil : all }
    return hasSucceeded
  }

  private func label(_ site: BackupPlan.Site) -> String { "\(self.plan.target): \(site.path)" }

  /// Performs the tasks that are due for one cluster.
  ///
  /// - Returns: nil if another program has locked the target.
  private func work(
    on cluster: Result<ClusterClient, any Error>, _ plan: BackupPlan, _ label: String, _ store: BackupStore,
    _ target: RememberedTarget, _ checked: inout BackupStore.Damage?
  ) async throws -> Outcome? {
    let work: BackupPlanRun = BackupPlanRun(plan: plan, target: target, now: .now) { line in
      try? CommandOutput.printLine(Terminal.escaped("\(label): \(line)"))
    }
    do {
      let (memory, clean): (BackupPlan.LastResults, BackupStore.Damage?) = try await work.run(
        try cluster.get(), self.client, store, checked: checked)
      checked = clean
      return Outcome(memory: memory)
    } catch let error as BlocktreeError where error.reason == .locked {
      try CommandOutput.printLine(Terminal.escaped("\(label): another machine is making this backup"))
      return nil
    } catch {
      var memory: BackupPlan.LastResults = plan.memory
      memory.problem = try self.report(error, at: label)
      return Outcome(memory: memory, isAborted: true)
    }
  }

  /// Prints an error and returns its text. Throws an error that must end the command.
  private func report(_ error: any Error, at label: String) throws -> String {
    if error is CancellationError || error is PipeClosed { throw error }
    let line: String = ErrorText.sentence(for: error)
    CommandOutput.printError(Terminal.escaped("btrpc: \(label): ") + line)
    return line
  }

  /// Finds the plan again, because the user may have changed the plans meanwhile.
  private func record(_ change: (inout BackupPlan) -> Void) throws {
    try BackupPlans.change(self.options.profileDirectory) { plans in
      for index in plans.indices where plans[index].hasSameClusterAndTarget(as: self.plan) { change(&plans[index]) }
    }
  }
}
