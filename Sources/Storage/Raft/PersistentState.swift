// SPDX-License-Identifier: Apache-2.0

/// The state that a driver reads from its disk at the start.
public struct PersistentState: Hashable, Sendable {
  public var hardState: HardState
  /// The newest durable snapshot. Without one: position zero, and the member's initial membership.
  public var snapshot: SnapshotMetadata
  /// The index of the first of `entries`: at most one after the snapshot's, and exactly that if `entries` is empty.
  public var firstIndex: LogIndex
  /// The log, without gaps. It may begin before the snapshot. The driver may have removed entries only as part of a
  /// write, or after reporting ``Event/compacted(through:)``.
  public var entries: [EntryHeader]
  /// The last entry applied to the durable state machine: not before the snapshot, and not after the end of the log.
  public var applied: LogIndex

  public init(
    hardState: HardState, snapshot: SnapshotMetadata, firstIndex: LogIndex, entries: [EntryHeader], applied: LogIndex
  ) {
    self.hardState = hardState
    self.snapshot = snapshot
    self.firstIndex = firstIndex
    self.entries = entries
    self.applied = applied
  }

  /// The state of a member that has never run.
  ///
  /// All first members of a cluster begin with the same membership, which contains them. A member that joins later may
  /// begin with any membership in which it is not a voter.
  public static func initial(_ membership: Membership) -> PersistentState {
    PersistentState(
      hardState: .initial,
      snapshot: SnapshotMetadata(position: .zero, membership: membership, membershipIndex: .zero),
      firstIndex: LogIndex(1), entries: [], applied: .zero)
  }
}

/// Reasons why a replica cannot continue from the state on disk.
public enum RestoreError: Error, Hashable, Sendable {
  /// Entries between the snapshot and the log are missing.
  case gapAfterSnapshot(snapshot: LogIndex, first: LogIndex)
  /// The state machine is ahead of the log, or behind the snapshot.
  case appliedOutOfPlace(applied: LogIndex, snapshot: LogIndex, last: LogIndex)
  /// An entry's term is earlier than the previous entry's, or later than the term of the hard state.
  case termOutOfOrder(LogIndex)
  /// A term or an index exceeds ``Limits``.
  case beyondLimits
}
