// SPDX-License-Identifier: Apache-2.0

private import Support

/// A group of reads that produce one answer, such as a path walk, and the commit based on them. No read may return a
/// state older than the beginning of the group. There are three ways to ensure this:
///
/// - ``groupReads(_:)``: the first read confirms that this member's state is current. Later reads see the same state or
///   a newer one.
/// - ``SectorCluster/confirmingReads(_:)``: a leader reads without confirmation, and confirms that it still leads after
///   all reads, before the answer is sent. A commit in the same term also proves it.
/// - ``SectorCluster/confirmingLeadershipOnce(_:)``: a leader confirms first, and reads freely while its term lasts.
package final class ReadConfirmation: Sendable {
  @TaskLocal private static var current: ReadConfirmation?

  enum ReadState: Hashable, Sendable {
    case unread
    /// The state of the cluster was confirmed after the group began.
    case confirmed(ObjectIdentifier)
    /// This member's leadership in this term was confirmed after the group began.
    case leading(ObjectIdentifier, term: UInt64)
    /// The leader has read without confirmation, always in this term.
    case unconfirmed(ObjectIdentifier, term: UInt64)
    /// The leader has read without confirmation, and did not lead all the time. The reads may be stale.
    case stale
    /// The group has ended. Tasks that it started may still be running.
    case over
  }

  private struct ReadGroupState {
    var state: ReadState
    var permitsUnconfirmedReads: Bool
  }

  /// The cluster that must confirm reads made without confirmation; nil if each read must be confirmed in advance.
  private let clusterToConfirm: ClusterLog?
  private let groupState: Mutex<ReadGroupState>
  /// The cluster's ``ClusterLog/forwardedCommitCount`` when the group began.
  private let forwardedCommitCount: UInt64?

  /// - Parameter cluster: nil if each read must be confirmed in advance.
  private init(_ state: ReadState = .unread, _ cluster: ClusterLog? = nil) {
    self.clusterToConfirm = cluster
    self.forwardedCommitCount = cluster?.forwardedCommitCount
    self.groupState = Mutex(ReadGroupState(state: state, permitsUnconfirmedReads: cluster != nil))
  }

  /// Runs `body` as one group of reads. Keep it short: its reads may return a state as old as its beginning.
  package static func groupReads<Value, Failure: Error>(
    _ body: () async throws(Failure) -> Value
  ) async throws(Failure) -> Value {
    if self.current?.coversInnerGroups == true { return try await body() }
    return try await Self.run(ReadConfirmation(), body).result.get()
  }

  /// Whether the group confirms its reads at the end, or is the operation of a leader, which sees its own commits.
  private var coversInnerGroups: Bool {
    let content: ReadGroupState = self.groupState.withLock { $0 }
    if content.permitsUnconfirmedReads { return true }
    if case .leading = content.state { return true }
    return self.isCurrent && self.clusterToConfirm?.isLeading == true
  }

  /// Whether the operation's confirmation covers further reads. A follower may not have applied a commit that its
  /// process has forwarded since, although the process's caches contain it.
  var isCurrent: Bool {
    guard let cluster = self.clusterToConfirm, cluster.forwardedCommitCount == self.forwardedCommitCount else {
      return false
    }
    return self.groupState.withLock { $0.state == .confirmed(ObjectIdentifier(cluster)) }
  }

  /// Runs `body` for a member that has just confirmed that it leads in this term.
  static func leading<Value, Failure: Error>(
    _ cluster: ClusterLog, in term: UInt64, _ body: () async throws(Failure) -> Value
  ) async throws(Failure) -> Value {
    try await Self.run(ReadConfirmation(.leading(ObjectIdentifier(cluster), term: term)), body).result.get()
  }

  /// Runs `body` as a group in which a leader may read without confirmation.
  ///
  /// - Parameter unconfirmedTerm: the term in which the leader has already read without confirmation for the same
  ///   operations; nil if it has not.
  /// - Returns: the result of `body`, and which reads must still be confirmed.
  static func deferringConfirmation<Value, Failure: Error>(
    _ cluster: ClusterLog, owing unconfirmedTerm: UInt64?, _ body: () async throws(Failure) -> Value
  ) async -> (result: Result<Value, Failure>, state: ReadState) {
    let state = unconfirmedTerm.map { ReadState.unconfirmed(ObjectIdentifier(cluster), term: $0) }
    return await Self.run(ReadConfirmation(state ?? .unread, cluster), body)
  }

  /// Runs `body` outside of any group, so that each read is confirmed in advance.
  static func confirmingEachRead<Value, Failure: Error>(
    _ body: () async throws(Failure) -> Value
  ) async throws(Failure) -> Value {
    try await self.captureResult(in: nil, body).get()
  }

  private static func run<Value, Failure: Error>(
    _ confirmation: ReadConfirmation, _ body: () async throws(Failure) -> Value
  ) async -> (result: Result<Value, Failure>, state: ReadState) {
    let result = await self.captureResult(in: confirmation, body)
    let state = confirmation.groupState.withLock { content in
      defer { content = ReadGroupState(state: .over, permitsUnconfirmedReads: false) }
      return content.state
    }
    return (result, state)
  }

  private static func captureResult<Value, Failure: Error>(
    in confirmation: ReadConfirmation?, _ body: () async throws(Failure) -> Value
  ) async -> Result<Value, Failure> {
    await self.$current.withValue(confirmation) { () async -> Result<Value, Failure> in
      do throws(Failure) { return .success(try await body()) } catch { return .failure(error) }
    }
  }

  /// Makes the next read of the group confirm the state again. Call this after learning newer state from another
  /// source, which the following reads must reflect.
  package static func requireNewConfirmation() {
    self.current?.groupState.withLock { content in
      // Unconfirmed reads need no change: a leader has the newest state, or finds out at the end that it no longer
      // leads.
      if case .confirmed = content.state { content.state = .unread }
      if case .leading = content.state { content.state = .over }
    }
  }

  // MARK: Unconfirmed reads

  /// The present group if a leader may read in it without confirmation; nil otherwise. Use this when another task
  /// continues the group's operation.
  package static var currentDeferred: ReadConfirmation? {
    guard let current, current.groupState.withLock({ $0.permitsUnconfirmedReads }) else { return nil }
    return current
  }

  /// The term in which the leader has read without confirmation; nil if no read must be confirmed.
  package var unconfirmedTerm: UInt64? {
    guard case .unconfirmed(_, let term) = self.groupState.withLock({ $0.state }) else { return nil }
    return term
  }

  /// Whether a read may have been stale. The operation will be retried, so do nothing now.
  package var hasPossiblyStaleReads: Bool { self.groupState.withLock { $0.state == .stale } }

  /// Confirms all reads so far. Call this before an action elsewhere that cannot be undone. Such an action may change
  /// the state, so later reads are confirmed in advance, and the action is not repeated.
  ///
  /// - Throws: `busy` if another member has led meanwhile. No action was taken then, and the operation can be retried.
  package static func confirm() async throws(SectorError) {
    guard let current else { return }
    if let unconfirmedTerm = current.unconfirmedTerm, let cluster = current.clusterToConfirm,
      await !cluster.hasLed(since: unconfirmedTerm)
    {
      current.adoptReadState(.stale)
    }
    guard !current.hasPossiblyStaleReads else { throw .busy }
    current.requireAdvanceConfirmation()
  }

  /// Makes the following reads confirm in advance, because an action was taken that must not be repeated. All earlier
  /// reads must be confirmed.
  func requireAdvanceConfirmation() {
    self.groupState.withLock { content in
      if case .leading = content.state { content.state = .over }
      if content.state != .over { content = ReadGroupState(state: .unread, permitsUnconfirmedReads: false) }
    }
  }

  /// Marks the reads as possibly stale, so that the whole operation is retried. Call this only if the leader has read
  /// without confirmation, and the commit based on these reads was not applied and never will be.
  package func markStale() {
    self.groupState.withLock { content in
      if content.state != .over { content = ReadGroupState(state: .stale, permitsUnconfirmedReads: true) }
    }
  }

  /// Adopts the state of reads that another task has made for this group's operation.
  func adoptReadState(_ state: ReadState) {
    self.groupState.withLock { content in
      guard content.permitsUnconfirmedReads else { return }
      switch state {
      case .confirmed, .unread: content = ReadGroupState(state: state, permitsUnconfirmedReads: false)
      case .stale: content.state = .stale
      case .leading, .unconfirmed, .over: break
      }
    }
  }

  /// Whether the present group may read a cluster now without confirming its state first: it was confirmed already, or
  /// this member leads and will confirm its reads at the end of the group.
  ///
  /// - Parameter term: the term in which this member leads the cluster; nil if it does not lead.
  static func isConfirmedOrDeferrable(_ cluster: ClusterLog, leadingIn term: @autoclosure () -> UInt64?) -> Bool {
    guard let current else { return false }
    let id = ObjectIdentifier(cluster)
    let (state, defers) = current.groupState.withLock { ($0.state, $0.permitsUnconfirmedReads) }
    switch state {
    case .confirmed(let confirmed): return confirmed == id
    case .unread:
      guard defers, let term = term() else { return false }
      return current.groupState.withLock { content in
        // Check the state again: another task of the group may have read meanwhile.
        if content.state == .unread, content.permitsUnconfirmedReads { content.state = .unconfirmed(id, term: term) }
        return content.state == .unconfirmed(id, term: term)
      }
    case .unconfirmed(let unconfirmed, let former): return unconfirmed == id && former == term()
    case .leading(let confirmed, let former): return confirmed == id && former == term()
    case .stale, .over: return false
    }
  }

  /// Call this after a confirmed read. It does not prove earlier reads that were made without confirmation, so these
  /// then count as possibly stale.
  static func noteConfirmation(of cluster: ClusterLog) {
    let id = ObjectIdentifier(cluster)
    self.current?.groupState.withLock { content in
      switch content.state {
      case .unread, .confirmed: content.state = .confirmed(id)
      case .unconfirmed(let unconfirmed, _): if unconfirmed == id { content.state = .stale }
      case .leading, .stale, .over: break
      }
    }
  }

  /// Whether a commit in this term may rely on the reads of this group. If not, marks them as possibly stale.
  static func permitsCommit(to cluster: ClusterLog, in term: UInt64) -> Bool {
    self.current?.groupState.withLock { content in
      switch content.state {
      case .unconfirmed(let unconfirmed, let former):
        if unconfirmed == ObjectIdentifier(cluster), former != term { content.state = .stale }
      case .unread, .confirmed, .leading, .stale, .over: break
      }
      return content.state != .stale
    } ?? true
  }

  /// Call this after a commit that relies on the reads of this group. The operation is then not retried.
  ///
  /// - Parameter confirmsReads: whether this call has applied the commit, which confirms the reads. False if the result
  ///   is unknown, or if the operation was applied earlier. Later reads are then confirmed first.
  static func noteCommit(to cluster: ClusterLog, confirmsReads: Bool) {
    self.current?.adoptReadState(confirmsReads ? .confirmed(ObjectIdentifier(cluster)) : .unread)
  }
}
