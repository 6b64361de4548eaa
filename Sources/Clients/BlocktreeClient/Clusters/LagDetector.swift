// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import GRPCCore
internal import Support
internal import SwiftProtobuf
internal import Transport
internal import Trust

/// Finds out whether a read is slow because its member must catch up first, and then prefers another member.
///
/// It sends the same small read to both. A read that is slow for its own reasons thus stays where it is.
final class LagDetector: Sendable {
  private typealias Endpoint = ClusterEndpoints.Endpoint

  private struct State {
    /// Nil during a comparison. All waiting reads share one.
    var nextComparison: ContinuousClock.Instant? = .now
    var lastFinding: (lagging: TreePath, time: ContinuousClock.Instant)?
  }

  /// A shorter delay is not worth a change of member.
  private static let tolerance: Duration = .milliseconds(150)
  /// If a connection carries this much during a comparison, its answer may only be waiting behind other data.
  private static let busyByteCount: UInt64 = 4 << 10
  private static let comparisonPause: Duration = .seconds(1)

  private let processes: ProcessCaller
  private let pool: ConnectionPool
  private let state: Mutex<State> = Mutex(State())

  init(_ processes: ProcessCaller, pool: ConnectionPool) {
    self.processes = processes
    self.pool = pool
  }

  /// Returns true when the member is found to lag, and false when the read of `path` no longer waits.
  func waitForLag(of connection: NodeConnection, path: String, while isWaiting: () -> Bool) async throws -> Bool {
    let start: ContinuousClock.Instant = .now
    let process: TreePath = connection.peer.path
    try await Task.sleep(for: Self.tolerance)
    try await Task.sleep(for: connection.patience(.zero))
    while isWaiting() {
      if self.beginComparison() {
        let quicker: Endpoint? = try? await self.quickerMember(than: connection, path: path)
        if let quicker { self.processes.prefer(quicker) }
        self.state.withLock { state in
          state.nextComparison = .now + Self.comparisonPause
          if quicker != nil { state.lastFinding = (process, .now) }
        }
      }
      if let last = self.state.withLock({ $0.lastFinding }), last.lagging == process, last.time >= start { return true }
      try await Task.sleep(for: Self.tolerance)
    }
    return false
  }

  private func beginComparison() -> Bool {
    self.state.withLock { state in
      guard let next = state.nextComparison, next <= .now else { return false }
      state.nextComparison = nil
      return true
    }
  }

  /// Another member that answers at least twice as quickly, if there is one.
  private func quickerMember(than connection: NodeConnection, path: String) async throws -> Endpoint? {
    let others: [Endpoint] = self.processes.endpoints.filter { $0.path != nil && $0.path != connection.peer.path }
    guard let before = await connection.sentAndReceivedByteCountIfOpen else { return nil }
    return try await race {
      try await Self.read(path, over: connection)
      return nil
    } against: {
      let (endpoint, other): (Endpoint, NodeConnection) = try await DialRace.connect(toAnyOf: others, in: self.pool)
      let start: ContinuousClock.Instant = .now
      try await Self.read(path, over: other)
      try await Task.sleep(for: max(.now - start, Self.tolerance))
      guard let after = await connection.sentAndReceivedByteCountIfOpen else { return nil }
      return after < before + Self.busyByteCount ? endpoint : nil
    }
  }

  private static func read(_ path: String, over connection: NodeConnection) async throws {
    do { _ = try await connection.filesystem.stat(.with { $0.path = path }) } catch {
      // A missing file is an answer, too.
      guard try BlocktreeError(thrown: error).isRefusal else { throw error }
    }
  }
}
