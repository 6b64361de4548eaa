// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import BlocktreeSchema
internal import Trees

extension Finding {
  /// Nil unless the leader has reported a member that is much nearer to a majority.
  init?(distantLeaderOf cluster: DomainFacts.Cluster) {
    let nearer: Blocktree_V1_ClusterNearerMember = cluster.view.nearerMember
    guard cluster.view.hasNearerMember,
      let process = cluster.view.members.first(where: { $0.member == nearer.member })?.process
    else { return nil }
    let scope: String = cluster.directory == "/" ? "" : " --path \(ShellWord.quoted(cluster.directory))"
    self.init(
      nearer.isLeaderHeld ? .info : .warning, [cluster.view.process],
      "the leader \(cluster.view.process) is far from the other members: its round trip to a majority takes "
        + "\(nearer.leaderRoundTripUs / 1_000) ms, and that of \(process) \(max(nearer.roundTripUs / 1_000, 1)) ms",
      nearer.isLeaderHeld
        ? "a manual transfer holds for an hour; to move the leader now"
        : "the leader moves after a minute; to move it now",
      "btrpc cluster transfer\(scope) --to \(ShellWord.quoted(process))")
  }
}
