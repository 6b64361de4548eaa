// SPDX-License-Identifier: Apache-2.0

package import Trees
package import BlocktreeClient
internal import BlocktreeSchema
private import Synchronization
internal import Trust

/// Queries all processes of a domain that it can find. Each query has its own timeout, and queries run in parallel
/// where possible. Changes nothing.
package struct DomainExamination: Sendable {
  /// The timeout of a query, unless the user has set a shorter one.
  package static let queryTimeoutMax = Duration.seconds(3)
  /// A second attempt to reach a process has this long, which is enough for round trips of 1.5 seconds.
  package static let slowLinkTimeoutMax: Duration = .seconds(8)
  private static let secondAttemptDelay: Duration = .seconds(1)
  /// The time limit for finding processes. It matters where many sites are silent.
  private static let searchTimeout = Duration.seconds(30)
  /// A relay handles a limited number of requests of one user at a time.
  private static let concurrentQueriesMax: Int = 48
  private static let processCountMax = 4_000

  private var client: Client
  /// The directory at which the search for processes begins.
  let start: RemotePath
  let queryTimeout: Duration
  private let slowLinkTimeout: Duration

  package init(client: Client, start: RemotePath) {
    self.queryTimeout = min(client.timeout ?? Self.queryTimeoutMax, Self.queryTimeoutMax)
    self.slowLinkTimeout = min(client.timeout ?? Self.slowLinkTimeoutMax, Self.slowLinkTimeoutMax)
    (self.client, self.start) = (client, start)
    self.client.timeout = self.queryTimeout
  }

  /// The facts, and sentences that say which parts were not examined.
  package struct Result: Sendable {
    package var facts: DomainFacts
    package var omissions: [String] = []
  }

  /// Examines the domain, and also asks for the connections between its processes.
  package func status(profileDirectory: String) async -> DomainStatus {
    let result = await self.run(profileDirectory: profileDirectory)
    var status = DomainStatus(result.facts, domain: self.client.domain)
    status.omissions = result.omissions
    await status.addLinks(self.client)
    return status
  }

  package func run(profileDirectory: String) async -> Result {
    var facts = DomainFacts(now: .now, release: Release.name, processes: [])
    facts.profileDirectory = profileDirectory
    facts.isAnonymous = self.client.profile.path == nil
    facts.caller = self.client.profile.path
    facts.profileHome = self.client.cluster.home
    facts.expiryReminder = self.client.profile.expiryReminder()
    var omissions: [String] = []
    do { facts.backups = try BackupPlans.read(profileDirectory) } catch {
      omissions.append("backups were not checked: \(ErrorText.sentence(for: error))")
    }
    let folders: [String] = (facts.backups ?? []).map(\.target).filter { $0.hasPrefix("/") }
    facts.backupDisks = await Self.disks(of: folders, within: self.queryTimeout)
    let scheduledPlans: [BackupPlan] = facts.backups ?? []
    async let dependentTargets: [Finding] = BackupTargetRule.findings(in: scheduledPlans, self.client)
    async let looked = self.lookForProcesses()
    // Query the profile's processes even if no other process can be found.
    let known: [DomainFacts.Process] = await self.examineKnownProcesses()
    let (found, gap, dnsProblem, keyless, search) = await looked
    async let stored: (credentials: [VerifiedCredential], gap: String?) = self.storedCredentials(search)
    facts.keylessDirectories = keyless
    facts.nodeOnlyKeys = search.nodeOnlyKeys.sorted().map { "\($0)" }
    var processes = Self.updatedFromCredentials(known, found)
    processes += await self.examine(found.filter { !Self.contains(processes, $0) })
    // Members know each other, even if they have no leader and the directory cannot be read.
    for _ in 0..<2 {
      let others = Self.reportedMembers(processes).filter { !Self.contains(processes, $0) }
      if others.isEmpty { break }
      processes += await self.examine(others)
    }
    if processes.count >= Self.processCountMax {
      omissions.append(
        "only \(Self.processCountMax) nodes were checked; name a directory to check the nodes below it")
    } else if let gap {
      omissions.append("not all directories were searched for nodes: \(gap)")
    }
    facts.processes = processes.sorted { $0.name < $1.name }
    // Wait for an election, which takes less than a second, and for a storage-only winner to hand over.
    let awaitsHandover: Bool = !Diagnosis.keylessLeaders(facts, facts.clusters).isEmpty
    if awaitsHandover || facts.clusters.contains(where: { !$0.hasLeader && $0.spareCount >= 0 }) {
      try? await Task.sleep(for: .seconds(awaitsHandover ? 2 : 1))
      let targets = facts.processes.map { QueryTarget(path: $0.path, addresses: $0.addresses, services: $0.services) }
      facts.processes = await self.examine(targets).sorted { $0.name < $1.name }
    }
    if facts.processes.allSatisfy({ $0.examination == nil }) { facts.dnsProblem = dnsProblem }
    facts.revokedNodes = await self.revokedNodes(among: facts.processes)
    let reached: DomainFacts = facts
    async let stale: [StaleAddress] = StaleAddress.find(in: reached, self.client, within: self.queryTimeout)
    async let splits: [ClusterSplit] = ClusterSplit.find(in: reached, self.client, within: self.queryTimeout)
    let directoriesWithLeader = facts.clusters.filter(\.hasLeader).map(\.directory)
    async let spaceLimits = ClusterListing.spaceLimits(in: directoriesWithLeader, self.client)
    async let deletions = ClusterListing.earlyDeletions(in: directoriesWithLeader, self.client)
    async let root: AccessReport? = directoriesWithLeader.isEmpty ? nil : try? self.client.access(to: "/")
    async let isRestricted: Bool = directoriesWithLeader.isEmpty ? false : self.isRefusedAsRootOwner()
    async let isolated: [String] = self.keyIsolated(among: reached.keylessSites)
    async let demoted: [String] = self.demotedNodes(in: reached)
    let tasks = await ClusterListing.tasks(in: facts.clusters.map(\.directory), self.client)
    facts.tasks = tasks.items
    (facts.splits, facts.isolatedKeylessSites) = await (splits, isolated)
    facts.staleAddresses = await stale
    facts.dependentBackupTargets = await dependentTargets
    facts.demotedNodes = await demoted
    facts.isOpenToAnonymous = await root?.anonymous.mayEnter ?? false
    facts.spaceLimits = await spaceLimits.items ?? []
    facts.earlyDeletions = await deletions.items ?? []
    omissions += await spaceLimits.omissions + deletions.omissions + tasks.omissions
    facts.credentials = await stored.credentials
    if let info = await root?.info, let rules = AccessRules(info) {
      facts.lockedRoot = LockedRoot(rules, callers: facts.credentials.map(\.identity))
    }
    if gap == nil, let unread = await stored.gap { omissions.append("not all certificates were checked: \(unread)") }
    facts.gaps = omissions
    facts.isRestricted = await isRestricted
    if !facts.isRestricted { facts.owner = self.client.profile.person }
    if facts.isAnonymous {
      omissions.append("only reachability was checked, as nodes tell more only to callers with a credential")
    } else if tasks.items == nil, tasks.omissions.isEmpty, !facts.clusters.isEmpty {
      omissions.append("background tasks were not checked, as only owners may see them")
    }
    if facts.isRestricted { omissions.append("directories that you may not list were not searched for nodes") }
    return Result(facts: facts, omissions: omissions)
  }

  private func storedCredentials(_ search: TreeSearch.Findings) async -> (
    credentials: [VerifiedCredential], gap: String?
  ) {
    if self.client.profile.path == nil { return ([], nil) }
    do {
      let list: CredentialListing.Result = try await CredentialListing(self.client, nil).read(search, below: self.start)
      let gap: String? = list.gaps.first { LookupFailure($0.error) == .unknown }.map {
        ErrorText.sentence(for: $0.error, about: $0.path.text)
      }
      return (list.rows.compactMap(\.file?.credential), gap)
    } catch {
      return ([], ErrorText.sentence(for: error))
    }
  }

  private func revokedNodes(among processes: [DomainFacts.Process]) async -> [String] {
    let members: [DomainFacts.Process] = processes.filter { $0.status != nil }
    let revoked: Mutex<[String]> = Mutex([])
    try? await Parallel.forEach(members, limit: Self.concurrentQueriesMax) { member in
      guard await self.client.isRevoked(member.name, at: member.addresses, within: self.queryTimeout) else { return }
      revoked.withLock { $0.append(member.name) }
    }
    return revoked.withLock { $0.sorted() }
  }

  private func keyIsolated(among directories: [String]) async -> [String] {
    let isolated: Mutex<[String]> = Mutex([])
    try? await Parallel.forEach(directories, limit: Self.concurrentQueriesMax) { directory in
      if (try? await self.client.stat(directory))?.isCutOff == true { isolated.withLock { $0.append(directory) } }
    }
    return isolated.withLock { $0.sorted() }
  }

  /// Skips directories that cannot be read: other findings explain that.
  private func demotedNodes(in facts: DomainFacts) async -> [String] {
    guard facts.clusters.contains(where: \.hasLeader) else { return [] }
    let keyless: [DomainFacts.Process] = facts.processes.filter { facts.hasKeys($0.name) == false }
    let nodes: Mutex<[String]> = Mutex([])
    try? await Parallel.forEach(Set(keyless.map(\.directory)).sorted(), limit: Self.concurrentQueriesMax) { directory in
      let holders: [String] = (try? await self.client.stat(directory))?.readcaps ?? []
      let found: [String] = keyless.filter { $0.directory == directory && holders.contains($0.name) }.map(\.name)
      nodes.withLock { $0 += found }
    }
    return nodes.withLock { $0.sorted() }
  }

  /// Only the owner of `/` may list its tasks, and all directories. A search cannot tell other callers whether it has
  /// missed a process, because that would reveal the contents of private directories.
  private func isRefusedAsRootOwner() async -> Bool {
    do {
      _ = try await self.client.tasks(at: "/")
      return false
    } catch {
      return (error as? BlocktreeError)?.code == .permissionDenied
    }
  }

  /// Does not wait for a folder on a network disk that hangs.
  private static func disks(of folders: [String], within limit: Duration) async -> [String: DiskSet] {
    if folders.isEmpty { return [:] }
    let (results, continuation) = AsyncStream.makeStream(of: [String: DiskSet].self)
    let timer: Task<Void, any Error> = Task {
      try await Task.sleep(for: limit)
      continuation.finish()
    }
    defer { timer.cancel() }
    Task {
      let disks: [String: DiskSet]? = try? await LocalFile.onThread {
        folders.reduce(into: [:]) { $0[$1] = DiskSet(holding: $1) }
      }
      continuation.yield(disks ?? [:])
    }
    return await results.first { _ in true } ?? [:]
  }

  // MARK: Processes

  /// A process to query.
  private struct QueryTarget: Sendable {
    var path: String?
    var addresses: [String]
    var services: [String] = []
  }

  /// The profile's processes. If none of its own cluster answers, also the remembered members that do, such as
  /// storage-only nodes.
  private func examineKnownProcesses() async -> [DomainFacts.Process] {
    let listed: [DomainFacts.Process] = await self.examine(Self.targets(self.client.profile.startingPoints))
    let home: String = self.client.cluster.home.description
    if listed.contains(where: { $0.examination != nil && $0.directory == home }) { return listed }
    let remembered: [QueryTarget] = Self.targets(MemberMemory(self.client.profile)?.remembered ?? [])
    let others: [DomainFacts.Process] = await self.examine(remembered.filter { !Self.contains(listed, $0) })
    return listed + others.filter { $0.examination != nil }
  }

  private static func targets(_ points: [Profile.StartingPoint]) -> [QueryTarget] {
    var places: [QueryTarget] = []
    for point in points {
      let path = point.path?.description
      if path != nil, let index = places.firstIndex(where: { Self.haveEqualBytes($0.path, path) }) {
        places[index].addresses.append("\(point.address)")
      } else {
        places.append(QueryTarget(path: path, addresses: ["\(point.address)"]))
      }
    }
    return places
  }

  private func examine(_ targets: [QueryTarget]) async -> [DomainFacts.Process] {
    await withTaskGroup(of: DomainFacts.Process.self) { tasks in
      var processes: [DomainFacts.Process] = []
      for (index, place) in targets.prefix(Self.processCountMax).enumerated() {
        if index >= Self.concurrentQueriesMax, let process = await tasks.next() { processes.append(process) }
        tasks.addTask {
          let answer = await self.answer(of: place)
          var process: DomainFacts.Process = DomainFacts.Process(
            path: (try? answer.get())?.process ?? place.path, addresses: place.addresses, services: place.services,
            answer: answer)
          if case .failure = answer {
            process.relayAnswer = self.client.relayAnswer(about: place.path, at: place.addresses)
          }
          return process
        }
      }
      return await tasks.reduce(into: processes) { $0.append($1) }
    }
  }

  /// A slow direct connection may finish while the first attempt goes on to a relay.
  private func answer(of target: QueryTarget) async -> Swift.Result<ProcessExamination, ConnectionFault> {
    async let slow: ProcessExamination? = self.examineOverSlowLink(target)
    let first: Swift.Result<ProcessExamination, ConnectionFault> = await self.client.examineProcess(
      target.path, at: target.addresses, within: self.queryTimeout)
    guard case .failure(.timedOut) = first, let second = await slow else { return first }
    return .success(second)
  }

  private func examineOverSlowLink(_ target: QueryTarget) async -> ProcessExamination? {
    guard self.slowLinkTimeout > self.queryTimeout, (try? await Task.sleep(for: Self.secondAttemptDelay)) != nil,
      let found = try? await self.client.examineProcess(nil, at: target.addresses, within: self.slowLinkTimeout).get()
    else { return nil }
    return target.path == nil || Self.haveEqualBytes(target.path, found.process) ? found : nil
  }

  private static func contains(_ processes: [DomainFacts.Process], _ target: QueryTarget) -> Bool {
    processes.contains { self.haveEqualBytes($0.path, target.path) }
  }

  /// Compares bytes: processes whose names look equal may differ.
  private static func haveEqualBytes(_ path: String?, _ other: String?) -> Bool {
    path.map { Array($0.utf8) } == other.map { Array($0.utf8) }
  }

  /// The profile's processes, with the details from their credentials. Leaves out a silent one whose credential was
  /// removed, and one that has moved, so that it is queried again at its new address.
  private static func updatedFromCredentials(
    _ known: [DomainFacts.Process], _ found: [QueryTarget]
  ) -> [DomainFacts.Process] {
    let directories = Set(found.compactMap { $0.path.map(DomainFacts.Process.directory) })
    return known.compactMap { process in
      guard let place = found.first(where: { process.path != nil && self.haveEqualBytes($0.path, process.path) }) else {
        let isGone = process.examination == nil && process.path != nil && directories.contains(process.directory)
        return isGone ? nil : process
      }
      let isDialled: Bool = process.examination?.connectionRoute == .dialled
      guard isDialled || place.addresses.allSatisfy(process.addresses.contains) else { return nil }
      var process = process
      (process.services, process.addresses) = (place.services, place.addresses)
      return process
    }
  }

  /// The members that the queried processes name.
  private static func reportedMembers(_ processes: [DomainFacts.Process]) -> [QueryTarget] {
    var places: [QueryTarget] = []
    for member in processes.compactMap(\.status).flatMap(\.members) where !member.process.isEmpty {
      if places.contains(where: { self.haveEqualBytes($0.path, member.process) }) { continue }
      places.append(QueryTarget(path: member.process, addresses: member.addresses, services: ["sector"]))
    }
    return places
  }

  // MARK: Directories

  /// Finds the processes of each directory that may have some.
  private func lookForProcesses() async -> (
    processes: [QueryTarget], gap: String?, dnsProblem: String?, keyless: [KeylessDirectory],
    search: TreeSearch.Findings
  ) {
    let (start, found): (TreePath, TreeSearch.Findings)
    do {
      start = try self.client.parsedPath(self.start.text)
      found = try await self.search(from: start)
    } catch {
      return ([], ErrorText.sentence(for: error, about: self.start.text), nil, [], TreeSearch.Findings())
    }
    var gap: String?
    var directories: Set<TreePath> = Set([start] + found.credentials.keys.compactMap(\.parent))
    var keyless: [KeylessDirectory] = []
    for (path, error) in found.failures.sorted(by: { $0.key < $1.key }) {
      let text: String = self.start.inSameForm(path).text
      if let directory = await KeylessDirectory(text, after: error, self.client) { keyless.append(directory) }
      if gap == nil, LookupFailure(error) == .unknown || path == start && LookupFailure(error) == .absent {
        gap = ErrorText.sentence(for: error, about: text)
      }
      // If the directory's own processes do not answer, those of its parent cluster know them.
      let isSilent: Bool = error.code == .unavailable || error.code == .deadlineExceeded
      if isSilent, directories.count < Self.processCountMax { directories.insert(path) }
    }
    let results: Mutex<(processes: [QueryTarget], gap: String?)> = Mutex(([], gap))
    try? await Parallel.forEach(directories.sorted(), limit: Self.concurrentQueriesMax) { directory in
      do {
        let processes: [QueryTarget] = try await self.findProcesses(in: self.start.inSameForm(directory))
        results.withLock { $0.processes += processes }
      } catch {
        guard LookupFailure(error) == .unknown else { return }
        results.withLock { $0.gap = $0.gap ?? ErrorText.sentence(for: error, about: "\(directory)") }
      }
    }
    let (processes, firstGap): ([QueryTarget], String?) = results.withLock { $0 }
    return (processes, firstGap, found.failures.values.first { $0.metadata["dns"] != nil }?.message, keyless, found)
  }

  /// Looking for lost keys reads all directories of a cluster. One that is large, and not down, gets more time.
  private func search(from start: TreePath) async throws -> TreeSearch.Findings {
    var client: Client = self.client
    let found: TreeSearch.Findings = try await TreeSearch(
      client, for: .credentialsAndLostKeys, within: Self.searchTimeout
    ).run(from: [start])
    guard let slow = found.failures.filter({ $0.value.code == .deadlineExceeded }).keys.min(),
      try await TreeSearch(client, for: .credentials).runInOneCluster(from: slow).failures.isEmpty
    else { return found }
    client.timeout = Self.searchTimeout
    return try await TreeSearch(client, for: .credentialsAndLostKeys, within: Self.searchTimeout * 2).run(from: [start])
  }

  private func findProcesses(in directory: RemotePath) async throws -> [QueryTarget] {
    try await self.client.find(.contained, service: nil, scope: directory.text).found.processes.filter {
      !$0.isProgram
    }.map {
      QueryTarget(path: $0.path, addresses: $0.addresses, services: $0.services)
    }
  }
}
