// SPDX-License-Identifier: Apache-2.0

/// Remembers when heartbeat rounds began until a quorum has answered them. Used for reads and for the lease.
package struct HeartbeatRoundTracker: Hashable, Sendable {
  private struct UnconfirmedRound: Hashable, Sendable {
    var round: HeartbeatRound
    var at: Instant
  }

  package private(set) var last: HeartbeatRound = .zero
  package private(set) var confirmed: HeartbeatRound = .zero
  /// When the last confirmed round began. The leader led at that time, and the members that answered support it for a
  /// while.
  package private(set) var confirmedRoundStart: Instant?
  private var unconfirmedRounds: [UnconfirmedRound] = []
  private var roundLackingOneAnswer: HeartbeatRound = .zero

  package init() {}

  package var unconfirmedCount: Int { self.unconfirmedRounds.count }

  package mutating func begin(at now: Instant) -> HeartbeatRound {
    self.last = HeartbeatRound(self.last.rawValue &+ 1)
    // Forget the oldest round: if no answers arrive, only the newest rounds matter, and the leader steps down soon.
    if self.unconfirmedRounds.count >= 64 { self.unconfirmedRounds.removeFirst() }
    self.unconfirmedRounds.append(UnconfirmedRound(round: self.last, at: now))
    return self.last
  }

  /// A quorum has answered this round or a later one. Returns whether this is new.
  package mutating func confirm(_ round: HeartbeatRound) -> Bool {
    guard round > self.confirmed else { return false }
    self.confirmed = round
    while let first = self.unconfirmedRounds.first, first.round <= round {
      self.confirmedRoundStart = first.at
      self.unconfirmedRounds.removeFirst()
    }
    return true
  }

  /// One more answer would confirm this round. Returns whether this is new.
  package mutating func recordAlmostConfirmed(_ round: HeartbeatRound) -> Bool {
    defer { self.roundLackingOneAnswer = round }
    return round > self.roundLackingOneAnswer
  }
}
