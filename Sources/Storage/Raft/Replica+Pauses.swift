// SPDX-License-Identifier: Apache-2.0

/// A leader's announcement that its next heartbeat comes later.
struct HeartbeatPause: Hashable, Sendable {
  /// How many nanoseconds later than usual the next heartbeat will come if all members reply to the announcement. Zero
  /// if no pause is being announced, and also while one is active.
  var announcedDelay: UInt64 = 0
  /// The first round that announced the pause.
  var announcementRound: HeartbeatRound = .zero
  /// Whether the leader is pausing now.
  var isActive = false
}

// In an idle cluster, the leader sends fewer heartbeats, so that idle members use almost no resources.
//
// Each heartbeat says how much later than usual the next one comes, and its reply says how long the member can wait. A
// leader pauses only after all reachable members have replied. Any request to the leader ends the pause. The pause
// affects only how soon a lost leader is detected. A lease expires during a pause, so the next read asks the other
// members.
extension Replica {
  /// Whether this member leads, and sends fewer heartbeats at present.
  package var isPausingHeartbeats: Bool { self.heartbeatPause.isActive }

  /// The number of heartbeat intervals without requests after which the cluster is idle.
  private static let heartbeatsUntilIdle: UInt64 = 16
  /// A member counts as away if it was silent for this many times the length of a pause. The leader then no longer
  /// waits for its reply.
  private static let longSilenceInPauses: UInt64 = 16

  /// The value of ``Message/pause`` for a message.
  func announcedPause(for body: Message.Body) -> UInt64 {
    switch body {
    case .heartbeat: self.heartbeatPause.announcedDelay
    case .heartbeatReply: self.timing.idleHeartbeatExtraDelay
    default: 0
    }
  }

  /// Records a request to this leader, and ends its pause.
  mutating func recordRequest() {
    self.lastRequestAt = self.now
    self.heartbeatPause.announcedDelay = 0
    guard self.heartbeatPause.isActive else { return }
    self.nextHeartbeatRoundAt = min(self.nextHeartbeatRoundAt, self.now.advanced(by: self.timing.heartbeatInterval))
  }

  /// Decides whether this round announces a pause.
  mutating func announcePauseIfIdle(in round: HeartbeatRound) {
    guard self.mayPauseHeartbeats else {
      self.heartbeatPause.announcedDelay = 0
      return
    }
    if self.heartbeatPause.announcedDelay == 0 { self.heartbeatPause.announcementRound = round }
    self.heartbeatPause.announcedDelay = self.timing.idleHeartbeatExtraDelay
  }

  private var mayPauseHeartbeats: Bool {
    guard self.timing.idleHeartbeatExtraDelay > 0, self.transfer == nil, self.reads.isEmpty, !self.membership.isJoint,
      self.isWritable,
      self.commit == self.log.lastIndex,
      self.lastRequestAt.advanced(by: self.timing.heartbeatInterval * Self.heartbeatsUntilIdle) <= self.now
    else { return false }
    return self.peers.allSatisfy { peer in
      if self.isLongSilent(peer) { return true }
      return peer.state == .replicate && peer.match == self.log.lastIndex && peer.hasWritableDisk
        && peer.heartbeatDelayAcceptedByMember >= self.timing.idleHeartbeatExtraDelay
    }
  }

  private func isLongSilent(_ peer: ReplicationProgress) -> Bool {
    peer.lastHeard.advanced(by: self.timing.idleHeartbeatExtraDelay * Self.longSilenceInPauses) <= self.now
  }

  /// Postpones the next heartbeat if all members know that it comes later.
  mutating func pauseHeartbeatsIfAcknowledged() {
    guard self.heartbeatPause.announcedDelay > 0,
      self.peers.allSatisfy({ peer in
        peer.acknowledgedRound >= self.heartbeatPause.announcementRound
          && peer.heartbeatDelayAcceptedByMember >= self.heartbeatPause.announcedDelay || self.isLongSilent(peer)
      })
    else { return }
    self.nextHeartbeatRoundAt = self.nextHeartbeatRoundAt.advanced(by: self.heartbeatPause.announcedDelay)
    self.heartbeatPause = HeartbeatPause(announcementRound: self.heartbeatPause.announcementRound, isActive: true)
  }

  /// Ends a pause when a regular round begins. Members that answered the round before the pause count as just heard
  /// from: since then they were asked nothing, except perhaps for a recent read.
  mutating func endHeartbeatPause() {
    guard self.heartbeatPause.isActive else { return }
    self.heartbeatPause.isActive = false
    for number in self.peers.indices where self.peers[number].acknowledgedRound >= self.heartbeatPause.announcementRound
    {
      self.peers[number].lastHeard = self.now
    }
  }
}
