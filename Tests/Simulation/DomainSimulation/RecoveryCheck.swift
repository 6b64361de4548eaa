// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema

/// Expects that a cluster is healthy soon after the last fault, and that each member can lead it.
struct RecoveryCheck: Sendable {
  let owner: Person
  let transcript: Transcript
  /// Whether a member may need a new store.
  var mayReplaceStore: @Sendable () -> Bool = { false }

  /// A cluster lets 30 seconds pass between two replacements of stores.
  private var timeout: Duration { .seconds(self.mayReplaceStore() ? 50 : 20) }

  /// Waits until there is a leader, and all members vote and have applied its changes.
  func waitForHealth() async {
    await self.retry("the cluster is healthy") {
      let overview = try await self.owner.client.cluster.overview()
      guard overview.hasLeader, overview.members.count == SimulatedCluster.memberCount else { return "no leader" }
      for member in overview.members {
        let status = try member.own.get()
        guard status.isWritable, status.storeFailure.isEmpty else { return "\(status.process) cannot write" }
        guard member.member.vote == .voter else { return "\(status.process) has no vote" }
        guard status.appliedIndex >= overview.view.commitIndex else { return "\(status.process) is behind" }
      }
      return nil
    }
  }

  /// Waits until each member has published its address. A cluster can be healthy before that.
  func waitForPublishedAddresses(_ listening: [String: String]) async {
    await self.retry("all members have published their addresses") {
      let members: [Blocktree_V1_ClusterMember] = try await self.owner.client.cluster.status().members
      let outdated = members.first { $0.addresses.first != listening[$0.process] }
      return outdated.map { "\($0.process) has published \($0.addresses)" }
    }
  }

  /// Adds a person. Each member writes a checkpoint when it applies a new credential.
  func causeCheckpoints(byAdding name: String) async throws {
    let request = try Profile.makeKeysAndRequest(at: name)
    try await self.transcript.attempt("add a person, which causes checkpoints", on: "cluster", by: self.owner) {
      _ = try await self.owner.client.issueCredential(.user, at: "/\(name)", request: request)
    }
  }

  /// Lets each member lead, and runs `body` with its name. A leader reads its own store.
  func withEachLeader(_ body: () async throws -> Void) async throws {
    for member in 1...SimulatedCluster.memberCount {
      let path = "/node\(member)"
      await self.retry("\(path) leads") {
        if try await self.owner.client.cluster.overview().view.process == path { return nil }
        _ = try await self.owner.client.cluster.transferLeadership(to: path)
        return "it does not lead yet"
      }
      try await body()
    }
  }

  /// - Parameter attempt: returns what is missing; nil if nothing is.
  private func retry(_ what: String, _ attempt: () async throws -> String?) async {
    let event = self.transcript.begin("wait until \(what)", by: "check", on: "cluster")
    let deadline = WorldTime.now + self.timeout
    while true {
      let problem: String
      do {
        guard let found = try await attempt() else { return self.transcript.end(event) }
        problem = found
      } catch { problem = "\(error)" }
      guard WorldTime.now < deadline else {
        self.transcript.end(event, problem)
        return self.transcript.report(
          "expected \(self.timeout) after the last fault: \(what); \(problem)", on: "cluster")
      }
      try? await Task.sleep(for: .milliseconds(50))
    }
  }
}
