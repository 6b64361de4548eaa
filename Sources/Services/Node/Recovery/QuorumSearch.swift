// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import GRPCCore
internal import Support
internal import Transport
internal import Trust

/// Asks the other members of a cluster whether they have a quorum while this node is stopped.
struct QuorumSearch: Sendable {
  typealias Status = Blocktree_V1_ClusterServiceGetStatusResponse

  /// Ordered, so that the greatest result of all members counts.
  enum Outcome: Comparable, Sendable {
    case noAnswer
    /// Has the latest incarnation in the answers; 0 if no answer has one.
    case noQuorum(incarnation: UInt64)
    case quorum
  }

  private let own: TreePath
  private let dialer: Dialer
  private let start: ContinuousClock.Instant = .now

  private static let length: Duration = .seconds(10)
  private static let pollInterval: Duration = .milliseconds(200)

  init(without own: TreePath, dialer: Dialer) { (self.own, self.dialer) = (own, dialer) }

  func run(among members: [KnownProcess]) async throws -> Outcome {
    let outcome: Outcome = await withTaskGroup(of: Outcome.self) { group in
      for member in members {
        for address in member.addresses { group.addTask { await self.poll(member.path, at: address) } }
      }
      var best: Outcome = .noAnswer
      for await outcome in group {
        best = max(best, outcome)
        if best == .quorum { group.cancelAll() }
      }
      return best
    }
    try Task.checkCancellation()
    return outcome
  }

  /// Ends early if the member has never answered. If it starts later and leads, another member will name it.
  private func poll(_ member: TreePath, at address: NetworkAddress) async -> Outcome {
    var best: Outcome = .noAnswer
    repeat {
      best = max(best, await self.ask(member, at: address, followsHint: true))
      if best == .noAnswer || best == .quorum { break }
      try? await Task.sleep(for: Self.pollInterval)
    } while ContinuousClock.now < self.start + Self.length && !Task.isCancelled
    return best
  }

  private func ask(_ member: TreePath, at address: NetworkAddress, followsHint: Bool) async -> Outcome {
    let elapsed: Duration = .now - self.start
    let status: Status
    do {
      status = try await withTimeout(max(Self.length - elapsed, .zero)) {
        try await self.dialer.withConnection(to: address, expecting: member) { connection in
          try await Blocktree_V1_ClusterService.Client(wrapping: connection.client).getStatus(.init())
        }
      }
    } catch {
      // A node that waits for a new store has no status.
      return StatusDetails(describing: error).reason == "NOT_SERVING" ? .noQuorum(incarnation: 0) : .noAnswer
    }
    if Self.showsQuorum(status, without: self.own, within: elapsed) { return .quorum }
    var best: Outcome = .noQuorum(incarnation: status.incarnation)
    // This node may not know the leader.
    if followsHint, let leader = try? TreePath(parsing: status.leader.process), leader != member, leader != self.own {
      for text in status.leader.addresses.prefix(NetworkAddress.countMax) where best != .quorum {
        guard let address = try? NetworkAddress(parsing: text) else { continue }
        best = max(best, await self.ask(leader, at: address, followsHint: false))
      }
    }
    return best
  }

  /// Whether a leader has heard from a majority since the node stopped. Its role alone proves nothing, because it
  /// notices the loss of its quorum only after a timeout.
  static func showsQuorum(_ status: Status, without own: TreePath, within elapsed: Duration) -> Bool {
    guard status.role == .leader, !status.membershipIsChanging else { return false }
    let voters: [Blocktree_V1_ClusterMember] = status.members.filter { $0.vote == .voter }
    let present: Int = voters.count { $0.process != "\(own)" && .milliseconds($0.progress.silenceMs) <= elapsed }
    return 2 * present > voters.count
  }
}
