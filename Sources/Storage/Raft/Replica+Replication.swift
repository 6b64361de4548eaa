// SPDX-License-Identifier: Apache-2.0

internal import Pacing

// Replication of the log: dissertation, 3.5. Pipelining and batching: 10.2.
extension Replica {
  func peerNumber(_ member: MemberID) -> Int? { self.peers.firstIndex { $0.member == member } }
  func peer(_ member: MemberID) -> ReplicationProgress? { self.peers.first { $0.member == member } }

  // MARK: - The leader

  mutating func propose(_ id: ProposalID, byteCount: Int, into effects: inout [Effect]) {
    if let rejection = self.rejection(byteCount: byteCount) {
      effects.append(.rejected(id, rejection))
      return
    }
    self.appendAsLeader(EntryHeader(term: self.term, kind: .command, byteCount: byteCount), into: &effects)
    effects.append(.accepted(id, at: self.log.last))
  }

  private func rejection(byteCount: Int) -> ProposalRejection? {
    if let rejection = self.rejectionOfAnyProposal { return rejection }
    if byteCount < 0 || byteCount > Limits.entryByteCountMax { return .tooLarge }
    // A single entry of any size is accepted if no other payload is waiting.
    let count = self.log.lastIndex.distance(after: self.commit)
    let isFull =
      count >= self.configuration.uncommittedEntriesMax
      || (self.uncommittedBytes > 0 && self.uncommittedBytes + byteCount > self.configuration.uncommittedBytesMax)
    return isFull ? .tooMuchInFlight : nil
  }

  /// The reason why no proposal at all is possible here; nil if proposals are possible.
  var rejectionOfAnyProposal: ProposalRejection? {
    guard self.role == .leader else { return .notLeader(leader: self.leader) }
    if let transfer = self.transfer { return .transferring(to: transfer.target) }
    if !self.isWritable || self.isStorageStalled { return .unwritable }
    return self.log.lastIndex < Limits.indexMax ? nil : .tooMuchInFlight
  }

  mutating func appendAsLeader(_ header: EntryHeader, into effects: inout [Effect]) {
    self.log.append(header)
    self.uncommittedBytes += header.byteCount
    self.recordRequest()
  }

  /// Sends each member the entries that it has not been sent yet, as far as its window allows.
  mutating func sendAppends(into effects: inout [Effect]) {
    guard self.role == .leader else { return }
    for number in self.peers.indices { self.sendAppends(toPeer: number, into: &effects) }
  }

  private mutating func sendAppends(toPeer number: Int, into effects: inout [Effect]) {
    let member = self.peers[number].member
    while self.peers[number].maySend(
      appendsMax: self.configuration.appendsInFlightMax, bytesMax: self.configuration.bytesInFlightMax)
    {
      let previous = self.peers[number].next.previous
      guard let term = self.log.term(at: previous) else {
        self.peers[number].beginSnapshot(at: self.now)
        effects.append(.sendSnapshot(to: member, atLeast: self.log.compactedThrough.index))
        return
      }
      // Send a probe even if there are no entries to send. After an unanswered probe, send only probes
      // without entries.
      let isProbe = self.peers[number].state == .probe
      guard isProbe || previous < self.log.lastIndex else { return }
      let entries =
        isProbe && self.peers[number].unansweredProbes > 0
        ? []
        : self.log.headers(
          from: previous.next, countMax: min(self.configuration.entriesPerAppendMax, Limits.entriesPerAppendMax),
          byteCountMax: self.configuration.bytesPerAppendMax)
      let last = LogIndex(previous.rawValue &+ UInt64(entries.count))
      let byteCount = entries.reduce(0) { $0 + $1.byteCount }
      self.peers[number].appendSent(through: last, byteCount: byteCount, at: self.now)
      self.send(
        .append(after: LogPosition(index: previous, term: term), entries: entries, commit: self.commit),
        to: member, into: &effects)
      if isProbe { return }
    }
  }

  /// Asks a member about appends that it has not answered for long. They may still be on their way over a slow link,
  /// so the question is an empty append behind them. If they were lost, the member reports the gap.
  mutating func askAboutLateAppends(toPeer number: Int, into effects: inout [Effect]) {
    let (member, last): (MemberID, LogIndex) = (self.peers[number].member, self.peers[number].next.previous)
    let allowance: UInt64 = self.links[member].replyAllowance
    guard
      self.peers[number].hasTimedOutAppend(
        probeLimit: max(self.timing.heartbeatInterval, allowance / 4),
        limit: self.electionTimeouts(allowing: allowance).upperBound, at: self.now)
    else { return }
    self.peers[number].appendTimedOut(at: self.now)
    guard self.peers[number].state == .replicate else { return }
    guard let term = self.log.term(at: last) else { return self.peers[number].appendsLost(at: self.now) }
    self.send(
      .append(after: LogPosition(index: last, term: term), entries: [], commit: self.commit), to: member, into: &effects
    )
  }

  mutating func receiveAppendReply(
    _ result: Message.AppendResult, from sender: MemberID, into effects: inout [Effect]
  ) {
    guard self.role == .leader, let number = self.peerNumber(sender) else { return }
    self.peers[number].lastHeard = self.now
    switch result {
    case .matched(let index):
      guard index <= self.log.lastIndex else { return self.violated(.matchBeyondLog, by: sender, into: &effects) }
      if self.isOvertaken(index, byProbeOf: self.peers[number]) { return }
      if self.peers[number].logMatched(index, at: self.now) { self.advanceCommit(into: &effects) }
      guard let number = self.peerNumber(sender) else { return }
      // This may be the reply to an append from before the snapshot. So end the snapshot only if the logs overlap.
      if self.peers[number].state == .snapshot, self.peers[number].match >= self.log.compactedThrough.index {
        self.peers[number].endSnapshot(through: self.peers[number].match, at: self.now)
      }
    case .mismatched(let after, let hint):
      // Both sides skip a whole term at a time (end of 3.5): the follower from its end, the leader from the follower's
      // hint.
      let meeting =
        hint.index < self.log.compactedThrough.index
        ? hint.index : self.log.lastPosition(upTo: min(hint.index, after), termAtMost: hint.term).index
      self.peers[number].logMismatched(after: after, hint: meeting, at: self.now)
    case .unwritable:
      self.peers[number].entriesRefused(at: self.now)
    }
  }

  /// Whether a reply confirms only dropped entries, while a probe asks about later ones. Such a reply can arrive after
  /// a snapshot. If it ended the probe, the leader would go back to the dropped entries, and ask for another snapshot.
  private func isOvertaken(_ matched: LogIndex, byProbeOf peer: ReplicationProgress) -> Bool {
    let compacted = self.log.compactedThrough.index
    return peer.state == .probe && peer.next > compacted && max(matched, peer.match) < compacted
  }

  mutating func unreachable(_ member: MemberID) {
    guard self.role == .leader, let number = self.peerNumber(member) else { return }
    self.peers[number].appendsLost(at: self.now)
    guard member == self.fastestHeartbeatResponder else { return }
    self.fastestHeartbeatResponder = nil
    // The member that was asked first will not answer, so ask the others at once.
    if self.remainingHeartbeatsDeadline != .never { self.remainingHeartbeatsDeadline = self.now }
  }

  // MARK: - The follower

  mutating func receiveAppend(
    after: LogPosition, entries: [EntryHeader], commit: LogIndex, from sender: MemberID, into effects: inout [Effect]
  ) {
    if let kind = self.malformedAppendViolation(after: after, entries: entries, commit: commit) {
      return self.violated(kind, by: sender, into: &effects)
    }
    guard self.recordLeaderContact(sender, into: &effects) else { return }
    guard self.isWritable || entries.isEmpty else {
      return self.send(.appendReply(.unwritable), to: sender, into: &effects)
    }

    // Entries committed here are in every later leader's log (3.6.1). They need no comparison, which would also be
    // impossible because their headers are gone.
    var previous = after
    var rest = entries[...]
    if previous.index < self.log.compactedThrough.index {
      let known = self.log.compactedThrough.index.distance(after: previous.index)
      let last = rest.prefix(known).last
      if rest.count >= known, let last, last.term != self.log.compactedThrough.term {
        return self.violated(.committedEntryContradicted, by: sender, into: &effects)
      }
      rest = rest.dropFirst(known)
      previous = self.log.compactedThrough
    } else if self.log.term(at: previous.index) != previous.term {
      if previous.index <= self.commit {
        return self.violated(.committedEntryContradicted, by: sender, into: &effects)
      }
      let hint = self.log.lastPosition(upTo: previous.index, termAtMost: previous.term)
      return self.send(
        .appendReply(.mismatched(after: previous.index, hint: hint)), to: sender, into: &effects)
    }
    guard self.mergeUnlessCommittedConflict(rest, after: previous.index) else {
      return self.violated(.committedEntryContradicted, by: sender, into: &effects)
    }
    let last = LogIndex(previous.index.rawValue &+ UInt64(rest.count))
    self.matchesLeaderThrough = min(max(self.matchesLeaderThrough, last, self.commit), self.log.lastIndex)
    self.owesAcknowledgement = true
    // The leader may have announced a later commit index in its answer to a read. Use it, so that the read need not
    // wait for the next heartbeat. Commit only entries that match the leader's log: later ones may be from another
    // leader (figure 3.1).
    let commit = max(commit, self.commitFromReadReplies)
    self.advanceCommit(to: min(commit, self.matchesLeaderThrough))
  }

  private func malformedAppendViolation(after: LogPosition, entries: [EntryHeader], commit: LogIndex) -> Violation.Kind?
  {
    if entries.count > Limits.entriesPerAppendMax { return .tooManyEntries }
    if after.index > Limits.indexMax || commit > Limits.indexMax { return .indexBeyondLimit }
    if after.index.rawValue + UInt64(entries.count) > Limits.indexMax.rawValue { return .indexBeyondLimit }
    var term = after.term
    for entry in entries {
      if entry.term < term || entry.term > self.term || entry.term == .zero { return .termOutOfOrder }
      if entry.byteCount < 0 || entry.byteCount > Limits.entryByteCountMax { return .entryTooLarge }
      term = entry.term
    }
    return nil
  }

  /// Appends new entries after removing conflicting ones (figure 3.1). Returns false if a conflicting entry is
  /// committed.
  private mutating func mergeUnlessCommittedConflict(_ entries: ArraySlice<EntryHeader>, after previous: LogIndex)
    -> Bool
  {
    var index = previous
    for entry in entries {
      index = index.next
      if let term = self.log.term(at: index) {
        if term == entry.term { continue }
        guard index > self.commit else { return false }
        self.truncateLog(from: index)
      }
      self.log.append(entry)
    }
    return true
  }

  private mutating func truncateLog(from index: LogIndex) {
    self.log.truncate(from: index)
    self.writeTracker.truncated(from: index)
    self.matchesLeaderThrough = min(self.matchesLeaderThrough, index.previous)
  }

  /// Tells the leader which of its entries are durable here. While some are still being written, replies only if more
  /// are durable than in the last reply.
  mutating func acknowledgeDurableEntries(into effects: inout [Effect]) {
    guard self.owesAcknowledgement, self.role == .follower, let leader = self.leader else { return }
    // Do not reply yet: the reply would wait until the term is durable, and by then a new one can acknowledge more.
    guard self.writeTracker.pendingHardStateWrite == nil else { return }
    let durable = min(self.matchesLeaderThrough, self.writeTracker.persisted)
    guard durable >= self.matchesLeaderThrough || durable > self.acknowledgedThrough else { return }
    self.acknowledgedThrough = durable
    self.owesAcknowledgement = durable < self.matchesLeaderThrough
    self.send(.appendReply(.matched(durable)), to: leader, into: &effects)
  }
}
