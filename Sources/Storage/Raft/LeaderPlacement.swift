// SPDX-License-Identifier: Apache-2.0

/// A member that would commit much faster than the leader. Round trips are in nanoseconds.
package struct NearerMember: Hashable, Sendable {
  package var member: MemberID
  package var roundTrip: UInt64
  package var leaderRoundTrip: UInt64
  /// Whether the leader stays, because an operator has chosen it.
  package var isLeaderHeld: Bool
}

/// Why a leader hands over.
package enum TransferCause: Hashable, Sendable {
  /// An operator has asked for it.
  case manual
  /// Another member is nearer to a majority.
  case distance
  /// The leader is stopping, or has a problem with its disk.
  case unfit
}

/// Decides when leadership moves to a member that is much nearer to a majority.
struct LeaderPlacement: Sendable {
  /// How long an operator's choice holds.
  static let manualHold: UInt64 = 3_600_000_000_000
  private static let reviewInterval: UInt64 = 1_000_000_000
  private static let reportDelay: UInt64 = 5_000_000_000
  private static let moveDelay: UInt64 = 60_000_000_000
  private static let offerLifetime: UInt64 = 10_000_000_000
  /// A smaller gain is not worth an election.
  private static let gainMin: UInt64 = 10_000_000

  private struct Offer: Sendable {
    var roundTrip: UInt64
    var receivedAt: Instant
    var nearerSince: Instant?
  }

  private(set) var nearerMember: NearerMember?
  private var offers: [MemberID: Offer] = [:]
  private var unloadedRoundTrip: UInt64?
  private var lastReviewAt: Instant = .zero
  private var heldUntil: Instant = .zero
  private var abstainsUntil: Instant = .zero
  private var lastHandover: TransferCause?

  /// Whether this member should offer to lead.
  func mayOffer(at now: Instant) -> Bool { now >= self.abstainsUntil }

  /// Whether this member has recently handed over because it was far away.
  func hasMovedAway(at now: Instant) -> Bool { self.lastHandover == .distance && !self.mayOffer(at: now) }

  /// The round trip in which a member reaches a majority; nil if it has made no offer.
  func offer(of member: MemberID) -> UInt64? { self.offers[member]?.roundTrip }

  /// - Parameter roundTrip: zero withdraws the offer.
  mutating func recordOffer(_ roundTrip: UInt64, of member: MemberID, at now: Instant) {
    let offer: Offer = Offer(roundTrip: roundTrip, receivedAt: now, nearerSince: self.offers[member]?.nearerSince)
    self.offers[member] = roundTrip == 0 ? nil : offer
  }

  mutating func hold(for nanoseconds: UInt64, at now: Instant) {
    self.heldUntil = now.advanced(by: min(nanoseconds, Self.manualHold))
  }

  /// Keeps leadership from returning soon to this member, which would then hand it over again.
  mutating func recordHandover(_ cause: TransferCause, at now: Instant) {
    self.lastHandover = cause
    switch cause {
    case .manual: self.heldUntil = .zero
    case .distance: self.abstainsUntil = now.advanced(by: 10 * Self.moveDelay)
    case .unfit: self.abstainsUntil = now.advanced(by: Self.manualHold)
    }
  }

  mutating func beginTerm() { (self.offers, self.nearerMember, self.unloadedRoundTrip) = ([:], nil, nil) }

  func isReviewDue(at now: Instant) -> Bool { now >= self.lastReviewAt.advanced(by: Self.reviewInterval) }

  /// Compares the leader with the members that could lead. Returns the member that should take over now.
  ///
  /// - Parameters:
  ///   - roundTrip: in which the leader reaches a majority; nil if unknown.
  ///   - isSendingBulk: whether the leader's own data may delay it. The same data would delay any other leader.
  mutating func review(roundTrip: UInt64?, isSendingBulk: Bool, candidates: [MemberID], at now: Instant) -> MemberID? {
    self.lastReviewAt = now
    self.nearerMember = nil
    guard let roundTrip else {
      self.offers = [:]
      return nil
    }
    let own: UInt64 = isSendingBulk ? min(roundTrip, self.unloadedRoundTrip ?? .max) : roundTrip
    self.unloadedRoundTrip = own
    self.offers = self.offers.filter {
      candidates.contains($0.key) && now < $0.value.receivedAt.advanced(by: Self.offerLifetime)
    }.mapValues { offer in
      let isNearer: Bool = offer.roundTrip <= own / 2 && offer.roundTrip + Self.gainMin <= own
      return Offer(
        roundTrip: offer.roundTrip, receivedAt: offer.receivedAt, nearerSince: isNearer ? offer.nearerSince ?? now : nil
      )
    }
    self.nearerMember = self.nearest(for: Self.reportDelay, at: now).map {
      NearerMember(
        member: $0.key, roundTrip: $0.value.roundTrip, leaderRoundTrip: own, isLeaderHeld: now < self.heldUntil)
    }
    guard now >= self.heldUntil, let successor = self.nearest(for: Self.moveDelay, at: now) else { return nil }
    // A transfer blocks writes. If it fails, wait as long again.
    self.offers = [:]
    self.nearerMember = NearerMember(
      member: successor.key, roundTrip: successor.value.roundTrip, leaderRoundTrip: own, isLeaderHeld: false)
    return successor.key
  }

  private func nearest(for nanoseconds: UInt64, at now: Instant) -> (key: MemberID, value: Offer)? {
    self.offers.filter { ($0.value.nearerSince ?? .never).advanced(by: nanoseconds) <= now }
      .min { ($0.value.roundTrip, $0.key) < ($1.value.roundTrip, $1.key) }
  }
}
