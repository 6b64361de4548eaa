// SPDX-License-Identifier: Apache-2.0

internal import Trees
internal import BlocktreeClient
internal import BlocktreeSchema

/// Converts the facts of `btrpc doctor` to the page's model.
extension DomainStatus {
  package init(_ facts: DomainFacts, domain: String) {
    self.init(domain: domain, time: facts.now)
    let clusters = facts.clusters
    var directories: [String] = []
    for process in facts.processes where !directories.contains(where: { $0.utf8.elementsEqual(process.directory.utf8) })
    {
      directories.append(process.directory)
    }
    self.clusters = directories.sorted { $0.utf8.lexicographicallyPrecedes($1.utf8) }.map { directory in
      let processes = facts.processes.filter { $0.directory.utf8.elementsEqual(directory.utf8) }
      let cluster = clusters.first { $0.directory.utf8.elementsEqual(directory.utf8) }
      return Cluster(directory, processes, cluster)
    }
    self.findings = Diagnosis(facts).findings.map {
      Finding(
        health: Health($0.severity), problem: $0.problem, remedy: $0.remedy, command: $0.command,
        alternatives: $0.alternatives)
    }
    self.tasks = facts.tasks
  }

  /// The maximum number of processes to ask for their connections.
  private static let queriedProcessCountMax = 64
  /// The maximum number of connections shown for one process.
  private static let linkCountMaxPerProcess = 200

  /// Adds relayed connections, those that were not established by dialling, and the number of relayed bytes. Only
  /// owners may see them.
  mutating func addLinks(_ client: Client) async {
    let names = self.clusters.flatMap(\.processes).filter { $0.problem == nil }.map(\.name).prefix(
      Self.queriedProcessCountMax)
    let lists = await withTaskGroup(of: ConnectionList?.self) { group in
      for name in names { group.addTask { try? await client.connections(of: name) } }
      var lists: [ConnectionList] = []
      for await list in group { if let list { lists.append(list) } }
      return lists.sorted { $0.process < $1.process }
    }
    guard !lists.isEmpty else { return }
    var links: [Link] = []
    for list in lists {
      links += Self.links(list).prefix(Self.linkCountMaxPerProcess)
      self.relayedByteCount &+= list.relayedByteCount
    }
    self.links = links
  }

  private static func links(_ list: ConnectionList) -> [Link] {
    var links: [Link] = []
    for tunnel in list.tunnels {
      let ends = "\(tunnel.caller) to \(tunnel.target)"
      links.append(
        Link(
          process: list.process, peer: ends, kind: "relayed for them", byteCount: tunnel.byteCount, age: tunnel.age))
    }
    for link in list.connections where link.kind != .accepted && link.kind != .dialled {
      let kind =
        switch link.kind {
        case .kept: "kept open, to be called back"
        case .reversed: "called back"
        case .relayed: "through \(link.relay ?? "another node")"
        case .accepted, .dialled: link.kind.rawValue
        }
      links.append(
        Link(
          process: list.process, peer: link.peer ?? "(anonymous)", kind: kind,
          byteCount: link.sentByteCount &+ link.receivedByteCount, age: link.age))
    }
    return links
  }
}

extension DomainStatus.Health {
  fileprivate init(_ severity: Finding.Severity) {
    self =
      switch severity {
      case .critical: .failed
      case .warning: .warning
      case .info: .well
      }
  }
}

extension DomainStatus.Cluster {
  fileprivate init(_ directory: String, _ processes: [DomainFacts.Process], _ cluster: DomainFacts.Cluster?) {
    let shown = processes.map { DomainStatus.Process($0, cluster) }
    let health: DomainStatus.Health =
      if let cluster {
        if !cluster.hasLeader || cluster.spareCount < 0 {
          .failed
        } else {
          shown.allSatisfy { $0.health == .well } ? .well : .warning
        }
      } else {
        shown.contains { $0.health == .well } ? .well : .failed
      }
    let leader = cluster.flatMap { cluster in
      cluster.view.role == .leader
        ? cluster.view.process : cluster.view.hasLeader && cluster.hasLeader ? cluster.view.leader.process : nil
    }
    self.init(
      directory: directory, health: health, leader: leader, spareCount: cluster?.spareCount, processes: shown)
  }
}

extension DomainStatus.Process {
  fileprivate init(_ process: DomainFacts.Process, _ cluster: DomainFacts.Cluster?) {
    self.init(name: process.name, addresses: process.addresses, health: .well)
    guard let examination = process.examination else {
      self.health = .failed
      self.problem = "does not answer"
      return
    }
    self.certificateEnd = examination.certificateEnd
    switch examination.connectionRoute {
    case .dialled: break
    case .calledBack: self.route = "called back"
    case .relayed(let relay): self.route = "through \(relay ?? "another node")"
    }
    switch examination.status {
    case .success(let status):
      self.role =
        switch status.role {
        case .leader: "leader"
        case .candidate: "candidate"
        case .follower: "follower"
        case .unspecified, .UNRECOGNIZED: nil
        }
      self.usedByteCount = status.disk.usedBytes
      self.freeByteCount = status.disk.freeBytes
      let member = cluster?.view.members.first { $0.member == status.member }
      if let member, member.hasProgress { self.lag = member.progress.lag }
      if !status.storeFailure.isEmpty {
        self.health = .failed
        self.problem = "its store has failed"
      } else if !status.isWritable {
        self.health = .failed
        self.problem = "it cannot write"
      }
    case .failure(let error):
      // A process without a store is not a member yet.
      if error.code == .unimplemented { break }
      self.health = error.code == .permissionDenied ? .well : .warning
      self.problem = error.code == .permissionDenied ? nil : ErrorText.missingStatusText(for: error)
    }
  }
}
