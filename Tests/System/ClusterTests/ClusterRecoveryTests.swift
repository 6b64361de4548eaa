// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import DaemonClusters
import Foundation
import TestSupport
import Testing

@Suite("Recovery of a cluster that has lost two of three members", .needsMake, .timeLimit(.minutes(15)), .timed)
struct ClusterRecoveryTests {
  @Test("the third member goes on under load, loses nothing, and takes the lost members back as new ones")
  func recovered() async throws {
    var random = SeededRandom()
    try await DaemonCluster.with(3) { cluster in
      let workload = Workload(cluster, seed: random.seed)
      try await workload.prepare()
      try await workload.run { load in
        try await load.progress(by: Int.random(in: 40...80, using: &random))
        let (survivor, lost) = try await cluster.killFollowers()
        // The survivor notices that it has no followers any more.
        try await cluster.expectNoLeader(known: survivor)
        // An operator who looks for the cause can see the survivor's connections.
        try await cluster.btrpc("links", "--address", cluster.address(of: survivor))
        try await cluster.recover(with: survivor)
        try await load.progress(by: 30)
        for member in lost { try await cluster.start(member) }
        // Kill a member again as soon as it has learned that its incarnation is over.
        try await eventually("member \(lost[0]) knows") {
          FileManager.default.fileExists(atPath: "\(cluster.directory(lost[0]))/warrant-1")
        }
        await cluster.kill(lost[0])
        try await cluster.start(lost[0])
        try await cluster.settle()
        try await load.progress(by: 30)
        try await cluster.expectIncarnation(2)
        for member in lost { #expect(try cluster.supersededStores(of: member).count == 1, "member \(member)") }
        #expect(try cluster.supersededStores(of: survivor).isEmpty)
      }
      try await workload.verify()
      try await cluster.expectAllApplied()
    }
  }

  @Test("a client that has seen the recovered cluster refuses members that missed the recovery")
  func otherTruth() async throws {
    try await DaemonCluster.with(3) { cluster in
      let survivor = try await cluster.leader()
      let lost = cluster.members.filter { $0 != survivor }
      try await cluster.withClient { _ = try await $0.makeDirectory("/before") }
      try await cluster.expectAllApplied()
      // A copy of the profile that will not learn of the recovery.
      let unaware = "\(cluster.directory(0))/unaware"
      try FileManager.default.copyItem(atPath: cluster.profileDirectory, toPath: unaware)

      for member in lost { await cluster.kill(member) }
      try await cluster.expectNoLeader(known: survivor)
      try await cluster.recover(with: survivor)
      try await cluster.withClient { _ = try await $0.makeDirectory("/after") }

      // The two lost members are a majority of the cluster that they know.
      cluster.pause(survivor)
      for member in lost { try await cluster.start(member) }
      _ = try await cluster.leader(except: [survivor])
      let patience = ClientConfiguration(
        timeout: .seconds(3), connectionPatience: .seconds(1), reconnectionPatience: .seconds(1))
      let addresses = try lost.map { try cluster.address(of: $0) }
      // A client that does not know of the recovery believes them. The fence cannot prevent that.
      try await withClient(Profile(contentsOf: unaware).starting(from: addresses)) { client in
        _ = try await client.stat("/before")
        _ = try await client.makeDirectory("/astray")
      }
      // A client that knows of the recovery refuses them, even if it only has the profile from another client.
      try await withClient(cluster.profile.starting(from: addresses), configuration: patience) { client in
        for _ in 0..<2 {
          await Self.expectStale { _ = try await client.stat("/before") }
          await Self.expectStale { _ = try await client.stat("/astray") }
          await Self.expectStale { _ = try await client.makeDirectory("/lost") }
          await Self.expectStale { try await client.writeBytes([1], to: "/lost", .create) }
        }
      }

      // The lost members meet the survivor now.
      cluster.resume(survivor)
      try await cluster.settle()
      try await cluster.expectIncarnation(2)
      try await cluster.withClient { client in
        _ = try await client.stat("/after")
        await Self.expect(.notFound) { _ = try await client.stat("/astray") }
      }
      // A client that did not know of the recovery learns of it with the first answer, and finds the recovered cluster.
      try await withClient(Profile(contentsOf: unaware).starting(from: addresses)) { client in
        _ = try await client.stat("/after")
        await Self.expect(.notFound) { _ = try await client.stat("/astray") }
      }
      for member in lost { #expect(try cluster.supersededStores(of: member).count == 1, "member \(member)") }
      try await cluster.expectAllApplied()
    }
  }

  @Test("a client that has seen the recovered cluster can use a gateway")
  func gateway() async throws {
    try await DaemonCluster.with(2) { cluster in
      let gateway = try await cluster.addGateway()
      let (survivor, _) = try await cluster.killFollowers()
      try await cluster.expectNoLeader(known: survivor)
      try await cluster.recover(with: survivor)
      try await cluster.withClient { _ = try await $0.write([1], to: "/file") }
      // This client has the other one's profile, which names the recovery, and only the gateway's address.
      let owner = try cluster.profile(Profile(contentsOf: cluster.profileDirectory), startingFrom: [gateway])
      // After an outage of a second, a gateway does not call its cluster for three seconds.
      try await eventually("the gateway calls its cluster again") {
        do {
          let bytes = try await withClient(owner) { try await $0.readAll("/file").bytes }
          #expect(bytes == [1])
          return true
        } catch let error as BlocktreeError where error.reason == .parentUnreachable { return false }
      }
    }
  }

  private static func expectStale(
    sourceLocation: SourceLocation = #_sourceLocation, _ body: () async throws -> Void
  ) async {
    do {
      try await body()
      Issue.record("A member of a former incarnation was believed.", sourceLocation: sourceLocation)
    } catch let error as BlocktreeError {
      // Or the client last asked the paused process, which does not answer, or a member that does not lead at the
      // moment.
      let isRefused = error.reason == .staleIncarnation || error.code == .unavailable
      #expect(isRefused || error.code == .deadlineExceeded, "\(error)", sourceLocation: sourceLocation)
    } catch {
      Issue.record(error, sourceLocation: sourceLocation)
    }
  }

  @Test("a member finishes a recovery that a crash has interrupted")
  func crash() async throws {
    try await DaemonCluster.with(3) { cluster in
      try await cluster.withClient { _ = try await $0.makeDirectory("/before") }
      let (survivor, lost) = try await cluster.killFollowers()
      try await cluster.expectNoLeader(known: survivor)
      try await withThrowingTaskGroup(of: Void.self) { tasks in
        tasks.addTask { try await cluster.recover(with: survivor) }
        try await eventually("the warrant is on the disk") {
          FileManager.default.fileExists(atPath: "\(cluster.directory(survivor))/warrant-1")
        }
        await cluster.kill(survivor)
        try await cluster.start(survivor)
        try await tasks.waitForAll()
      }
      try await cluster.withClient { _ = try await $0.stat("/before") }
      #expect(try await cluster.status(of: survivor).incarnation == 2)
      for member in lost { try await cluster.start(member) }
      try await cluster.settle()
    }
  }

  @Test(
    "the survivor does not begin the incarnation again after its disk, or only its store, was rolled back",
    arguments: ["", "/generation-1"])
  func rolledBack(_ part: String) async throws {
    try await DaemonCluster.with(3) { cluster in
      let (survivor, lost) = try await cluster.killFollowers()
      await cluster.kill(survivor)
      let copy = try await cluster.copyDirectory(of: survivor)
      try await cluster.start(survivor)
      try await cluster.expectNoLeader(known: survivor)
      try await cluster.recover(with: survivor)
      for member in lost { try await cluster.start(member) }
      try await cluster.settle()
      try await cluster.withClient { _ = try await $0.makeDirectory("/after") }

      await cluster.kill(survivor)
      let directory = cluster.directory(survivor)
      try FileManager.default.removeItem(atPath: directory + part)
      try FileManager.default.moveItem(atPath: cluster.directory(copy) + part, toPath: directory + part)
      _ = try? await cluster.start(survivor)
      try await eventually("it knows of the recovery") { !cluster.isRunning(survivor) }
      #expect(cluster.logText(survivor).contains("its disk was rolled back"), "\(cluster.logText(survivor))")
      try await cluster.withClient { _ = try await $0.stat("/after") }

      try FileManager.default.removeItem(atPath: "\(directory)/generation-1")
      try await cluster.start(survivor)
      try await cluster.settle()
      try await cluster.expectIncarnation(2)
      try await cluster.withClient { _ = try await $0.stat("/after") }
    }
  }

  @Test("a survivor that is still alone says how to continue after its store was rolled back, and that works")
  func rolledBackAlone() async throws {
    try await DaemonCluster.with(3) { cluster in
      try await cluster.withClient { _ = try await $0.makeDirectory("/before") }
      let (survivor, _) = try await cluster.killFollowers()
      await cluster.kill(survivor)
      let copy = try await cluster.copyDirectory(of: survivor)
      try await cluster.start(survivor)
      try await cluster.expectNoLeader(known: survivor)
      try await cluster.recover(with: survivor)
      let directory = cluster.directory(survivor)
      try await eventually("it lists no other member") {
        try !String(contentsOfFile: "\(directory)/members.json", encoding: .utf8).contains("path")
      }

      await cluster.kill(survivor)
      try FileManager.default.removeItem(atPath: "\(directory)/generation-1")
      try FileManager.default.moveItem(
        atPath: "\(cluster.directory(copy))/generation-1", toPath: "\(directory)/generation-1")
      _ = try? await cluster.start(survivor)
      try await eventually("it refuses to start") { !cluster.isRunning(survivor) }
      #expect(cluster.logText(survivor).contains("the cluster has no other node"), "\(cluster.logText(survivor))")

      let file = URL(filePath: "\(directory)/node.json")
      var state = try #require(try JSONSerialization.jsonObject(with: Data(contentsOf: file)) as? [String: Any])
      #expect(state.removeValue(forKey: "completedRecovery") != nil)
      try JSONSerialization.data(withJSONObject: state).write(to: file)
      try await cluster.start(survivor)
      try await eventually("it serves the older data") {
        (try? await cluster.withClient { _ = try await $0.stat("/before") }) != nil
      }
      #expect(try await cluster.status(of: survivor).incarnation == 2)
    }
  }

  @Test("a cluster refuses a recovery while it has a leader, or with another key than the root principal's")
  func refused() async throws {
    try await DaemonCluster.with(3) { cluster in
      let leader = try await cluster.leader()
      let follower = (leader + 1) % 3
      await #expect(throws: TestError.self) { try await cluster.recover(with: follower) }
      let profile = try cluster.profile.starting(from: [cluster.address(of: follower)])
      try await withClient(profile) { client in
        var survey = try await client.cluster.recoverySurvey()
        try await eventually("all three answer, and it knows who leads") {
          survey = try await client.cluster.recoverySurvey()
          let knowsLeader = survey.objections.contains {
            if case .leaderKnown(by: DaemonCluster.path(follower), _) = $0 { true } else { false }
          }
          return knowsLeader && survey.objections.contains(.majorityAnswers(3, of: 3))
        }
        #expect(survey.survivor.process == DaemonCluster.path(follower))
        // The process itself refuses, too.
        await Self.expect(.recoveryRefused) {
          _ = try await client.cluster.recover(survey, rootKey: cluster.rootKey)
        }
        await Self.expect(.profile) {
          _ = try await client.cluster.recover(survey, rootKey: "\(cluster.profileDirectory)/key.pem")
        }
      }
      try await cluster.settle()
      try await cluster.expectIncarnation(1)
    }
  }

  private static func expect(
    _ reason: BlocktreeError.Reason, sourceLocation: SourceLocation = #_sourceLocation,
    _ body: () async throws -> Void
  ) async {
    do {
      try await body()
      Issue.record("It was not refused.", sourceLocation: sourceLocation)
    } catch {
      #expect((error as? BlocktreeError)?.reason == reason, "\(error)", sourceLocation: sourceLocation)
    }
  }

  @Test("the credential of a cluster's last process cannot be removed")
  func lastProcess() async throws {
    try await DaemonCluster.with(1) { cluster in
      await #expect(throws: TestError.self) { try await cluster.btrpc("node", "remove", DaemonCluster.path(0)) }
      try await cluster.withClient { client in
        await Self.expect(.lastProcess) { try await client.removeCredential(DaemonCluster.path(0)) }
        _ = try await client.makeDirectory("/still")
      }
    }
  }
}

extension DaemonCluster {
  fileprivate var rootKey: String { "\(self.directory(0))/root-key.pem" }

  /// Recovers the cluster with one process, as a user does.
  fileprivate func recover(with member: Int) async throws {
    try await self.btrpc("cluster", "recover", "--address", self.address(of: member), "--root-key", self.rootKey)
  }

  /// Waits until a process knows no leader, and does not lead itself.
  fileprivate func expectNoLeader(known member: Int) async throws {
    try await eventually("member \(member) knows no leader") { try await !self.status(of: member).hasLeader }
  }

  fileprivate func expectIncarnation(_ incarnation: UInt64, sourceLocation: SourceLocation = #_sourceLocation)
    async throws
  {
    for member in self.members {
      let status = try await self.status(of: member)
      #expect(status.incarnation == incarnation, "member \(member)", sourceLocation: sourceLocation)
    }
  }

  fileprivate func address(of member: Int) throws -> String {
    struct Description: Decodable { let listen: String }
    let file = URL(filePath: "\(self.directory(member))/node.json")
    return try JSONDecoder().decode(Description.self, from: Data(contentsOf: file)).listen
  }

  /// The stores that a member has set aside after it learned that a recovery had replaced them.
  fileprivate func supersededStores(of member: Int) throws -> [String] {
    try FileManager.default.contentsOfDirectory(atPath: self.directory(member))
      .filter { $0.hasPrefix("generation-1.superseded-") }
  }
}
