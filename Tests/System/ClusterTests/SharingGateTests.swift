// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import DaemonClusters
import EmbeddedClusters
import Foundation
import GRPCCore
import NIOPosix
import TestSupport
import Testing
import Transport
import Trust

@testable import Node

/// `UpgradeTests` does the same with the programs of an earlier release.
@Suite(
  "The first shared folder of a domain, and the list of shared folders", .needsMake, .timeLimit(.minutes(15)), .timed)
struct SharingGateTests {
  /// Whether a member answers a process that announces no capabilities, as earlier releases do.
  private func serves(_ member: Int, earlierReleaseOf process: Int, in cluster: EmbeddedCluster) async throws -> Bool {
    let security = try cluster.directory(process).identity(at: Date()).transportSecurity()
    var dialer = Dialer(security, group: .singletonMultiThreadedEventLoopGroup)
    dialer.capabilities = []
    do {
      _ = try await dialer.withConnection(to: cluster.networkAddress(of: member)) {
        try await Blocktree_V1_SectorService.Client(wrapping: $0.client).status(.init())
      }
      return true
    } catch let error as RPCError where error.code == .permissionDenied || error.code == .unavailable {
      // The member also closes such connections.
      return false
    }
  }

  @Test("sharing waits for all clusters and gateways, locks earlier releases out, and lists folders where they are")
  func all() async throws {
    try await EmbeddedCluster.with { cluster in
      let ann = try await cluster.addUser("/ann")
      try await cluster.withClient { owner in
        for path in ["/team", "/site", "/site/early", "/later"] { try await owner.makeDirectory(path) }
        let site = try await cluster.add(1, to: "/site")[0]
        try await owner.makeDirectory("/site/late")
        let gateway = try await cluster.enroll(in: "/", services: ["filesystem"])
        let scratch = try Scratch()
        func expectRefusal(_ cause: String, by process: Int, sharing path: String) async {
          let errors = [
            await #expect(throws: BlocktreeError.self) { try await owner.share(path, with: ["/ann"]) },
            await #expect(throws: BlocktreeError.self) {
              try await Devices(owner).addLogin(named: "web", of: "/ann", profileAt: "\(scratch.path)/\(process)")
            },
          ]
          for error in errors {
            #expect(error?.reason == .sharingRefused && error?.metadata["cause"] == cause, "\(errors)")
          }
          #expect(errors[0]?.message.contains(cluster.path(of: process)) == true, "\(errors)")
        }
        await expectRefusal("FORMAT_LEVEL", by: 0, sharing: "/team")
        _ = try await owner.cluster.raiseFormatLevel()
        try await cluster.start(gateway)
        await expectRefusal("FORMAT_LEVEL", by: site, sharing: "/team")
        _ = try await cluster.withConnection(to: site) {
          try await Blocktree_V1_ClusterService.Client(wrapping: $0.client).raiseFormatLevel(.init())
        }
        await cluster.stop(gateway)
        await expectRefusal("UNREACHABLE", by: gateway, sharing: "/site/late")
        for member in [0, site] { #expect(try await self.serves(member, earlierReleaseOf: gateway, in: cluster)) }

        try await cluster.start(gateway)
        for path in ["/site/late", "/site/early", "/team"] { _ = try await owner.share(path, with: ["/ann"]) }
        try await withClient(cluster.profile(ann, startingFrom: [gateway])) { ann in
          let paths = try await ann.shares().folders.map(\.path)
          #expect(paths == ["/site/early", "/site/late", "/team"])
        }
        // Further shares need no answer, and a new cluster needs no preparation.
        await cluster.stop(gateway)
        let later = try await cluster.add(1, to: "/later")[0]
        for member in [0, site, later] {
          #expect(try await !self.serves(member, earlierReleaseOf: gateway, in: cluster))
        }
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
