// SPDX-License-Identifier: Apache-2.0

internal import Trees
internal import BlocktreeClient
internal import BlocktreeSchema

/// Findings about single processes and the connections to them.
extension Diagnosis {
  // MARK: Processes that do not answer

  /// Combines processes of one directory that do not answer for the same reason into one finding.
  static func unresponsive(_ facts: DomainFacts, _ clusters: [DomainFacts.Cluster]) -> [Finding] {
    struct FaultGroup: Hashable {
      var directory: String
      var fault: ConnectionFault
    }
    var kinds: [FaultGroup] = []
    var groups: [FaultGroup: [DomainFacts.Process]] = [:]
    let explained: [String] =
      facts.staleAddresses.filter { $0.source == .profile }.map(\.process) + facts.splits.flatMap(\.former)
      + facts.nodesToUpgrade
    for process in facts.processes where !explained.contains(process.name) && process.leftOutRefusal == nil {
      guard let fault = self.fault(of: process, facts) else { continue }
      // If one process refuses the caller, all processes do. Report this only once.
      let kind = FaultGroup(directory: fault == .callerRefused ? "/" : process.directory, fault: fault)
      if groups[kind] == nil { kinds.append(kind) }
      groups[kind, default: []].append(process)
    }
    var findings = kinds.compactMap { kind -> Finding? in
      guard let processes = groups[kind] else { return nil }
      let cluster = clusters.first { $0.directory == kind.directory }
      let finding: Finding = self.unresponsive(processes, kind.fault, cluster, facts)
      return StrandedSite(processes, kind.fault, facts, clusters)?.addingAdvice(to: finding) ?? finding
    }
    if let problem = facts.dnsProblem {
      findings.append(
        Finding(
          .critical, [], "no node is found by DNS: \(problem)", "correct the records, or the name",
          "btrpc profile dns NAME"))
    }
    return findings
  }

  /// Why a process does not answer; nil if it does.
  static func fault(of process: DomainFacts.Process, _ facts: DomainFacts) -> ConnectionFault? {
    switch process.answer {
    case .failure(let fault): return fault
    case .success(let examination):
      guard case .failure(let error) = examination.status else { return nil }
      switch error.code {
      // A process without a store is not a member yet.
      case .unimplemented: return nil
      // Anonymous callers get no status from any process.
      case .permissionDenied: return facts.isAnonymous ? nil : .callerRefused
      case .deadlineExceeded: return .other("it accepts connections, but does not answer calls")
      default: return .other(error.message.hasSuffix(".") ? String(error.message.dropLast()) : error.message)
      }
    }
  }

  private static func unresponsive(
    _ processes: [DomainFacts.Process], _ fault: ConnectionFault, _ cluster: DomainFacts.Cluster?, _ facts: DomainFacts
  ) -> Finding {
    let names = processes.map(\.name)
    let (isOne, address) = (names.count == 1, self.list(processes.compactMap(\.addresses.first)))
    let subject = "\(self.list(names)) \(isOne ? "does" : "do") not answer"
    let it = isOne ? "it" : "each"
    // Whether the cluster stops if it loses another process. Ask the leader: it may reach a process that cannot be
    // reached from here.
    let isMissed = cluster.map { cluster in
      let missed = Set(cluster.voters.map(\.process)).subtracting(cluster.reachableVoters.map(\.process))
      return cluster.hasLeader && cluster.spareCount == 0 && names.contains(where: missed.contains)
    }
    let warning =
      self.silenceDurationText(of: names, from: cluster)
      + (isMissed == true ? "; \(cluster?.directory ?? "/") stops if it loses another node" : "")
    let severity: Finding.Severity = cluster?.hasLeader == true ? .warning : .critical
    // A private address may belong to another machine here, so the direct error does not show that the node is down.
    let answers: [String] = fault.mayBeReachableByOthers ? processes.compactMap(\.relayAnswer) : []
    let relay: String = answers.isEmpty ? "" : "; \(self.list(answers))"
    func finding(_ why: String, _ remedy: String, _ command: String? = nil) -> Finding {
      var finding: Finding = Finding(severity, names, "\(subject): \(why)\(relay)\(warning)", remedy, command)
      if !answers.isEmpty { finding.addAlternative("if \(it) runs behind NAT, check its connection to the relay") }
      return finding
    }
    let time = Format.time(facts.now, seconds: true)
    switch fault {
    case .refused:
      var stopped: Finding = finding(
        "nothing listens at \(address)", "start \(it) on its machine", "btnode run --dir DIR")
      // A gateway listens only once it has reached its cluster.
      if processes.contains(where: { $0.services.contains("filesystem") && !$0.services.contains("sector") }) {
        stopped.addAlternative("a running gateway may be waiting for a current address in cluster.seeds")
      }
      return stopped
    case .timedOut:
      return finding(
        "no response from \(address)",
        "check that \(it) runs, that its machine still has this address, and that no firewall blocks the way")
    case .noRoute:
      return finding(
        "this machine has no route to \(address)", "check its network, and whether the address has changed", "ip route")
    case .unknownHost:
      return finding(
        "the host name in \(address) is unknown", "check DNS on this machine, or let \(it) publish another address",
        "BLOCKTREE_ADVERTISE=HOST:PORT btnode run --dir DIR")
    case .expired:
      return finding(
        "by the clock of this machine (\(time)) the certificate has expired",
        "if the clock is right, renew \(it) on its machine", "btnode renew --dir DIR --profile PROFILE")
    case .notYetValid:
      return finding(
        "by the clock of this machine (\(time)) the certificate is not valid yet", "set the clock",
        "timedatectl set-ntp true")
    case .callerRefused:
      return Finding(
        .critical, names,
        "\(self.list(names)) \(isOne ? "refuses" : "refuse") your credential: it was removed or replaced, "
          + "for example by a restore",
        "after a restore, the owner must use the new profile that 'btnode restore' has named; otherwise, check the "
          + "clock of the node's machine, and if it is right, have this request certified with an authority's profile",
        "btrpc profile request \(ShellWord.quoted(facts.profileDirectory))")
    case .otherProcess(let other):
      // Homes use the same private addresses, so this process may be running behind a relay that is down.
      if facts.processes.contains(where: { $0.examination == nil && !names.contains($0.name) }) {
        return finding(
          "\(other) is at \(address)",
          "start the other nodes first: \(it) may run in another home, and need a relay")
      }
      return finding(
        "\(other) is at \(address)", "start \(it) on its machine, or remove it if it is lost for good",
        "btrpc node remove \(ShellWord.quoted(names.first ?? ""))")
    case .notInDomain:
      return finding(
        "the program at \(address) is not a node of this domain",
        "check what listens there, and start \(it)")
    case .relayFull:
      return Finding(
        .warning, names, "\(self.list(names)) cannot be reached, because the relay has too many connections",
        "see the relay's log, and raise its setting limits.connections", "btrpc links")
    case .olderRelease(let node): return finding("\(node) is at \(address)", "upgrade \(node)")
    case .noAddress: return finding("no address is known", "start \(it) on its machine", "btnode run --dir DIR")
    case .other(let why) where facts.processes.count == 1:
      // Without a store, a process cannot check callers, and refuses them.
      return finding(
        why,
        "see its log; if it has no store, and no other node has the data, put the store back or restore a backup",
        "btnode restore --dir DIR --from BACKUPS --root-key -")
    case .other(let why)
    where processes.first?.directory != "/" && facts.clusters.contains(where: { $0.directory == "/" && $0.hasLeader }):
      // A site refuses outside callers while it cannot ask its parent about them.
      return finding(
        why,
        "see the log of \(isOne ? "the node" : "each"); if you have given up a restore of the parent cluster, restart \(it)"
      )
    case .other(let why): return finding(why, "see the log of \(isOne ? "the node" : "each")")
    }
  }

  /// One finding for each directory, which names all its outdated nodes.
  static func outdatedNodes(_ facts: DomainFacts) -> [Finding] {
    Dictionary(grouping: facts.nodesToUpgrade, by: DomainFacts.Process.directory).sorted { $0.key < $1.key }.map {
      let (nodes, isOne): ([String], Bool) = ($0.value, $0.value.count == 1)
      return Finding(
        .critical, nodes,
        "\(nodes.joined(separator: ", ")) \(isOne ? "runs" : "run") an older release, and \(isOne ? "needs" : "need") "
          + "an upgrade",
        "install this release there, and restart \(isOne ? "the node" : "each node")")
    }
  }

  /// The way back if no process runs.
  static func silentDomain(_ facts: DomainFacts) -> [Finding] {
    let isSilent: Bool = facts.processes.allSatisfy { LostNodes.isDown($0) }
    guard isSilent, !facts.processes.isEmpty, facts.staleAddresses.isEmpty else { return [] }
    return [
      Finding(
        .info, [], "the profile may lack the address of a running node",
        "if a node has moved, or was restored, or only stores data, save its address", "btrpc profile address HOST:PORT"
      ),
      Finding(
        .info, [], "no node answers; one that cannot start names the next step in its log",
        "only if no node has its data any more, restore a backup", LostNodes.rootRestoreCommand),
    ]
  }

  /// How long the leader has not heard from any of these processes, if that is at least two days.
  private static func silenceDurationText(of names: [String], from cluster: DomainFacts.Cluster?) -> String {
    let silences = (cluster?.view.members ?? []).filter { $0.hasProgress && names.contains($0.process) }
      .map(\.progress.silenceMs)
    guard silences.count == names.count, let least = silences.min(), least >= 2 * 86_400_000 else { return "" }
    return ", and has not for \(least / 86_400_000) days"
  }

  // MARK: Processes that answer

  static func certificates(_ facts: DomainFacts) -> [Finding] {
    var findings: [Finding] = []
    if let reminder = facts.expiryReminder {
      findings.append(Finding(.warning, [], reminder.problem, reminder.remedy, reminder.command))
    }
    for process in facts.processes {
      guard let examination = process.examination, facts.now >= examination.certificateWarningStart else { continue }
      let day = "\(examination.certificateEnd)".prefix(10)
      findings.append(
        Finding(
          .warning, [process.name], "the certificate of \(process.name) ends on \(day)", "renew it on its machine",
          "btnode renew --dir DIR --profile PROFILE"))
    }
    return findings
  }

  private static let failingJobsPerProcessMax: Int = 32

  static func failingJobs(_ facts: DomainFacts) -> [Finding] {
    facts.processes.flatMap { process -> [Finding] in
      (process.status?.failingJobs ?? []).prefix(self.failingJobsPerProcessMax).map { job -> Finding in
        let since: String = Format.time(Timestamp(seconds: facts.now.seconds - Int64(job.durationSeconds), fraction: 0))
        let problem: String = "\(job.name) has been failing on \(process.name) since \(since)"
        return job.lastError.isEmpty
          ? Finding(.warning, [process.name], problem, "an owner can see the error", "btrpc doctor")
          : Finding(.warning, [process.name], "\(problem): \(job.lastError)", "fix the cause; the node retries")
      }
    }
  }

  /// A larger difference means that a clock is wrong: clocks synchronised over the network differ by milliseconds.
  private static let clockDifferenceMax = Duration.seconds(2)

  /// Finds wrong clocks. The clock that most others agree with counts as right.
  static func wrongClocks(_ facts: DomainFacts) -> [Finding] {
    struct ClockReading {
      var name: String?
      var lead: Duration
      var uncertainty: Duration

      func agrees(with other: ClockReading) -> Bool {
        let apart = self.lead - other.lead
        return max(apart, .zero - apart) <= Diagnosis.clockDifferenceMax + self.uncertainty + other.uncertainty
      }
    }
    let told = facts.processes.compactMap { process in
      process.examination?.clock.map { ClockReading(name: process.name, lead: $0.lead, uncertainty: $0.uncertainty) }
    }
    let readings = [ClockReading(name: nil, lead: .zero, uncertainty: .zero)] + told
    let right = readings.filter { reading in readings.count { $0.agrees(with: reading) } * 2 > readings.count }
    let command = "timedatectl set-ntp true"
    func apart(_ first: ClockReading, _ second: ClockReading) -> String {
      Format.duration(max(first.lead - second.lead, second.lead - first.lead))
    }
    guard let reference = right.first else {
      guard let low = readings.min(by: { $0.lead < $1.lead }), let high = readings.max(by: { $0.lead < $1.lead }) else {
        return []
      }
      let names = [low, high].map { $0.name ?? "this machine" }
      return [
        Finding(
          .warning, [low, high].compactMap(\.name), "the clocks of \(self.list(names)) are \(apart(low, high)) apart",
          "set the wrong clock", command)
      ]
    }
    return readings.filter { reading in !right.contains { $0.name == reading.name } }.map { reading in
      let side = reading.lead < reference.lead ? "behind" : "ahead of"
      return Finding(
        .warning, [reading.name].compactMap { $0 },
        "the clock of \(reading.name ?? "this machine") is \(apart(reading, reference)) \(side) the others",
        reading.name == nil ? "set it" : "set it, on that machine", command)
    }
  }

  static func releaseMismatches(_ facts: DomainFacts) -> [Finding] {
    let members = facts.processes.compactMap { process in process.status.map { (process.name, $0.release) } }
    let releases = Dictionary(grouping: members, by: \.1).sorted { $0.key > $1.key }
    guard releases.count > 1 else {
      guard let release = releases.first?.key, release != facts.release else { return [] }
      return [
        Finding(
          .info, [], "btrpc has release \(facts.release), but the nodes have \(release)",
          "install the newer release everywhere")
      ]
    }
    let parts = releases.map { "\(self.list($0.value.map(\.0))) of \($0.key)" }
    return [
      Finding(
        .warning, members.map(\.0), "nodes are of different releases: \(parts.joined(separator: "; "))",
        "install the newest release everywhere, and restart one node after the other", "btnode run --dir DIR")
    ]
  }

  /// Processes with the sector service that have not become members yet.
  static func awaitingMembership(_ facts: DomainFacts) -> [Finding] {
    facts.processes.filter { process in
      guard case .failure(let error)? = process.examination?.status, process.services.contains("sector") else {
        return false
      }
      return error.code == .unimplemented
    }.map {
      Finding(
        .info, [$0.name], "\($0.name) is waiting to become a member of its cluster", "if that takes long, see its log")
    }
  }

  static func relayedProcesses(_ facts: DomainFacts) -> [Finding] {
    facts.processes.compactMap { process in
      guard case .relayed(let relay)? = process.examination?.connectionRoute,
        !facts.staleAddresses.contains(where: { $0.process == process.name })
      else { return nil }
      let address = process.addresses.first ?? "its address"
      return Finding(
        .info, [process.name],
        "\(process.name) can only be reached through \(relay ?? "another node"), which is slower",
        "to connect directly, allow connections to \(address) in its firewall")
    }
  }
}
