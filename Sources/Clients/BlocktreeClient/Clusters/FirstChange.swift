// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import FoundationEssentials
internal import GRPCCore
private import Support
internal import SwiftProtobuf
internal import Transport
internal import Trust

/// Lets a change that must open a session begin at the member that the client has reached, even if another one leads.
///
/// A member that opens the session quickly is current and near the leader, so it also forwards the change. Otherwise
/// the client connects to the leader meanwhile. Later calls go to the leader in both cases.
final class FirstChange: Sendable {
  private struct State {
    /// The member that was asked for the session.
    var member: NodeConnection?
    /// The leader, if the member has named another process.
    var leader: KnownProcess?
    var isSlow: Bool = false
    var forwardsChange: Bool = false
  }

  private let cluster: ClusterCaller
  private let tolerance: Duration
  private let state: Mutex<State> = Mutex(State())

  /// - Parameter tolerance: how long the member may take, in addition to a few round trips to it.
  init(_ cluster: ClusterCaller, tolerance: Duration = .milliseconds(10)) {
    self.cluster = cluster
    self.tolerance = tolerance
  }

  /// False if the client had a session already. Then the change takes the usual way.
  var hasAskedForSession: Bool { self.state.withLock { $0.member != nil } }

  /// Makes one attempt to open the session. Only the first one may be forwarded.
  func openSession(over connection: NodeConnection, _ options: CallOptions) async throws -> Data {
    var options: CallOptions = options
    if !self.hasAskedForSession {
      self.state.withLock { $0.member = connection }
      let start: AwakeInstant = .now
      if let session = try? await self.raceForSession(at: connection, options) { return session }
      // The usual call tells the caller where to go next.
      options.timeout = options.timeout.map { $0 - (AwakeInstant.now - start) }
      if let rest = options.timeout, rest <= .zero { throw BlocktreeError.deadlineExceeded }
    }
    return try await connection.openSession(options)
  }

  /// The connection for one attempt of the change. Only the first one may be forwarded.
  func route(over connection: NodeConnection) -> NodeConnection {
    self.state.withLock { state in
      defer { state.forwardsChange = false }
      return state.forwardsChange && state.member === connection ? connection.forwarding : connection
    }
  }

  /// Sends later calls to the leader.
  func switchToLeader() {
    guard case (let member?, let leader?) = self.state.withLock({ ($0.member, $0.leader) }) else { return }
    self.cluster.processes.followLeaderChange(from: member, to: leader)
  }

  private func raceForSession(at member: NodeConnection, _ options: CallOptions) async throws -> Data {
    try await withThrowingTaskGroup(of: Data?.self) { group in
      defer { group.cancelAll() }
      group.addTask {
        let session: Data = try await member.forwarding.openSession(options)
        self.state.withLock { $0.forwardsChange = !$0.isSlow }
        return session
      }
      group.addTask { try await self.openSessionAtLeader(ifSlow: member, options) }
      for try await case let session? in group { return session }
      throw CancellationError()
    }
  }

  /// Returns nil if the member leads.
  private func openSessionAtLeader(ifSlow member: NodeConnection, _ options: CallOptions) async throws -> Data? {
    let end: ContinuousClock.Instant = await .now + member.patience(self.tolerance)
    let status: Blocktree_V1_ClusterServiceGetStatusResponse? =
      try? await Blocktree_V1_ClusterService.Client(wrapping: member.client).getStatus(.init(), options: options)
    // A process without a store has no status, and always forwards.
    guard let status else { return nil }
    let leader: KnownProcess? = KnownProcess(status.leader)
    if leader?.path == member.peer.path { return nil }
    self.state.withLock { $0.leader = leader }
    try await Task.sleep(until: end, clock: .continuous)
    self.state.withLock { $0.isSlow = true }
    self.switchToLeader()
    var call: ClusterCallState = ClusterCallState(waitsForProcesses: false, sendsEarly: true)
    return try await self.cluster.call(timeout: options.timeout, &call) { try await $0.openSession($1) }
  }
}
