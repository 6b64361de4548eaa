// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import BlocktreeSchema

/// The way out if only storage-only nodes of the root cluster survive. They have all data, but no keys, so they can
/// neither serve files nor add a node. A restore gives a new node the keys, from the root key.
package struct KeylessSurvivors: Sendable {
  private let address: String
  private let needsRecovery: Bool

  /// - Parameters:
  ///   - address: of the survivor with the longest log.
  ///   - needsRecovery: whether the survivors lack a quorum. A backup would then lack the end of the log.
  package init(at address: String?, needsRecovery: Bool) {
    self.address = address.map { ShellWord.quoted($0) } ?? "HOST:PORT"
    self.needsRecovery = needsRecovery
  }

  /// The numbered steps.
  package var steps: [String] {
    var steps: [String] = []
    if self.needsRecovery { steps.append("run 'btrpc --address \(self.address) cluster recover --root-key -'") }
    steps += [
      "run 'btrpc --address \(self.address) cluster backup saved.backup'",
      "on a machine that you trust, run 'btnode restore --dir DIR --from saved.backup --root-key - "
        + "--profile PROFILE --force', and start that node",
      "stop each storage-only node, run 'btnode rejoin --dir DIR --force' there, and start it again",
    ]
    return steps.enumerated().map { "(\($0.offset + 1)) \($0.element)" }
  }

  /// Empty unless all members of the root cluster that answer are storage-only nodes, and no gateway answers.
  static func findings(_ facts: DomainFacts, _ clusters: [DomainFacts.Cluster]) -> [Finding] {
    let hasKeys: Bool = facts.processes.contains { process in
      process.directory == "/" && process.examination != nil && process.services.contains("filesystem")
    }
    guard !hasKeys, let cluster = clusters.first(where: { $0.directory == "/" }), !cluster.reachableVoters.isEmpty,
      cluster.reachableVoters.allSatisfy(\.isStorageOnly)
    else { return [] }
    let best: DomainFacts.Process? = facts.processes.first { $0.status?.member == cluster.view.member }
    let survivors: KeylessSurvivors = KeylessSurvivors(at: best?.addresses.first, needsRecovery: cluster.spareCount < 0)
    let names: [String] = cluster.reachableVoters.map(\.process)
    return [
      Finding(
        .critical, names, "no file can be read, because only storage-only nodes answer: \(Diagnosis.list(names))",
        "start a node with keys; only if all of them are lost for good: " + survivors.steps.joined(separator: "; "))
    ]
  }
}
