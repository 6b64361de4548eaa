// SPDX-License-Identifier: Apache-2.0

internal import Replication
internal import Traces

extension SectorCluster {
  /// Runs one operation, which reads and may commit something based on these reads.
  ///
  /// A leader reads without asking the other members first. It confirms its leadership after all reads, unless
  /// something was committed: a commit needs a majority in the same term, so it proves that no other member has led
  /// meanwhile. If another member has led, nothing was committed, and `body` runs once more with each read confirmed in
  /// advance.
  package func confirmingReads<Value, Failure: Error>(
    _ body: () async throws(Failure) -> Value
  ) async throws(Failure) -> Value {
    let (result, state) = await ReadConfirmation.deferringConfirmation(self, owing: nil, body)
    switch state {
    case .unread, .confirmed, .over: return try result.get()
    case .unconfirmed(_, let term): if await self.hasLed(since: term) { return try result.get() }
    case .stale: break
    }
    // Ignore any surrounding group of reads, too: it would let the leader read without confirmation again.
    return try await ReadConfirmation.confirmingEachRead(body)
  }

  /// Runs a batch for several operations. If they have read without confirmation, all must have done so in the same
  /// term: see ``ReadConfirmation/unconfirmedTerm``. If nothing is committed, each operation confirms its own reads and
  /// those made here. None of the operations may have stale reads: see ``ReadConfirmation/hasPossiblyStaleReads``.
  package func confirmingReads<Value>(for confirmations: [ReadConfirmation], _ body: () async -> Value) async -> Value {
    guard let unconfirmedTerm = confirmations.first?.unconfirmedTerm else {
      // These operations do not learn whether something is committed, so their later reads must be confirmed in
      // advance.
      for confirmation in confirmations { confirmation.requireAdvanceConfirmation() }
      return await self.confirmingReads { () async throws(Never) in await body() }
    }
    let (result, state) = await ReadConfirmation.deferringConfirmation(self, owing: unconfirmedTerm) {
      () async throws(Never) in
      await body()
    }
    for confirmation in confirmations { confirmation.adoptReadState(state) }
    return result.get()
  }

  /// Whether this member still leads in the same term, so that no other member has led since.
  func hasLed(since term: UInt64) async -> Bool {
    guard self.replica.readyLeadingTerm == term else { return false }
    if !self.replica.isReadConfirmed {
      let span = RecordedSpan.begin("confirm")
      defer { span?.end() }
      if (try? await self.replica.catchUpForRead()) == nil { return false }
    }
    // Terms only increase, so the same term means that this member has led all the time.
    return self.replica.readyLeadingTerm == term
  }
}
