// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import DaemonClusters
import Synchronization
import TestSupport
import Testing

/// Runs random, overlapping administration in a root cluster and a site, while a client writes to both. Removals and
/// rejoins need not be safe: the commands must refuse those that are not.
@Suite("A drill for operators", .soak, .needsMake, .timeLimit(.minutes(30)), .timed)
struct AdministrationDrillTests {
  private enum Step: CaseIterable { case add, remove, rejoin, crash, transfer }

  private final class Drill: Sendable {
    let cluster: DaemonCluster
    let nodes = Mutex<[String: [Int]]>([:])

    init(_ cluster: DaemonCluster) { self.cluster = cluster }

    func run(_ step: Step, on node: Int, in home: String) async throws {
      let path = self.cluster.path(of: node)
      switch step {
      case .add:
        // Another step may have stopped the leader.
        guard let new = try? await self.cluster.enroll(in: home == "/" ? nil : home) else { return }
        try await self.cluster.start(new)
        self.nodes.withLock { $0[home]?.append(new) }
      case .remove:
        guard (try? await self.cluster.btrpc("node", "remove", "--keys-only", path)) != nil else { return }
        await self.cluster.kill(node)
        self.nodes.withLock { $0[home]?.removeAll { $0 == node } }
      case .rejoin, .crash:
        await self.cluster.kill(node)
        if step == .rejoin { _ = try? await self.cluster.btnode("rejoin", "--dir", self.cluster.directory(node)) }
        try await self.cluster.start(node)
      case .transfer: _ = try? await self.cluster.btrpc("cluster", "transfer", "--path", home, "--to", path)
      }
    }

    func round(in home: String, using random: inout some RandomNumberGenerator) async throws {
      let nodes = self.nodes.withLock { $0[home] ?? [] }.shuffled(using: &random)
      var steps = nodes.prefix(2).map { _ in Step.allCases.shuffled(using: &random)[0] }
      if nodes.count > 4 { steps[0] = .remove }
      // A rejoin asks only at its start, and does not protect a cluster of two.
      if steps.contains(.rejoin) {
        // Only the stored profile knows the nodes that were added since the start.
        let profile = try Profile(contentsOf: self.cluster.profileDirectory)
        let status = try await withClient(profile) { try await $0.cluster(serving: home).status() }
        steps = status.members.count > 2 ? [.rejoin] : [.add]
      }
      try await withThrowingDiscardingTaskGroup { tasks in
        for (step, node) in zip(steps, nodes) { tasks.addTask { try await self.run(step, on: node, in: home) } }
      }
    }
  }

  @Test("no command costs a quorum, and no acknowledged file is lost", arguments: Seeds.random(1))
  func drill(seed: UInt64) async throws {
    var random = SeededRandom(seed: seed)
    try await DaemonCluster.with(3) { cluster in
      try await cluster.btrpc("mkdir", "/site", "/work")
      let drill = Drill(cluster)
      let site = try await cluster.add(2, to: "/site")
      try await cluster.btrpc("mkdir", "/site/work")
      drill.nodes.withLock { $0 = ["/": cluster.members, "/site": site] }
      try await cluster.withClient { client in
        let writer = Task {
          var written: [String] = []
          for number in 0... {
            do { try await Task.sleep(for: .milliseconds(100)) } catch { break }
            let path = (number % 2 == 0 ? "" : "/site") + "/work/\(number)"
            if (try? await client.write(Array(path.utf8), to: path)) != nil { written.append(path) }
          }
          return written
        }
        defer { writer.cancel() }
        for round in 0..<30 {
          let (home, folder) = round % 2 == 0 ? ("/", "/work") : ("/site", "/site/work")
          try await drill.round(in: home, using: &random)
          try await retryingOutages("\(home) has a quorum. \(Seeds.again(seed))") {
            try await client.write([1], to: folder + "/probe")
          }
        }
        writer.cancel()
        let written = await writer.value
        #expect(written.count > 30)
        for path in written { #expect(try await client.readAll(path).bytes == Array(path.utf8), Seeds.again(seed)) }
      }
    }
  }
}
