// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import BlocktreeSchema

/// The ways on if nodes that are down never return. They are only remarks, because the doctor cannot know that.
enum LostNodes {
  /// With the owner's profile, the owner keeps the same keys, and key-isolated directories stay readable.
  static let rootRestoreCommand: String = "btnode restore --dir DIR --from BACKUPS --root-key - --profile PROFILE"

  static func isDown(_ process: DomainFacts.Process) -> Bool {
    switch process.answer {
    case .failure(.refused), .failure(.timedOut), .failure(.noRoute): true
    default: false
    }
  }

  /// One remark for each node that a working cluster misses.
  static func replacements(_ facts: DomainFacts, _ clusters: [DomainFacts.Cluster]) -> [Finding] {
    Self.storingNodes(facts).compactMap { (node: DomainFacts.Process) -> Finding? in
      guard Self.isDown(node), let cluster = clusters.first(where: { $0.directory == node.directory }),
        cluster.view.role == .leader, !cluster.reachableVoters.contains(where: { $0.process == node.name })
      else { return nil }
      let place: String = node.directory == "/" ? "/NAME" : "\(ShellWord.quoted(node.directory))/NAME"
      return Finding(
        .info, [node.name], "\(node.name) needs a replacement if it is lost for good",
        "add a node with 'btrpc node invite \(place)', and remove the lost one",
        "btrpc node remove \(ShellWord.quoted(node.name))")
    }
  }

  /// One remark for each cluster whose nodes are all down. Empty if no node answers, which has a remark of its own.
  static func restores(_ facts: DomainFacts, _ clusters: [DomainFacts.Cluster]) -> [Finding] {
    guard facts.processes.contains(where: { $0.examination != nil }) else { return [] }
    let groups: [String: [DomainFacts.Process]] = Dictionary(grouping: Self.storingNodes(facts), by: \.directory)
    let hasRoot: Bool = clusters.contains { $0.directory == "/" && $0.hasLeader }
    return groups.keys.sorted().compactMap { (directory: String) -> Finding? in
      guard let nodes = groups[directory], let first = nodes.first, nodes.allSatisfy({ Self.isDown($0) }) else {
        return nil
      }
      let problem: String = "no node of \(directory) answers"
      let condition: String = "only if none of them has its data any more"
      if directory == "/" {
        return Finding(.info, [directory], problem, "\(condition), restore a backup", Self.rootRestoreCommand)
      }
      // A site's node gets its credential from the clusters above it.
      guard hasRoot else { return nil }
      return Finding(
        .info, [directory], problem,
        "\(condition), run 'btrpc node invite \(ShellWord.quoted(first.name)) --replace', enter the code in "
          + "'btnode setup --dir DIR --no-start' on a new machine, and restore a backup there",
        "btnode restore --dir DIR --from BACKUPS --root-key -")
    }
  }

  /// The services of a node are unknown while its directory cannot be read.
  private static func storingNodes(_ facts: DomainFacts) -> [DomainFacts.Process] {
    facts.processes.filter { $0.path != nil && ($0.services.isEmpty || $0.services.contains("sector")) }
  }
}
