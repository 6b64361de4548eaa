// SPDX-License-Identifier: Apache-2.0

/// A replica's settings. All timing settings must be the same on all members.
public struct ReplicaConfiguration: Hashable, Sendable {
  public var member: MemberID
  public var incarnation: GroupIncarnation
  /// The seed for election timeouts and nonces. Must differ between members and between restarts: use the system's
  /// random numbers at each start.
  public var seed: UInt64

  /// The longest time between two heartbeats of an active leader.
  public var heartbeatInterval: Duration = .milliseconds(30)
  /// The heartbeat interval while the cluster is idle and all members know it. The loss of a leader is then detected
  /// that much later. Has no effect unless it is longer than `heartbeatInterval`.
  public var idleHeartbeatInterval: Duration = .zero
  /// How long a follower waits for its leader: a random time in this range, chosen anew each time. The lower bound
  /// should be a few heartbeat intervals. It is also how long a member supports the leader that it last heard from.
  public var electionTimeout: ClosedRange<Duration> = .milliseconds(150)...(.milliseconds(300))
  /// The maximum error of clocks. If set, a leader serves reads by lease, otherwise with a heartbeat round.
  public var clockDriftBound: ClockDriftBound?
  /// If a write takes longer, the disk counts as not answering. The only voter gets ten more seconds while it leads.
  public var storageStallLimit: Duration = .seconds(1)
  /// Whether timeouts and the place of the leader follow the links. The driver must then carry ``Message/report``.
  package var measuresLinks: Bool = false

  public var entriesPerAppendMax = 1024
  /// The most payload bytes in one append. A larger entry is sent alone.
  public var bytesPerAppendMax = 1 << 20
  /// Limits for unanswered appends to one follower.
  public var appendsInFlightMax = 64
  public var bytesInFlightMax = 16 << 20
  /// Limits for uncommitted entries of a leader. Beyond them, proposals fail with
  /// ``ProposalRejection/tooMuchInFlight``.
  public var uncommittedBytesMax = 64 << 20
  public var uncommittedEntriesMax = 1 << 16
  /// The most reads that may wait for confirmation.
  public var pendingReadsMax = 1 << 16

  public init(member: MemberID, incarnation: GroupIncarnation, seed: UInt64) {
    self.member = member
    self.incarnation = incarnation
    self.seed = seed
  }
}

/// A bound on clock errors: in one real second, each member's clock advances by `1000 - n` to `1000 + n` milliseconds.
public struct ClockDriftBound: Hashable, Sendable {
  /// How many milliseconds per second a clock may be fast or slow: 0 to 999.
  public let perThousand: UInt64

  /// Values above 999 are treated as 999, which leaves almost no lease.
  public init(perThousand: UInt64) { self.perThousand = min(perThousand, 999) }

  /// How long a leader may rely on a promise that a follower keeps for `promise` nanoseconds of its own clock.
  ///
  /// In the worst case the follower's clock is fast by the bound, and the leader's slow. With a bound *b*, the result
  /// is `(1 - b) / (1 + b)` of the promise.
  package func leaseDuration(of promise: UInt64) -> UInt64 {
    let (high, low) = promise.multipliedFullWidth(by: 1000 &- self.perThousand)
    return (1000 &+ self.perThousand).dividingFullWidth((high, low)).quotient
  }
}

/// The timing settings, in nanoseconds.
struct TimingInNanoseconds: Hashable, Sendable {
  let heartbeatInterval: UInt64
  /// How much later heartbeats come while the cluster is idle.
  let idleHeartbeatExtraDelay: UInt64
  /// How long a leader waits for a single member before it asks the others.
  let remainingHeartbeatsDelay: UInt64
  let electionTimeoutMin: UInt64
  let electionTimeoutMax: UInt64
  let storageStallLimit: UInt64
  /// How long a lease lasts; zero if leases are off.
  let leaseDuration: UInt64

  init(_ configuration: ReplicaConfiguration) {
    self.heartbeatInterval = max(1, configuration.heartbeatInterval.clampedNanoseconds)
    let idleInterval = configuration.idleHeartbeatInterval.clampedNanoseconds
    self.idleHeartbeatExtraDelay = idleInterval - min(idleInterval, self.heartbeatInterval)
    self.remainingHeartbeatsDelay = max(1, self.heartbeatInterval / 8)
    self.electionTimeoutMin = max(1, configuration.electionTimeout.lowerBound.clampedNanoseconds)
    self.electionTimeoutMax = max(self.electionTimeoutMin, configuration.electionTimeout.upperBound.clampedNanoseconds)
    self.storageStallLimit = max(1, configuration.storageStallLimit.clampedNanoseconds)
    self.leaseDuration = configuration.clockDriftBound?.leaseDuration(of: self.electionTimeoutMin) ?? 0
  }
}
