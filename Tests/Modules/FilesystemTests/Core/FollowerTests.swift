// SPDX-License-Identifier: Apache-2.0

import Inodes
import Sectors
import TestClusters
import TestDomains
import Testing
import Trust

@testable import Filesystem

@Suite("Members that do not lead")
struct FollowerTests {
  private static let leader = KnownProcess(path: path("/node2"), addresses: [])

  /// A follower's view of its cluster.
  private struct Scene {
    let group: SectorCluster
    let volume: WriteForwardingVolume
    /// Controls the follower's own answers.
    let own: Gate
    /// Controls the leader's answers.
    let others: Gate

    static func with(_ body: (Scene) async throws -> Void) async throws {
      try await InProcessDomain.with { domain in
        try await domain.withGroup { group in
          let (own, others, volumes) = (Gate(), Gate(), InProcessVolumes())
          let caller = domain.process.credential
          volumes.set(group.generation, GatedVolume(base: group, gate: others, caller: caller))
          let volume = WriteForwardingVolume(
            own: GatedVolume(base: group, gate: own, caller: caller), remoteVolumes: volumes,
            directory: (.root, .rootDirectory))
          try await body(Scene(group: group, volume: volume, own: own, others: others))
        }
      }
    }
  }

  @Test("A follower stores a task at the leader, or reports its refusal")
  func task() async throws {
    try await Scene.with { scene in
      scene.own.refuse(.notLeader(Self.leader))
      try await scene.volume.setTask("one", [1])
      #expect(try scene.group.tasks.all()["one"] == [1])
      scene.others.refuse(.notLeader(nil))
      await #expect(throws: SectorError.notLeader(nil)) { try await scene.volume.setTask("two", [2]) }
      #expect(try scene.group.tasks.all()["two"] == nil)
    }
  }

  @Test("A read waits for an election if the caller knows no other process")
  func election() async throws {
    try await Scene.with { scene in
      let own = scene.own
      own.refuse(.notLeader(nil))
      own.interrupt(after: 3) { own.open() }
      let record = try await Call.worker(forwarding: .commitsAndWaitsForLeader) {
        () async throws(SectorError) in
        try await scene.volume.record(.rootDirectory)
      }
      #expect(record != nil && own.endInterruption())
      own.refuse(.notLeader(nil))
      await #expect(throws: SectorError.notLeader(nil)) {
        try await Call.worker { () async throws(SectorError) in
          try await scene.volume.record(.rootDirectory)
        }
      }
    }
  }
}
