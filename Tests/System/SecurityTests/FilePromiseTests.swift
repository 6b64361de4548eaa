// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import DaemonClusters
import EmbeddedClusters
import FilePromises
import TestSupport
import Testing

/// Random commands of several users, checked by the module `FilePromises`.
@Suite(.needsMake) struct FilePromiseTests {
  private static let seedCount: Int = 16
  /// Seeds share a node, to save its start. A failure skips the remaining seeds of that node only.
  private static let seedsPerNodeMax: Int = 40
  private static let users: [String] = ["/ann", "/team/bob", "/team/cat"]

  @Test func closedContentStaysClosedAndCommandsDoWhatTheyReport() async throws {
    let seeds: [UInt64] = Seeds.first(Self.seedCount, quick: 4)
    for start in stride(from: 0, to: seeds.count, by: Self.seedsPerNodeMax) {
      try await Self.run(seeds[start...].prefix(Self.seedsPerNodeMax))
    }
  }

  private static func run(_ seeds: ArraySlice<UInt64>) async throws {
    try await EmbeddedCluster.with { cluster in
      try await cluster.withClient { administrator in
        try await administrator.makeDirectory("/team")
        try await Self.withUsers(of: cluster) { users in
          var commands: Set<String> = []
          for seed in seeds {
            do {
              let participants = Participants(administrator: administrator, users: users)
              commands.formUnion(try await Self.run(seed: seed, participants))
            } catch {
              // The files of this seed would count for the quotas of the next one.
              Issue.record("\(Seeds.again(seed))\n\(error)")
              return
            }
          }
          let expected: Set<String> = ["put", "rename", "discard", "changeRights", "restore", "restoreInPlace"]
          if seeds.count > 5 { #expect(commands.isSuperset(of: expected)) }
        }
      }
    }
  }

  /// - Returns: the names of the commands that have succeeded.
  private static func run(seed: UInt64, _ participants: Participants) async throws -> Set<String> {
    var work = try await MixedWork(in: "/\(seed)", participants, random: SeededRandom(seed: seed))
    try await work.runCommands(10)
    try await work.undoMistake()
    try await work.limitSpace()
    try await work.runCommands(12)
    try await work.verify()
    try await work.removeAll()
    return work.successfulCommands
  }

  /// Adds the users that have no client yet, and calls `body` with the clients of all.
  private static func withUsers(
    of cluster: EmbeddedCluster, _ clients: [String: Client] = [:], _ body: ([String: Client]) async throws -> Void
  ) async throws {
    guard let user = Self.users.first(where: { clients[$0] == nil }) else { return try await body(clients) }
    try await withClient(cluster.addUser(user)) { client in
      try await Self.withUsers(of: cluster, clients.merging([user: client]) { $1 }, body)
    }
  }
}
