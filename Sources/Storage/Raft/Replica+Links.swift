// SPDX-License-Identifier: Apache-2.0

package import Pacing

// Feeds `LinkTable` and `LeaderPlacement` from messages. Estimates only make members wait longer than configured.
// Leases rely on the configured time alone, which each reply to a heartbeat promises.
extension Replica {
  /// Nanoseconds to allow for an exchange of a few messages with any member that answers.
  package var replyAllowance: UInt64 { self.links.greatest(at: self.now) { $0.replyAllowance } }

  /// The round trips on which a commit by this member depends.
  package var roundTripsToMajority: RoundTrips {
    self.links.roundTripsToMajority(of: self.membership, from: self.id, at: self.now)
  }

  /// Nil unless this member leads from a bad place, or has recently handed over for that reason.
  package var nearerMember: NearerMember? {
    self.role == .leader || self.placement.hasMovedAway(at: self.now) ? self.placement.nearerMember : nil
  }

  /// The longest election timeout on the link from this leader to a member.
  func electionTimeoutMax(for member: MemberID) -> UInt64 {
    self.electionTimeouts(allowing: self.links[member].silenceAllowance).upperBound
  }

  /// The time between heartbeats. If all members wait long, frequent ones would only take a part of a thin link.
  var activeHeartbeatInterval: UInt64 {
    guard self.timing.leaseDuration == 0 else { return self.timing.heartbeatInterval }
    let allowance: UInt64? =
      self.role == .leader
      ? self.peers.lazy.map { self.links[$0.member].silenceAllowance }.min() : self.leaderSilenceAllowance
    return max(self.timing.heartbeatInterval, (allowance ?? 0) / 30)
  }

  /// Reports that a part of a message has arrived. Its sender is alive, even if its heartbeats wait in a queue.
  ///
  /// This is not an event, because programs may switch over all cases of ``Event``.
  package mutating func receivePart(from sender: MemberID, at now: Instant, into effects: inout [Effect]) {
    self.now = max(self.now, now)
    guard self.role == .follower, self.leader == sender, !self.leaderProcessSeemsEnded,
      self.now >= self.lastHeardFromLeader.advanced(by: 2 * self.timing.heartbeatInterval),
      self.recordLeaderContact(sender, into: &effects)
    else { return }
    // Round zero confirms no read and no lease. It only keeps the leader from stepping down.
    self.send(.heartbeatReply(round: .zero, isWritable: self.isWritable), to: sender, into: &effects)
  }

  func heartbeatReport(for member: MemberID) -> LinkReport {
    var report: LinkReport = LinkReport()
    guard self.configuration.measuresLinks else { return report }
    (report.sentAt, report.silenceAllowance) = (self.now.nanoseconds, self.links[member].silenceAllowance)
    return report
  }

  /// Records the measurements in any message, and answers a probe.
  mutating func receiveReport(in message: Message, from sender: MemberID, into effects: inout [Effect]) {
    let report: LinkReport = message.report
    guard report != LinkReport(), self.membership.contains(sender) else { return }
    if report.echo != 0 { self.links[sender].roundTrips.record(sentAt: report.echo, at: self.now.nanoseconds) }
    guard message.term == .zero, report.sentAt != 0 else { return }
    if self.role == .leader { self.placement.recordOffer(report.majorityRoundTrip, of: sender, at: self.now) }
    effects.append(.send(self.probe(with: report.reply), to: sender))
  }

  /// Probes have no timer of their own, so that they do not wake an idle member.
  mutating func sendProbesIfDue(into effects: inout [Effect]) {
    guard self.configuration.measuresLinks,
      self.links.beginProbesIfDue(hasLeader: self.leader != nil, self.membership, at: self.now), self.role != .leader
    else { return }
    var report: LinkReport = LinkReport()
    report.sentAt = self.now.nanoseconds
    if self.mayCampaign, self.placement.mayOffer(at: self.now), !self.lastResortLeaders.contains(self.id) {
      report.majorityRoundTrip = self.roundTripsToMajority.least(at: self.now.nanoseconds) ?? 0
    }
    for member in self.membership.voters where member != self.id {
      effects.append(.send(self.probe(with: report), to: member))
    }
  }

  private func probe(with report: LinkReport) -> Message {
    var message: Message = Message(incarnation: self.configuration.incarnation, term: .zero, body: .termNotice)
    message.report = report
    return message
  }

  mutating func reviewPlacementIfDue(into effects: inout [Effect]) {
    guard self.configuration.measuresLinks, self.transfer == nil, self.placement.isReviewDue(at: self.now) else {
      return
    }
    let present: [ReplicationProgress] = self.peers.filter(self.wasHeardRecently)
    let voters: [ReplicationProgress] = present.filter { self.membership.voters.contains($0.member) }
    // A member without measurements may be near.
    let isKnown: Bool = voters.allSatisfy { self.links[$0.member].roundTrips.least(at: self.now.nanoseconds) != nil }
    let successor: MemberID? = self.placement.review(
      roundTrip: isKnown ? self.roundTripsToMajority.least(at: self.now.nanoseconds) : nil,
      // A new member answers no heartbeats while it receives its first copy.
      isSendingBulk: present.contains(where: \.isReceivingBulk) || !self.membership.learners.isEmpty,
      candidates: voters.filter { $0.state == .replicate && self.isPreferredLeader($0) }.map(\.member), at: self.now)
    if let successor { self.beginTransfer(to: successor, cause: .distance, into: &effects) }
  }
}
