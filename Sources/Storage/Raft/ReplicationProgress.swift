// SPDX-License-Identifier: Apache-2.0

internal import Pacing

/// A leader's view of another member's log, which determines the entries to send.
package struct ReplicationProgress: Hashable, Sendable {
  package enum State: Hashable, Sendable {
    /// It is unknown where the logs agree. One message is sent at a time.
    case probe
    /// Messages are sent without waiting for replies, as far as the window allows.
    case replicate
    /// The member is receiving a snapshot, and no entries meanwhile.
    case snapshot
  }

  private struct UnansweredHeartbeat: Hashable, Sendable {
    var round: HeartbeatRound
    var at: Instant
  }

  private struct SentAppend: Hashable, Sendable {
    var through: LogIndex
    var byteCount: Int
  }

  package let member: MemberID
  /// All entries through this index are known to match, and to be durable on the member.
  package private(set) var match: LogIndex = .zero
  /// The first entry to send next.
  package private(set) var next: LogIndex
  package private(set) var state: State = .probe
  package var lastHeard: Instant
  package private(set) var acknowledgedRound: HeartbeatRound = .zero
  /// When a heartbeat was sent that the member has answered since. `lastHeard` may stem from a message that was sent
  /// earlier.
  package private(set) var answeredHeartbeatSentAt: Instant = .zero
  private var oldestUnansweredHeartbeat: UnansweredHeartbeat?
  package var hasWritableDisk = true
  /// When the member first and last refused the entry after `match`, because its disk is full.
  private var diskFullRefusalPeriod: ClosedRange<Instant>?
  /// The number of snapshots that a full disk has prevented since the member last made progress.
  private var refusedSnapshotCount = 0
  /// How much longer than usual the member can wait for a heartbeat.
  package var heartbeatDelayAcceptedByMember: UInt64 = 0

  // Appends in transit, oldest first; used only in `replicate`. The first `answeredInWindowCount` ones are complete.
  private var window: [SentAppend] = []
  private var answeredInWindowCount = 0
  private var bytesInFlight = 0
  /// When the leader last began to wait for the answer to an append, or got one. If no answer arrives for long after
  /// that, the leader asks about the appends in transit.
  package private(set) var appendWaitStart: Instant
  private var isProbeInFlight = false
  /// The probe that carried entries, unless it is known to be lost.
  private var probeWithEntries: SentAppend?
  /// The number of unanswered probes. Only the first one carries entries, so that a dead member costs little.
  package private(set) var unansweredProbes = 0

  package init(member: MemberID, next: LogIndex, now: Instant) {
    self.member = member
    self.next = next
    self.lastHeard = now
    self.appendWaitStart = now
  }

  /// Call this when a heartbeat of this round is sent.
  package mutating func heartbeatSent(in round: HeartbeatRound, at now: Instant) {
    if self.oldestUnansweredHeartbeat == nil {
      self.oldestUnansweredHeartbeat = UnansweredHeartbeat(round: round, at: now)
    }
  }

  /// Call this when the member has answered this round, which implies all earlier ones.
  package mutating func acknowledged(_ round: HeartbeatRound) {
    self.acknowledgedRound = round
    guard let oldestUnansweredHeartbeat, oldestUnansweredHeartbeat.round <= round else { return }
    self.answeredHeartbeatSentAt = oldestUnansweredHeartbeat.at
    self.oldestUnansweredHeartbeat = nil
  }

  package var appendsInFlight: Int { self.window.count - self.answeredInWindowCount }

  /// Whether enough data is in transit to fill the queue of a thin link.
  var isReceivingBulk: Bool { self.state == .snapshot || self.bytesInFlight >= LinkEstimate.windowByteCountMin / 2 }

  /// Whether an append may be sent now, if there is anything to send.
  package func maySend(appendsMax: Int, bytesMax: Int) -> Bool {
    guard self.hasWritableDisk else { return false }
    return switch self.state {
    case .probe: !self.isProbeInFlight
    case .replicate: self.appendsInFlight < appendsMax && self.bytesInFlight < bytesMax
    case .snapshot: false
    }
  }

  /// Call this when an append with the entries from `next` through `last` is sent.
  package mutating func appendSent(through last: LogIndex, byteCount: Int, at now: Instant) {
    if self.state == .probe {
      self.isProbeInFlight = true
      self.unansweredProbes += 1
      if byteCount > 0 { self.probeWithEntries = SentAppend(through: last, byteCount: byteCount) }
      self.appendWaitStart = now
      return
    }
    if self.appendsInFlight == 0 { self.appendWaitStart = now }
    self.window.append(SentAppend(through: last, byteCount: byteCount))
    self.bytesInFlight += byteCount
    self.next = last.next
  }

  /// The member has all entries through `index`. Returns whether this is new.
  package mutating func logMatched(_ index: LogIndex, at now: Instant) -> Bool {
    let isNews = index > self.match
    self.match = max(self.match, index)
    if isNews { (self.diskFullRefusalPeriod, self.refusedSnapshotCount) = (nil, 0) }
    self.appendWaitStart = now
    if self.state == .probe {
      let probe: SentAppend? = self.match >= self.next.previous ? self.probeWithEntries : nil
      self.become(.replicate, next: self.match.next, at: now)
      // The member may answer before the probe's entries are on its disk.
      if let probe, probe.through > self.match {
        self.appendSent(through: probe.through, byteCount: probe.byteCount, at: now)
      }
    } else {
      self.next = max(self.next, self.match.next)
      while self.answeredInWindowCount < self.window.count, self.window[self.answeredInWindowCount].through <= index {
        self.bytesInFlight -= self.window[self.answeredInWindowCount].byteCount
        self.answeredInWindowCount += 1
      }
      if self.answeredInWindowCount == self.window.count {
        self.window.removeAll(keepingCapacity: true)
        self.answeredInWindowCount = 0
      } else if self.answeredInWindowCount >= 64 {
        self.window.removeSubrange(..<self.answeredInWindowCount)
        self.answeredInWindowCount = 0
      }
    }
    return isNews
  }

  /// The member has a different entry at `after`, and the logs agree at most up to `hint`. Outdated replies change
  /// nothing.
  package mutating func logMismatched(after: LogIndex, hint: LogIndex, at now: Instant) {
    let isNews =
      switch self.state {
      case .snapshot: false
      case .probe: after == self.next.previous
      case .replicate: after > self.match
      }
    guard isNews else { return }
    if self.state == .probe, after <= self.match {
      // The member has acknowledged this entry. Its disk has lost it, or the reply is outdated. To avoid an endless
      // loop, send the next probe only when this one counts as lost.
      return
    }
    self.become(.probe, next: max(self.match, min(hint, after.previous)).next, at: now)
  }

  /// The member has no disk space for these entries. It gets no more until it reports that it can write again.
  package mutating func entriesRefused(at now: Instant) {
    self.hasWritableDisk = false
    self.diskFullRefusalPeriod = (self.diskFullRefusalPeriod?.lowerBound ?? now)...now
    self.appendsLost(at: now)
  }

  /// Whether the member has refused the same entry again after this time. In between, it reported that it could write:
  /// a member gets no entries while it cannot.
  package func hasRefusedNextEntry(for nanoseconds: UInt64) -> Bool {
    guard let diskFullRefusalPeriod else { return false }
    return diskFullRefusalPeriod.upperBound >= diskFullRefusalPeriod.lowerBound.advanced(by: nanoseconds)
  }

  /// Whether the member needs a snapshot, and a full disk has prevented that more than once.
  package var isRefusingSnapshots: Bool { self.refusedSnapshotCount > 1 }

  /// Treats all appends in transit as lost.
  package mutating func appendsLost(at now: Instant) {
    switch self.state {
    case .snapshot: break
    case .probe:
      self.probeWithEntries = nil
      self.appendTimedOut(at: now)
    case .replicate:
      self.become(.probe, next: self.match.next, at: now)
      self.unansweredProbes = 1
    }
  }

  /// Waits again for the appends in transit, and permits another probe.
  mutating func appendTimedOut(at now: Instant) {
    self.isProbeInFlight = false
    self.appendWaitStart = now
  }

  /// Whether an append has been in transit for so long that it may be lost.
  package func hasTimedOutAppend(probeLimit: UInt64, limit: UInt64, at now: Instant) -> Bool {
    switch self.state {
    case .probe: self.isProbeInFlight && now >= self.appendWaitStart.advanced(by: probeLimit)
    case .replicate: self.appendsInFlight > 0 && now >= self.appendWaitStart.advanced(by: limit)
    case .snapshot: false
    }
  }

  package mutating func beginSnapshot(at now: Instant) { self.become(.snapshot, next: self.next, at: now) }

  /// The snapshot has arrived and covers all entries through `index`, or it failed and `index` is nil.
  package mutating func endSnapshot(through index: LogIndex?, at now: Instant) {
    guard self.state == .snapshot else { return }
    self.become(.probe, next: max(self.match, index ?? self.match).next, at: now)
    if index != nil { self.refusedSnapshotCount = 0 }
    // After a failure, wait as long as for a lost probe before trying again.
    if index == nil { self.isProbeInFlight = true }
  }

  /// The snapshot is about to fail, because a disk is full.
  package mutating func recordSnapshotRefusal() {
    if self.state == .snapshot { self.refusedSnapshotCount += 1 }
  }

  private mutating func become(_ state: State, next: LogIndex, at now: Instant) {
    self.state = state
    self.next = next
    self.window.removeAll(keepingCapacity: true)
    self.answeredInWindowCount = 0
    self.bytesInFlight = 0
    self.isProbeInFlight = false
    self.probeWithEntries = nil
    self.unansweredProbes = 0
    self.appendWaitStart = now
  }
}
