// SPDX-License-Identifier: Apache-2.0

internal import Synchronization

/// Makes commits for a load while it runs, several at a time, and hands them out one by one.
final class CommitSupply: Sendable {
  /// The maximum number of commits that are signed together, as in a program with many pending commits.
  static let batchCountMax = 64

  private struct State {
    var builder: CommitBuilder
    var ready: [CommitBuilder.SectorCommit] = []
  }

  private let state: Mutex<State>

  init(_ builder: CommitBuilder) { self.state = Mutex(State(builder: builder)) }

  /// Returns one commit. If none is left, first makes several together: as many as the caller asks for.
  func nextCommit(_ newBatchSize: Int) throws -> CommitBuilder.SectorCommit {
    try self.state.withLock { state in
      if state.ready.isEmpty { state.ready = try state.builder.makeCommits(newBatchSize).reversed() }
      guard let commit = state.ready.popLast() else { throw BenchFailure("the inode numbers are used up") }
      return commit
    }
  }
}
