// SPDX-License-Identifier: Apache-2.0

internal import Raft

private import struct Synchronization.Atomic

/// Copies of the two facts that each record lookup needs, so that event loops can read them without the driver's lock.
struct PublishedLeadership: ~Copyable, Sendable {
  /// Zero for none, because no member leads in that term.
  private let term: Atomic<UInt64> = Atomic(0)
  /// Until this time, reads need no confirmation by other members; nanoseconds.
  private let readsConfirmedUntil: Atomic<UInt64> = Atomic(0)

  /// The driver calls this under its lock, after each change of the state and before the change has any effect.
  /// Otherwise a deposed leader could answer a read after its vote has left.
  func update(from state: borrowing ReplicaDriver.State) {
    var (term, until): (UInt64, UInt64) = (0, 0)
    if !state.isStopped, let start: LogIndex = state.replica.leadershipStart, state.applied >= start.rawValue {
      term = state.replica.hardState.term.rawValue
      if state.replica.commit.rawValue <= state.applied { until = state.replica.readableUntil?.nanoseconds ?? 0 }
    }
    // A store would take the cache line from all readers, even if the value is the same.
    if self.readsConfirmedUntil.load(ordering: .relaxed) != until {
      self.readsConfirmedUntil.store(until, ordering: .sequentiallyConsistent)
    }
    if self.term.load(ordering: .relaxed) != term { self.term.store(term, ordering: .sequentiallyConsistent) }
  }

  var readyLeadingTerm: UInt64? {
    let term: UInt64 = self.term.load(ordering: .sequentiallyConsistent)
    return term == 0 ? nil : term
  }

  var isReadConfirmed: Bool {
    let until: UInt64 = self.readsConfirmedUntil.load(ordering: .sequentiallyConsistent)
    return until == .max || (until > 0 && MonotonicClock.now.nanoseconds < until)
  }
}
