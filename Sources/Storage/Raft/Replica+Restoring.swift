// SPDX-License-Identifier: Apache-2.0

extension Replica {
  /// Returns the log after the snapshot. `discardsLogOnDisk` is true if the log on disk does not match the snapshot,
  /// and must be discarded.
  static func restoreLog(_ state: PersistentState) throws(RestoreError) -> (log: LogHeaders, discardsLogOnDisk: Bool) {
    let snapshot = state.snapshot.position
    let last = LogIndex(state.firstIndex.previous.rawValue &+ UInt64(state.entries.count))
    guard state.firstIndex > .zero, state.firstIndex <= Limits.indexMax, snapshot.index <= Limits.indexMax,
      snapshot.term <= Limits.termMax, last <= Limits.indexMax, state.hardState.term <= Limits.termMax
    else { throw .beyondLimits }
    guard state.firstIndex <= snapshot.index.next else {
      throw .gapAfterSnapshot(snapshot: snapshot.index, first: state.firstIndex)
    }

    var log = LogHeaders(base: snapshot, membership: state.snapshot.membership)
    log.rebaseMemberships(
      on: LogHeaders.MembershipRecord(
        index: min(state.snapshot.membershipIndex, snapshot.index), membership: state.snapshot.membership))

    // A crash may have happened after the snapshot was installed, but before a conflicting log was discarded. A log
    // that begins right after the snapshot does not conflict, because it is only cut there if both agree.
    let overlap = snapshot.index.distance(after: state.firstIndex.previous)
    let contradicts = overlap > 0 && (overlap > state.entries.count || state.entries[overlap - 1].term != snapshot.term)
    if !contradicts {
      for (offset, entry) in state.entries.enumerated().dropFirst(overlap) {
        let index = LogIndex(state.firstIndex.rawValue &+ UInt64(offset))
        guard entry.term >= log.last.term, entry.term <= max(state.hardState.term, snapshot.term)
        else { throw .termOutOfOrder(index) }
        log.append(entry)
      }
    }
    guard state.applied >= snapshot.index, state.applied <= log.lastIndex else {
      throw .appliedOutOfPlace(applied: state.applied, snapshot: snapshot.index, last: log.lastIndex)
    }
    return (log, contradicts && !state.entries.isEmpty)
  }
}
