// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import BlocktreeSchema

/// A process of an earlier release that waits to join a cluster with a raised format level.
package struct OutdatedProcess: Sendable {
  let process: String
  let formatLevel: UInt32

  package init(process: String, formatLevel: UInt32) {
    self.process = process
    self.formatLevel = formatLevel
  }

  static func find(in facts: DomainFacts, _ profile: Profile, within limit: Duration) async -> [OutdatedProcess] {
    await withTaskGroup(of: OutdatedProcess?.self) { tasks in
      for cluster in facts.clusters where cluster.view.formatLevel > 1 {
        for process in facts.processes where process.directory == cluster.directory {
          guard case .failure(.other) = process.answer, process.services.contains("sector") else { continue }
          tasks.addTask {
            await ReleaseProbe.predates(
              formatLevel: cluster.view.formatLevel, process.name, at: process.addresses, of: profile, within: limit)
              == true
              ? OutdatedProcess(process: process.name, formatLevel: cluster.view.formatLevel) : nil
          }
        }
      }
      var found: [OutdatedProcess] = []
      for await case let process? in tasks { found.append(process) }
      return found.sorted { $0.process < $1.process }
    }
  }

  var finding: Finding {
    // Only some of these releases have level 2.
    let verb: String = self.formatLevel > 2 ? "does" : "may"
    return Finding(
      .warning, [self.process],
      "\(self.process) waits to join its cluster, but its release \(verb) not support format level \(self.formatLevel)",
      "install the newest release on its machine, and restart it")
  }
}
