// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import Glibc

/// Expects that members with good disks have no damaged data. Other checks cannot tell, because a member repairs its
/// data with copies from the other members.
struct DamageCheck: Sendable {
  let supervisor: Supervisor
  let owner: Person
  let transcript: Transcript

  private static let timeout = Duration.seconds(20)
  /// How long a member usually takes to verify its store. Each question costs a handshake, so wait that long first.
  private static let usualScrubTime = Duration.milliseconds(300)
  /// Bytes per second: the highest rate that members accept.
  private static let scrubRate: UInt64 = 1 << 40
  /// Parts of the lines that a member logs about damage. Its status forgets damage after a repair or a restart.
  private static let damageMessages = [
    "the store is damaged", "damage was found", "repaired damaged data", "damage could not be repaired",
    "the disk has lost confirmed writes", "a read found damaged data",
  ]

  func run() async throws {
    // A snapshot can carry damage to a member with a good disk.
    guard !self.supervisor.mayHaveDamagedData else { return }
    for member in 0..<SimulatedCluster.memberCount where !self.supervisor.hasFailedDisk(member) {
      // Scrubs cost time, and only a power loss drops data that a member has written.
      if self.supervisor.hasLostPower(member) { await self.scrub(member) }
      try self.checkLog(of: member)
    }
  }

  private func scrub(_ member: Int) async {
    let (name, cluster) = (SimulatedCluster.name(member), self.owner.client.cluster)
    let event = self.transcript.begin("verify the store of \(name)", by: "check", on: "cluster")
    defer { self.transcript.end(event) }
    var request: (process: Blocktree_V1_ClusterMember, pass: UInt64)?
    await self.transcript.expect("\(name) verifies its store", within: Self.timeout) {
      if request == nil, let process = try await cluster.status().members.first(where: { $0.process == "/\(name)" }) {
        request = (process, try await cluster.beginScrub(of: process, rate: Self.scrubRate))
        await WorldTime.pass(Self.usualScrubTime)
      }
      guard let request else { return false }
      let last = try await cluster.status(of: request.process).scrub.last
      guard last.number >= request.pass else { return false }
      if last.found > 0 {
        self.transcript.report("\(name) has \(last.found) damaged places, but its disk has not failed", on: "cluster")
      }
      return true
    }
  }

  private func checkLog(of member: Int) throws {
    let name = SimulatedCluster.name(member)
    let log = try text(of: "\(name).err")
    guard let message = Self.damageMessages.first(where: { strstr(log, $0) != nil }) else { return }
    let line = log.split(separator: "\n").first { $0.contains(message) } ?? ""
    self.transcript.report("\(name) reports damage, but its disk has not failed: \(line)", on: "cluster")
  }
}
