// SPDX-License-Identifier: Apache-2.0

import DaemonClusters
import Foundation
import Linearizability
import TestSupport
import Testing

/// Shows that the test harness would find faults.
@Suite("The test harness for clusters", .needsMake, .timeLimit(.minutes(15)), .timed)
struct HarnessTests {
  @Test("the checker finds that acknowledged writes are gone when a member comes back with an old disk")
  func oldDisk() async throws {
    let random = SeededRandom()
    try await DaemonCluster.with { cluster in
      let workload = Workload(cluster, seed: random.seed)
      try await workload.prepare()
      try await workload.run { try await $0.progress(by: 20) }
      let store = cluster.directory(0)
      let copy = "\(store).old"
      try await cluster.stop(0)
      try await Self.copy(store, copy)
      try await cluster.start(0)
      // Enough operations to write each register.
      try await workload.run { try await $0.progress(by: 120) }
      #expect(try await workload.readAll() == [])
      #expect(workload.verdict().isLinearizable)
      await cluster.kill(0)
      try FileManager.default.removeItem(atPath: store)
      try await Self.copy(copy, store)
      try await cluster.start(0)
      #expect(try await !workload.readAll().isEmpty)
      #expect(workload.verdict().isViolated)
    }
  }

  private static func copy(_ source: String, _ target: String) async throws {
    try await Program.succeed("cp", ["-a", source, target])
  }

  @Test(
    "the harness drops packets between two members in either direction, and heals the network",
    .needs("network-namespaces"))
  func cuts() async throws {
    let network = try await Namespaces.make(3)
    do {
      try await Self.tryCuts(network)
    } catch {
      await network.remove()
      throw error
    }
    await network.remove()
    let left = try await Program.succeed("ip", ["route", "show", "\(network.clientAddress)/24"])
    #expect(left.output == "")
  }

  /// Tests cuts by opening connections, which need both directions.
  private static func tryCuts(_ network: Namespaces) async throws {
    try await self.eventuallyReaches(network, 0, 1)
    try await self.eventuallyReaches(network, 1, 2)
    for cut in [
      Namespaces.Cut(sender: .member(0), receiver: .member(1)),
      Namespaces.Cut(sender: .member(1), receiver: .member(0)),
    ] {
      try await network.cut([cut])
      #expect(try await !self.reaches(network, 0, 1))
      try await self.eventuallyReaches(network, 0, 2)
      try await self.eventuallyReaches(network, 2, 1)
      try await network.heal()
      try await self.eventuallyReaches(network, 0, 1)
    }
  }

  /// Waits for a connection: on a busy machine, an answer may come too late.
  private static func eventuallyReaches(_ network: Namespaces, _ sender: Int, _ receiver: Int) async throws {
    try await eventually("\(sender) reaches \(receiver)") { try await self.reaches(network, sender, receiver) }
  }

  /// Whether a member can open a connection to another one.
  private static func reaches(_ network: Namespaces, _ sender: Int, _ receiver: Int) async throws -> Bool {
    // No server listens there: a reachable member refuses the connection, and a member that is cut off does not answer.
    let (program, arguments) = try network.command(
      of: sender, "timeout", ["5", "bash", "-c", "exec 3<>/dev/tcp/\(network.address(of: receiver))/9 || echo refused"])
    return try await Program.run(program, arguments).output == "refused\n"
  }
}
