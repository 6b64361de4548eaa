// SPDX-License-Identifier: Apache-2.0

private import Support

/// Remembers whose small commits have recently waited behind this node's bulk commits.
package final class SmallWrites: Sendable {
  private struct State {
    var bulkCommitCount: Int = 0
    /// The last two clients, so that each client sees another one.
    var recent: [(client: String, time: ContinuousClock.Instant)] = []
  }

  private static let lifetime: Duration = .seconds(2)

  private let state: Mutex<State> = Mutex(State())

  package init() {}

  package func beginBulkCommit() { self.state.withLock { $0.bulkCommitCount += 1 } }

  package func endBulkCommit() { self.state.withLock { $0.bulkCommitCount -= 1 } }

  /// - Parameter client: a connection's address, or the path of the node that has forwarded the commit.
  package func note(by client: @autoclosure () -> String, at time: ContinuousClock.Instant) {
    self.state.withLock { state in
      guard state.bulkCommitCount > 0 else { return }
      let client: String = client()
      state.recent = state.recent.filter { $0.client != client }.suffix(1) + [(client, time)]
    }
  }

  /// A client's own small commits do not count: the copy of a tree would slow itself down.
  package func haveWaited(besides client: String?, at time: ContinuousClock.Instant) -> Bool {
    self.state.withLock { $0.recent.contains { $0.client != client && time - $0.time < Self.lifetime } }
  }
}

extension Commit {
  /// Counts bytes for each record, because small writes that wait together share a commit.
  package var isSmall: Bool { self.blockByteCount <= self.records.count * (32 << 10) }
}
