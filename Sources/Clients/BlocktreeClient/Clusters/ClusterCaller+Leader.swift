// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import GRPCCore
internal import Transport
internal import Trust

extension ClusterCaller {
  /// Time limit to find a leader, and for each answer.
  private static var leaderSearchTimeout: Duration { .seconds(10) }
  private static var leaderRetryPause: Duration { .milliseconds(50) }

  /// Switches to the leader before sending a request that cannot be sent twice. Any member can name the leader.
  ///
  /// If this fails, send the request nevertheless: a member that does not lead accepts it, too.
  ///
  /// - Returns: whether the client has switched to another process.
  func switchToLeaderIfNeeded() async throws -> Bool {
    let deadline = ContinuousClock.now + Self.leaderSearchTimeout
    while ContinuousClock.now < deadline, let connection = self.openConnection {
      var options = CallOptions.defaults
      options.timeout = Self.leaderSearchTimeout
      let cluster = Blocktree_V1_ClusterService.Client(wrapping: connection.client)
      guard let status = try? await cluster.getStatus(.init(), options: options) else { break }
      if let leader = KnownProcess(status.leader) {
        guard leader.path != connection.peer.path else { return false }
        self.processes.followLeaderChange(from: connection, to: leader)
        return true
      }
      try await Task.sleep(for: Self.leaderRetryPause)
    }
    try Task.checkCancellation()
    return false
  }
}

extension KnownProcess {
  /// Nil if no leader is named.
  init?(_ leader: Blocktree_V1_ClusterLeader) {
    guard !leader.process.isEmpty, let path = try? TreePath(parsing: leader.process) else { return nil }
    self.init(path: path, addresses: leader.addresses.compactMap { try? NetworkAddress(parsing: $0) })
  }
}
