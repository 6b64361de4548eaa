// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import BlocktreeSchema

/// Findings about storage-only nodes.
extension Diagnosis {
  /// Storage-only leaders that have not handed over, although a voter with keys could lead.
  static func keylessLeaders(_ facts: DomainFacts, _ clusters: [DomainFacts.Cluster]) -> [Finding] {
    clusters.compactMap { cluster -> Finding? in
      let leader: String = cluster.view.role == .leader ? cluster.view.process : cluster.view.leader.process
      guard facts.hasKeys(leader) == false,
        let successor = cluster.reachableVoters.first(where: { facts.hasKeys($0.process) == true })?.process
      else { return nil }
      let scope: String = cluster.directory == "/" ? "" : " --path \(ShellWord.quoted(cluster.directory))"
      return Finding(
        .warning, [leader], "the storage-only node \(leader) leads, so tasks wait and the trash does not expire",
        "make a node with keys the leader; if leadership returns, see that node's log",
        "btrpc cluster transfer\(scope) --to \(ShellWord.quoted(successor))")
    }
  }

  /// Only a remark, because the owner may want a site that none of its own nodes can read.
  static func isolatedKeylessSite(_ directory: String) -> Finding {
    Finding(
      .info, [directory],
      "no member of the key-isolated site \(directory) has keys, so its trash never expires, and removed users can "
        + "keep its key",
      "copy its files to a new directory, or empty the trash yourself",
      "btrpc trash empty \(ShellWord.quoted(directory))")
  }

  /// A node that lost the service `filesystem`, but kept its keys, can still decrypt its directory.
  static func demotedNode(_ node: String) -> Finding {
    let directory: String = DomainFacts.Process.directory(of: node)
    return Finding(
      .warning, [node], "the storage-only node \(node) still has the key of \(directory), so it can read the files",
      "remove the node, and add it again from an empty node directory, which gives it new keys",
      "btrpc node remove \(ShellWord.quoted(node))")
  }
}

extension DomainFacts {
  /// Nil if the node's credential was not read.
  func hasKeys(_ node: String) -> Bool? {
    self.processes.first { $0.name.utf8.elementsEqual(node.utf8) && !$0.services.isEmpty }?.services
      .contains("filesystem")
  }

  /// The directories of the sites whose members are all storage-only nodes.
  var keylessSites: [String] {
    self.clusters.filter { cluster in
      cluster.directory != "/" && cluster.view.members.allSatisfy { self.hasKeys($0.process) == false }
    }.map(\.directory)
  }
}
