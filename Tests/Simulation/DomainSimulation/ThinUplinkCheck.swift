// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema

/// Expects that members in different homes keep their leader during an upload, and send each other its bytes once.
struct ThinUplinkCheck: Sendable {
  let cluster: SimulatedCluster
  let recovery: RecoveryCheck

  private static let byteCount: Int = 2 << 20
  private static let links: [NetworkLink] = (0..<SimulatedCluster.memberCount).flatMap(NetworkLink.all(leaving:))

  /// No other work, fault or supervisor may run at the same time.
  func run(behind line: Uplink.Line) async throws {
    let transcript: Transcript = self.recovery.transcript
    let delay: Duration = WorldRandom().duration(5...40)
    let event: Transcript.EventID = transcript.begin(
      "move the members \(delay) apart, behind uplinks of \(line)", by: "fault", on: nil)
    defer { transcript.end(event) }
    try await self.moveMembers(apart: delay, behind: line, with: .withUsualPieces)

    let upload: LargeUpload = LargeUpload(byteCount: Self.byteCount, self.cluster, self.recovery.owner, transcript)
    let before: (term: Int, sent: Int) = try await self.counts()
    let isStored: Bool = await upload.store(from: .memory)
    await self.recovery.waitForHealth()
    // Copies that no member needs may still be waiting for the uplink.
    await WorldTime.pass(.seconds(3))
    let after: (term: Int, sent: Int) = try await self.counts()
    upload.expect("new terms", after.term - before.term, in: 0...1)
    upload.expect("bytes sent, in % of the file", (after.sent - before.sent) * 100 / Self.byteCount, in: 200...260)

    try await self.moveMembers(apart: NetworkLink.normalDelay, behind: nil, with: .initial)
    if isStored { await upload.verifyAndRemove() }
  }

  private func moveMembers(apart delay: Duration, behind line: Uplink.Line?, with limits: ProcessLimits) async throws {
    for link in Self.links { link.setDelay(delay) }
    for uplink in Uplink.members { uplink.limit(to: line) }
    try await self.cluster.restart(with: limits)
    await self.recovery.waitForHealth()
  }

  private func counts() async throws -> (term: Int, sent: Int) {
    let term: UInt64 = try await self.recovery.owner.client.cluster.overview().view.term
    return (Int(term), Uplink.members.map(\.sentByteCount).reduce(0, +))
  }
}
