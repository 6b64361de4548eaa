// SPDX-License-Identifier: Apache-2.0

import Foundation
import Synchronization
import Testing
import Trust

@testable import BlocktreeClient
@testable import ClientFixtures

@Suite("Members that a profile remembers")
struct MemberMemoryTests {
  /// Runs `body` with a cluster of three that lists its members, and a profile that names the first.
  private func withCluster(_ body: (MockCluster, Profile, _ file: String) async throws -> Void) async throws {
    try await MockCluster.run { cluster in
      cluster.state.withLock { $0.listedMembers = [0, 1, 2] }
      try await cluster.withProfile([0]) { try await body(cluster, $0, "\($0.directory)/members.json") }
    }
  }

  private func runCommand(_ profile: Profile) async throws {
    try await withClient(profile) { _ = try await $0.makeDirectory("/\(UUID())") }
  }

  private func remembered(_ profile: Profile) -> [String] {
    MemberMemory(profile)?.remembered.compactMap { $0.path?.description }.sorted() ?? []
  }

  private func age(_ file: String) throws {
    try FileManager.default.setAttributes([.modificationDate: Date.now - 120], ofItemAtPath: file)
  }

  @Test("Concurrent commands leave members with which a later one survives the profile's only process")
  func survives() async throws {
    try await self.withCluster { cluster, profile, _ in
      let names = try FileManager.default.contentsOfDirectory(atPath: profile.directory)
      let description = FileManager.default.contents(atPath: "\(profile.directory)/profile.json")
      try await Parallel.forEach(Array(0..<4), limit: 4) { _ in try await self.runCommand(profile) }
      #expect(self.remembered(profile) == ["/node2", "/node3"])
      #expect(FileManager.default.contents(atPath: "\(profile.directory)/profile.json") == description)
      #expect(try FileManager.default.contentsOfDirectory(atPath: profile.directory).count == names.count + 2)
      cluster.members[0].kill()
      cluster.state.withLock { $0.leader = 2 }
      try await self.runCommand(profile)
    }
  }

  @Test("The file is written only when the members change, and only revoked members are forgotten")
  func changes() async throws {
    try await self.withCluster { cluster, profile, file in
      try await self.runCommand(profile)
      try FileManager.default.linkItem(atPath: file, toPath: "\(file).first")
      try self.age(file)
      let count = cluster.state.withLock { $0.statusCallCount }
      for _ in 0..<8 { try await self.runCommand(profile) }
      // On a busy machine, some commands run long enough for the periodic read.
      #expect((1..<8).contains(cluster.state.withLock { $0.statusCallCount } - count))
      #expect(try FileManager.default.attributesOfItem(atPath: file)[.referenceCount] as? UInt == 2)
      cluster.state.withLock { $0.listedMembers = [0, 2] }
      try self.age(file)
      try await self.runCommand(profile)
      #expect(self.remembered(profile) == ["/node2", "/node3"])
      let revocation = try cluster.revocation(of: 1)
      try await withClient(profile) { client in
        client.core.shared.trust.learn([revocation])
        _ = try await client.readMembers(of: .root)
      }
      #expect(self.remembered(profile) == ["/node3"])
    }
  }

  @Test("Nothing is saved in a read-only profile, or after the user has named other addresses")
  func unsaved() async throws {
    try await self.withCluster { cluster, profile, file in
      try await self.runCommand(profile.starting(from: ["\(cluster.members[0].address)"]))
      #expect(MemberMemory(try profile.finding(by: "example.test")) == nil)
      chmod(profile.directory, 0o500)
      defer { chmod(profile.directory, 0o700) }
      try await self.runCommand(Profile(contentsOf: profile.directory))
      #expect(!FileManager.default.fileExists(atPath: file))
    }
  }

  @Test("A damaged file is replaced, and a profile with only new addresses forgets its members")
  func ignored() async throws {
    try await self.withCluster { _, profile, file in
      try "{\"origin\": [".write(toFile: file, atomically: false, encoding: .utf8)
      try await self.runCommand(profile)
      try Profile.add(.init(path: "/node4", addresses: ["127.0.0.1:4"]), in: profile.directory)
      #expect(try self.remembered(Profile(contentsOf: profile.directory)) == ["/node2", "/node3"])
      try Profile.add(.init(path: "/node1", addresses: ["127.0.0.1:1"]), in: profile.directory)
      #expect(try self.remembered(Profile(contentsOf: profile.directory)).isEmpty)
    }
  }

  @Test("A remembered process is dropped when the parent cluster no longer names it")
  func revoked() throws {
    let points: [Profile.StartingPoint] = try (1...2).map {
      try .init(path: TreePath(parsing: "/site/n\($0)"), address: NetworkAddress(parsing: "127.0.0.1:\($0)"))
    }
    var endpoints = ClusterEndpoints(points)
    endpoints.replaceProcesses([], remembered: [points[1]])
    #expect(endpoints.endpointsInOrder == [points[0]])
  }

  @Test("An address that made a command wait is tried last by the next one")
  func silent() async throws {
    try await self.withCluster { cluster, profile, _ in
      try await self.runCommand(profile)
      cluster.members[0].freeze()
      cluster.state.withLock { $0.leader = 1 }
      try await self.runCommand(profile)
      #expect(MemberMemory(profile)?.startingPoints.first?.address == cluster.members[1].address)
    }
  }
}
