// SPDX-License-Identifier: Apache-2.0

// Snapshots, by reference: dissertation, 5.1 to 5.3. Only the driver handles their bytes.
extension Replica {
  /// The metadata of a snapshot of the state machine after this entry; nil before the compaction point and for
  /// uncommitted entries.
  public func snapshotMetadata(at index: LogIndex) -> SnapshotMetadata? {
    guard index <= self.commit, let term = self.log.term(at: index) else { return nil }
    let record = self.log.memberships.last { $0.index <= index } ?? self.log.memberships[0]
    return SnapshotMetadata(
      position: LogPosition(index: index, term: term), membership: record.membership, membershipIndex: record.index)
  }

  mutating func snapshotEnded(for member: MemberID, through index: LogIndex?) {
    guard self.role == .leader, let number = self.peerNumber(member) else { return }
    self.peers[number].endSnapshot(through: index.map { min($0, self.log.lastIndex) }, at: self.now)
  }

  /// Records that a full disk has prevented a requested snapshot. Report ``Event/snapshotFailed(to:)`` afterwards. A
  /// leader that cannot commit without the snapshot may step down.
  ///
  /// This is not an event, because programs may switch over all cases of ``Event``.
  package mutating func recordSnapshotRefusal(for member: MemberID) {
    guard self.role == .leader, let number = self.peerNumber(member) else { return }
    self.peers[number].recordSnapshotRefusal()
  }

  mutating func installed(_ metadata: SnapshotMetadata, into effects: inout [Effect]) {
    let position = metadata.position
    // Ignore a snapshot that appends have overtaken.
    guard position.index > self.commit else { return }
    guard position.index <= Limits.indexMax, position.term <= Limits.termMax,
      metadata.membershipIndex <= position.index
    else { return self.violated(.snapshotOutOfPlace, by: nil, into: &effects) }
    // The snapshot may be from a later term than any message so far.
    if position.term > self.term { self.becomeFollower(in: position.term, leader: nil, into: &effects) }
    guard self.role != .leader || self.log.term(at: position.index) == position.term else {
      return self.violated(.snapshotOutOfPlace, by: nil, into: &effects)
    }

    let record = LogHeaders.MembershipRecord(index: metadata.membershipIndex, membership: metadata.membership)
    if self.log.term(at: position.index) == position.term {
      // Figure 5.3: entries after the snapshot's last one are kept.
      self.advanceCommit(to: position.index)
      self.log.compact(through: position.index)
      // If the snapshot replaced entries that were never written, the log on disk would have a gap.
      self.writeTracker.snapshotInstalled(
        through: position.index, discardsLogOnDisk: self.writeTracker.nextEntryToWrite <= position.index)
    } else {
      self.log = LogHeaders(base: position, membership: metadata.membership)
      self.writeTracker.snapshotInstalled(through: position.index, discardsLogOnDisk: true)
      self.matchesLeaderThrough = .zero
    }
    self.log.rebaseMemberships(on: record)
    self.commit = position.index
    self.applyRequestedThrough = max(self.applyRequestedThrough, position.index)
    if self.role == .leader { return self.continueMembershipChange(into: &effects) }
    // The snapshot's entries are committed, so every present or later leader has them, too.
    self.matchesLeaderThrough = max(self.matchesLeaderThrough, position.index)
    self.owesAcknowledgement = true
  }

  mutating func compacted(through index: LogIndex, into effects: inout [Effect]) {
    guard index > self.log.compactedThrough.index else { return }
    guard index <= self.commit else { return self.violated(.snapshotOutOfPlace, by: nil, into: &effects) }
    // A snapshot from the leader may be ahead of this member's log. Keep the headers until the log has caught up.
    if index <= self.applyRequestedThrough { self.log.compact(through: index) }
  }
}
