// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import SectorStore
internal import Support
internal import Trust

/// The state that a leader decides on, under a single lock. Changes that depend on the state are proposed under this
/// lock, so decisions have the order of the log. A feature gets only its ``Part``.
final class LeaderState: Sendable {
  struct Contents: Sendable {
    /// The term of leadership to which this state belongs; 0 before the first.
    var term: UInt64 = 0
    var inFlight = InFlightInodes()
    var records = RecordCache(byteCountMax: LeaderState.recordCacheByteCountMax)
    /// The next inode number to allocate.
    var nextInode: UInt64
    /// The number of inodes, including commits in flight.
    var inodeCount: UInt64
    /// The number of the last commit, in the order of the log.
    var lastCommitNumber: UInt64 = 0
    /// Operations of commits in flight.
    var operations: [OperationID: PendingChange] = [:]
    /// Paths of credential files in flight.
    var credentialPaths: [TreePath: FileID] = [:]
    /// Whether the data may be changed. Already includes a new freeze state that is not durable yet.
    var freeze = Freeze.open
    /// Generations taken back in this term, including commits in flight.
    var retired: Set<Generation> = []
  }

  /// The values of the core that features may read under the lock.
  struct View {
    let term: UInt64
    let isFrozen: Bool
    let nextInode: UInt64
    private let inFlight: InFlightInodes

    init(_ state: Contents) {
      self.term = state.term
      self.isFrozen = state.freeze.state != .open
      self.nextInode = state.nextInode
      self.inFlight = state.inFlight
    }

    func removalInFlight(of inode: InodeNumber) -> PendingChange? {
      self.inFlight[inode].last.flatMap { $0.record == nil ? $0.pending : nil }
    }
  }

  /// The state of one feature. Its own lock is taken only under the leader's lock, so it never waits.
  final class Part<State: Sendable>: Sendable {
    private let whole: LeaderState
    private let state: Mutex<State>

    init(_ state: State, of whole: LeaderState) {
      self.whole = whole
      self.state = Mutex(state)
    }

    func withLock<Value: Sendable, Failure>(_ body: (inout State, View) throws(Failure) -> Value) throws(Failure)
      -> Value
    {
      try self.whole.withLock { whole throws(Failure) in
        try self.whileLocked { state throws(Failure) in try body(&state, View(whole)) }
      }
    }

    /// Runs `body` for a caller that already holds the leader's lock.
    func whileLocked<Value: Sendable, Failure>(_ body: (inout State) throws(Failure) -> Value) throws(Failure) -> Value
    {
      try self.state.withLock { state throws(Failure) in try body(&state) }
    }

    /// - Throws: `leadershipLost` if the state belongs to another term.
    func withLock<Value: Sendable>(
      in term: UInt64, _ body: (inout State, View) throws(SectorError) -> Value
    ) throws(SectorError) -> Value {
      try self.withLock { state, view throws(SectorError) in
        guard view.term == term else { throw .leadershipLost }
        return try body(&state, view)
      }
    }
  }

  /// Approximate memory for parsed records, enough for about ten thousand files. The store caches the bytes of more
  /// records.
  private static let recordCacheByteCountMax = 24 << 20

  private let contents: Mutex<Contents>

  init(_ contents: Contents) { self.contents = Mutex(contents) }

  func withLock<Value: Sendable, Failure>(_ body: (inout Contents) throws(Failure) -> Value) throws(Failure) -> Value {
    try self.contents.withLock { state throws(Failure) in try body(&state) }
  }

  /// - Throws: `leadershipLost` if the state belongs to another term.
  func withLock<Value: Sendable>(
    in term: UInt64, _ body: (inout Contents) throws(SectorError) -> Value
  ) throws(SectorError) -> Value {
    try self.withLock { state throws(SectorError) in
      guard state.term == term else { throw .leadershipLost }
      return try body(&state)
    }
  }
}
