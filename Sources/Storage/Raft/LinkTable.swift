// SPDX-License-Identifier: Apache-2.0

internal import Pacing

/// A member's estimates of its links to the other members, and the schedule of its probes.
struct LinkTable: Sendable {
  private static let probeInterval: UInt64 = 2_000_000_000
  /// An election needs the estimates soon.
  private static let leaderlessProbeInterval: UInt64 = 250_000_000

  private var estimates: [MemberID: LinkEstimate] = [:]
  private var lastProbeAt: Instant = .zero

  subscript(member: MemberID) -> LinkEstimate {
    get { self.estimates[member] ?? LinkEstimate() }
    set { self.estimates[member] = newValue }
  }

  /// Returns whether a round of probes is due, and then forgets former members.
  mutating func beginProbesIfDue(hasLeader: Bool, _ membership: Membership, at now: Instant) -> Bool {
    guard now >= self.lastProbeAt.advanced(by: hasLeader ? Self.probeInterval : Self.leaderlessProbeInterval) else {
      return false
    }
    self.lastProbeAt = now
    self.estimates = self.estimates.filter { membership.contains($0.key) }
    return true
  }

  /// The greatest value among the links whose other ends answer; zero if there is none.
  func greatest(at now: Instant, _ value: (LinkEstimate) -> UInt64) -> UInt64 {
    self.estimates.values.reduce(0) { $1.roundTrips.least(at: now.nanoseconds) == nil ? $0 : max($0, value($1)) }
  }

  /// The round trips to the farthest member of the nearest majority; without samples if no majority answers.
  func roundTripsToMajority(of membership: Membership, from own: MemberID, at now: Instant) -> RoundTrips {
    if membership.hasQuorum({ $0 == own }) { return .withoutNetwork }
    func nearness(_ member: MemberID) -> UInt64 {
      member == own ? .max : .max - (self[member].roundTrips.least(at: now.nanoseconds) ?? .max)
    }
    guard let reached = membership.valueReachedByQuorum(nearness), reached > 0,
      let member = membership.members.first(where: { $0 != own && nearness($0) == reached })
    else { return RoundTrips() }
    return self[member].roundTrips
  }
}
