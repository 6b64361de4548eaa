// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import DaemonClusters
import EmbeddedClusters
import TestSupport
import Testing

extension FilePromiseTests {
  /// `BLOCKTREE_SOAK=10` runs 1,000 seeds.
  @Test func sharesDevicesAndLinksGiveExactlyThePromisedRights() async throws {
    let seeds = Seeds.first(usually(16, soak: 100), quick: 4)
    var counts: [ShareSituation: Int] = [:]
    // A new quota counts all files of its node, so each node serves only 50 seeds.
    let batches = Dictionary(grouping: seeds) { ($0 &- 1) / 50 }
    for (_, batch) in batches.sorted(by: { $0.key < $1.key }) {
      try await Self.withPeople { clients, cluster in
        for seed in batch {
          let world = try ShareWorld(seed: seed, clients: clients) {
            await cluster.stop(0)
            try await cluster.start(0)
            for client in clients {
              try await eventually("the client connects") { (try? await client.stat("/")) != nil }
            }
          }
          var history = ShareHistory(world)
          do { try await history.run(isLong: seed % 500 < 3) } catch {
            Issue.record("\(error)\n\(Seeds.again(seed))\n\(world.log.joined(separator: "\n"))")
          }
          counts.merge(world.counts, uniquingKeysWith: +)
        }
      }
    }
    print(ShareSituation.allCases.map { "\($0): \(counts[$0] ?? 0)" }.joined(separator: ", "))
    let expected = seeds.count >= 1_000 ? ShareSituation.allCases : seeds.count >= 16 ? ShareSituation.common : []
    #expect(expected.filter { counts[$0] == nil } == [])
  }

  private static func withPeople(_ body: ([Client], EmbeddedCluster) async throws -> Void) async throws {
    try await EmbeddedCluster.with { cluster in
      try await cluster.withClient { owner in
        try await owner.setAttributes("/", AttributeChanges(trash: .kept(seconds: 86_400)))
        try await owner.makeDirectory(ShareWorld.group)
      }
      var profiles = [try cluster.profile]
      for person in ShareWorld.people {
        profiles.append(try await cluster.addUser(person))
        profiles.append(try await cluster.addDevice("laptop", of: person))
        profiles.append(try await cluster.addDevice("web", of: person, isLogin: true))
      }
      try await Self.withClients(profiles[...], []) { try await body($0, cluster) }
    }
  }

  private static func withClients(
    _ profiles: ArraySlice<Profile>, _ clients: [Client], _ body: ([Client]) async throws -> Void
  ) async throws {
    guard let profile = profiles.first else { return try await body(clients) }
    try await withClient(profile) {
      try await Self.withClients(profiles.dropFirst(), clients + [$0], body)
    }
  }
}
