// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import DaemonClusters
import EmbeddedClusters
import TestSupport
import Testing

@Suite("The list of shared folders", .needsMake, .timeLimit(.minutes(15)), .timed)
struct SharedFolderListTests {
  @Test("the list has the folders of all clusters, follows their changes, and names a cluster that does not answer")
  func all() async throws {
    try await EmbeddedCluster.with { cluster in
      let ann = try await cluster.addUser("/ann")
      try await cluster.withClient { owner in
        for path in ["/team", "/site", "/site/early", "/later"] { try await owner.makeDirectory(path) }
        _ = try await cluster.add(1, to: "/site")
        try await owner.makeDirectory("/site/late")
        let gateway = try await cluster.addGateway()
        for path in ["/site/late", "/site/early", "/team"] { _ = try await owner.share(path, with: ["/ann"]) }
        try await withClient(cluster.profile(ann, startingFrom: [gateway])) { ann in
          let paths = try await ann.shares().folders.map(\.path)
          #expect(paths == ["/site/early", "/site/late", "/team"])
        }
        await cluster.stop(gateway)
        let later = try await cluster.add(1, to: "/later")[0]
        try await owner.makeDirectory("/later/lab")
        _ = try await owner.share("/later/lab", with: ["/ann"])
        try await withClient(ann) { try await self.checkList(of: $0, owner: owner, later: later, in: cluster) }
      }
    }
  }

  private func checkList(of ann: Client, owner: Client, later: Int, in cluster: EmbeddedCluster) async throws {
    func paths(_ client: Client) async throws -> [String] { try await client.shares().folders.map(\.path) }
    _ = try await owner.unshare("/site/early", from: ["/ann"])
    _ = try await owner.rename("/team", to: "/crew")
    _ = try await owner.setCutOff("/later", true)
    try await eventually("the list follows") { try await paths(ann) == ["/crew", "/later/lab", "/site/late"] }
    #expect(try await paths(owner) == ["/crew", "/later/lab", "/site/early", "/site/late"])

    _ = try await owner.endShare("/site/early")
    try await owner.remove("/crew", .directory)
    _ = try await owner.drain("/site")
    try await eventually("the site is drained") { try await owner.stat("/site").servedByGeneration == nil }
    try await eventually("the list follows") { try await paths(owner) == ["/later/lab", "/site/late"] }

    await cluster.stop(later)
    #expect(try await owner.shares().unreachable == ["/later"])
    let list = try await ann.shares()
    #expect(list.folders.map(\.path) == ["/site/late"] && list.unreachable == ["/"])
  }
}
