// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import BlocktreeSchema
internal import Trees

/// The nodes of one directory that are on the two sides of a restore or recovery.
struct ClusterSplit: Sendable {
  let directory: String
  /// The nodes with the data from before. Never empty.
  let former: [String]
  let restored: [String]
  let restore: (node: String, time: Timestamp, incarnation: UInt64)

  /// Asks the nodes only in directories with a known restore, or with a node that refuses the caller: a restore
  /// can replace the owner.
  static func find(in facts: DomainFacts, _ client: Client, within limit: Duration) async -> [ClusterSplit] {
    let recovered: Set<String> = Set(
      facts.processes.filter { $0.status?.incarnation ?? 0 > 1 || Diagnosis.fault(of: $0, facts) == .callerRefused }
        .map(\.directory))
    let nodes: [DomainFacts.Process] = facts.processes.filter {
      recovered.contains($0.directory) || client.lastRestore(of: $0.directory) != nil
    }
    let probes: [String: IncarnationProbe] = await withTaskGroup(of: (String, IncarnationProbe?).self) { tasks in
      for node in nodes {
        if case .failure(let fault) = node.answer, [.timedOut, .noRoute, .refused].contains(fault) { continue }
        for address in node.addresses {
          tasks.addTask { (node.name, await IncarnationProbe(node.path, at: address, client, within: limit)) }
        }
      }
      return await tasks.reduce(into: [:]) { $0[$1.0] = $0[$1.0] ?? $1.1 }
    }
    return Dictionary(grouping: nodes, by: { probes[$0.name]?.directory ?? $0.directory }).sorted { $0.key < $1.key }
      .compactMap { directory, nodes in
        let former: [String] = nodes.map(\.name).filter { probes[$0]?.isOutdated == true }
        guard let restore = client.lastRestore(of: directory), !former.isEmpty else { return nil }
        let restored: [DomainFacts.Process] = nodes.filter {
          probes[$0.name].map { !$0.isOutdated } ?? ($0.status?.incarnation == restore.incarnation)
        }
        return ClusterSplit(directory: directory, former: former, restored: restored.map(\.name), restore: restore)
      }
  }

  func finding(profileDirectory: String) -> Finding {
    guard self.restored.isEmpty else { return Diagnosis.formerIncarnation(self.former, restored: self.restored) }
    return Finding(
      .critical, self.former,
      "this profile has seen the restore or recovery of \(self.restore.node) at \(Format.time(self.restore.time)), and "
        + "refuses the data from before it at \(Diagnosis.list(self.former))",
      "use the restored node; or, if that was a test restore or you have given it up, let the profile forget it",
      "rm \(ShellWord.quoted("\(profileDirectory)/lives.json"))")
  }
}
