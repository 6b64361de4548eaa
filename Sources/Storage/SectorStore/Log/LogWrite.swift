// SPDX-License-Identifier: Apache-2.0

/// A set of writes that the consensus of a cluster needs to be durable. They are done in the order of the fields. A
/// crash can keep any prefix of them.
package struct LogWrite: Sendable {
  package struct Entry: Sendable {
    package var term: UInt64
    package var payload: LogPayload

    package init(term: UInt64, payload: LogPayload) {
      self.term = term
      self.payload = payload
    }
  }

  /// An increasing number, chosen by the caller; nil if no caller waits for this write.
  package var id: UInt64?
  package var hardState: LogTermAndVote?
  /// Entries from here on are removed. None of them has been applied.
  package var truncationStart: LogIndex?
  /// The index of the first of `entries`, directly after the last remaining entry.
  package var firstIndex: LogIndex
  package var entries: [Entry]
  /// Whether this member is unlikely to read the blocks soon, so that long runs of them may bypass the page cache.
  package var bypassesCache: Bool

  package init(
    id: UInt64?, hardState: LogTermAndVote?, truncation: LogIndex?, firstIndex: LogIndex, entries: [Entry],
    bypassesCache: Bool = false
  ) {
    self.id = id
    self.hardState = hardState
    self.truncationStart = truncation
    self.firstIndex = firstIndex
    self.entries = entries
    self.bypassesCache = bypassesCache
  }
}

/// An entry that has been applied.
package struct AppliedEntry: Sendable {
  package let index: LogIndex
  package let term: UInt64
  /// The error if the entry had no effect. It is the same on all replicas.
  package let result: Result<Void, StoreError>
  /// The changes of records that the entry made.
  package let records: [RecordChange]
  /// The facts that the entry set.
  package let facts: [Change.Fact]
}

/// Decides the contents of the log: the consensus of a cluster. Implementations must not block. ``applied(_:)`` is
/// called on any thread, one call at a time. ``stopped(_:)`` is called on any thread, possibly more than once. All
/// other methods are called on the store's writing thread.
package protocol LogOwner: AnyObject, Sendable {
  /// All writes through the one with this id are durable.
  func persisted(through writeID: UInt64)
  /// Entries have been applied, in the order of the log, and can be read.
  func applied(_ entries: [AppliedEntry])
  /// Entries through this one can no longer be read whole.
  func compacted(through index: LogIndex)
  /// A write found no disk space, and waits for `SectorStore.retryWrites()`.
  func ranOutOfSpace()
  /// A write that had found no disk space is durable now.
  func foundSpace()
  /// The store has failed or was closed, and refuses all calls.
  func stopped(_ error: StoreError)
}
