// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import BlocktreeSchema
internal import Trees

extension Finding {
  /// Nil unless the process, as the present or recent leader, reports a member that is much nearer to a majority.
  init?(distantLeader leader: DomainFacts.Process) {
    guard let status = leader.status, status.hasNearerMember,
      let process = status.members.first(where: { $0.member == status.nearerMember.member })?.process
    else { return nil }
    let nearer: Blocktree_V1_ClusterNearerMember = status.nearerMember
    let times: String =
      "\(nearer.leaderRoundTripUs / 1_000) ms, and that of \(process) \(max(nearer.roundTripUs / 1_000, 1)) ms"
    let scope: String = leader.directory == "/" ? "" : " --path \(ShellWord.quoted(leader.directory))"
    guard status.role == .leader else {
      self.init(
        .info, [status.process],
        "\(status.process) has handed over leadership: its round trip to a majority took \(times)",
        "to move the leader back for an hour", "btrpc cluster transfer\(scope) --to \(ShellWord.quoted(status.process))"
      )
      return
    }
    self.init(
      nearer.isLeaderHeld ? .info : .warning, [status.process],
      "the leader \(status.process) is far from the other members: its round trip to a majority takes \(times)",
      nearer.isLeaderHeld
        ? "a manual transfer holds for an hour; to move the leader now"
        : "the leader moves after a minute; to move it now",
      "btrpc cluster transfer\(scope) --to \(ShellWord.quoted(process))")
  }
}
