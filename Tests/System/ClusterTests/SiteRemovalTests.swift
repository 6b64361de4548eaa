// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import DaemonClusters
import TestSupport
import Testing

@Suite("Removing a site's nodes", .needsMake, .timeLimit(.minutes(15)), .timed)
struct SiteRemovalTests {
  /// Shrinks a site of three nodes to one.
  private static func shrink(_ site: [Int], of cluster: DaemonCluster) async throws {
    func remove(_ member: Int) async throws {
      try await cluster.btrpc("node", "remove", "--keys-only", cluster.path(of: member))
      await cluster.kill(member)
      cluster.forget(member)
    }
    try await cluster.btrpc("mkdir", "/site/work")
    let leader = try await cluster.leader(of: "/site")
    let followers = site.filter { $0 != leader }
    await cluster.kill(followers[0])
    try await eventually("the leader misses a member") {
      try await cluster.status(of: leader).members.contains { $0.progress.silenceMs > 2_000 }
    }
    await expectError("needs this node now") { try await remove(followers[1]) }
    try await cluster.start(followers[0])
    try await cluster.settle("/site")
    try await remove(cluster.leader(of: "/site"))
    // Without a pause, so that only the command's own wait keeps the quorum.
    try await remove(cluster.leader(of: "/site"))
    try await cluster.btrpc("mkdir", "/site/work/after")
  }

  @Test("a removal keeps the site's quorum and its only copy, unless it is forced")
  func guarded() async throws {
    try await DaemonCluster.with(1) { cluster in
      try await cluster.btrpc("mkdir", "/site")
      try await Self.shrink(cluster.add(3, to: "/site"), of: cluster)
      let last = cluster.site("/site")[0]
      await expectError("last node") { try await cluster.btrpc("node", "remove", cluster.path(of: last)) }

      // The new node has no data, because it has never run.
      let new = try await cluster.enroll(in: "/site")
      await expectError("btrpc node remove") { try await cluster.btrpc("rm", "-f", cluster.path(of: last)) }
      let error = await #expect(throws: BlocktreeError.self) {
        try await cluster.withClient { try await $0.removeCredential(cluster.path(of: last)) }
      }
      #expect(error?.reason == .processNeeded)

      let gateway = try await cluster.enroll(in: "/site", services: "filesystem")
      await cluster.kill(last)
      try await cluster.btrpc("node", "remove", cluster.path(of: gateway))
      await expectError("--force") {
        try await cluster.btrpc("--timeout", "3", "node", "remove", cluster.path(of: new))
      }
      try await cluster.btrpc("node", "remove", "--force", cluster.path(of: new))
      try await cluster.start(last)
      try await retryingOutages("the site serves") { try await cluster.withClient { try await $0.stat("/site/work") } }
      let names = try await cluster.withClient { try await $0.listPage("/site").entries.map(\.name) }
      #expect(names.count == 2, "\(names)")
    }
  }
}
