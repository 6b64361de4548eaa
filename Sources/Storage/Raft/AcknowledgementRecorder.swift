// SPDX-License-Identifier: Apache-2.0

/// Decides when a leader proposes new ``AcknowledgedPositions``: in each new term, after each start of a member, and at
/// an interval while other entries arrive. Its own entries cause no further ones, so an idle cluster stays idle.
package struct AcknowledgementRecorder: Sendable {
  private struct Start: Sendable {
    let run: UInt64
    let last: LogPosition
  }

  private let interval: UInt64
  /// The end of each member's log when its present run first connected.
  private var starts: [MemberID: Start] = [:]
  /// The term to which the following properties belong.
  private var term: Term?
  private var proposed: AcknowledgedPositions = AcknowledgedPositions()
  /// The end of the log if nothing but the last table was proposed since the last check.
  private var expectedLastIndex: LogIndex = .zero
  /// Positions that have reached this index need no update.
  private var wantedIndex: LogIndex = .zero
  private var nextRecordAt: Instant = .zero

  /// - Parameter interval: nanoseconds.
  package init(interval: UInt64 = 10_000_000_000) { self.interval = interval }

  /// Call this for each accepted connection. `run` differs after each start of the member.
  package mutating func noteConnection(from member: MemberID, run: UInt64, endingAt last: LogPosition) {
    guard self.starts[member]?.run != run else { return }
    // The table also has former members.
    if self.starts.count >= 2 * Membership.countMax { self.starts = [:] }
    self.starts[member] = Start(run: run, last: last)
  }

  /// The table to propose now, if any. Call ``proposalFailed()`` if it does not enter the log.
  ///
  /// - Parameter stored: the applied table. A leader must have applied all entries of earlier terms.
  package mutating func nextRecord(
    for replica: Replica, stored: AcknowledgedPositions, at now: Instant
  ) -> AcknowledgedPositions? {
    guard let termStart = replica.leadershipStart, !replica.membership.needsEveryVoter else { return nil }
    if self.term != replica.term {
      (self.term, self.proposed, self.expectedLastIndex, self.nextRecordAt) = (replica.term, stored, .zero, now)
    }
    if replica.last.index > self.expectedLastIndex {
      (self.expectedLastIndex, self.wantedIndex) = (replica.last.index, replica.last.index)
    }
    var next: AcknowledgedPositions = AcknowledgedPositions()
    var isDue: Bool = false
    for member in replica.membership.members {
      let durable: LogIndex? = member == replica.id ? replica.writeTracker.persisted : replica.peer(member)?.match
      let index: LogIndex = min(durable ?? .zero, replica.commit)
      let old: LogPosition = self.proposed.byMember[member] ?? .zero
      let new: LogPosition = index >= termStart ? max(old, LogPosition(index: index, term: replica.term)) : old
      if new > .zero { next.byMember[member] = new }
      if now >= self.nextRecordAt, new > old, old.index < self.wantedIndex { isDue = true }
      // A copy of the stopped member's disk must become outdated. If the member has the whole log, that takes two
      // entries: one for it to acknowledge, and one that records this.
      if let start = self.starts[member]?.last, old <= start, new > start || replica.last == start { isDue = true }
    }
    guard isDue else { return nil }
    self.proposed = next
    self.expectedLastIndex = replica.last.index.next
    self.nextRecordAt = now.advanced(by: self.interval)
    return next
  }

  package mutating func proposalFailed() { self.term = nil }
}
