// SPDX-License-Identifier: Apache-2.0

/// The members of the cluster and their roles. The arrays are sorted and have no duplicates.
///
/// While the membership is *joint* (dissertation, 4.3), every decision needs two majorities: one of `voters`, the new
/// set, and one of `outgoing`, the old set.
public struct Membership: Hashable, Sendable {
  /// The members that vote; while joint, the new set.
  public let voters: [MemberID]
  /// The old set of voters; empty unless joint.
  public let outgoing: [MemberID]
  /// Members that receive the log but have no vote. While joint, also voters that will become learners.
  public let learners: [MemberID]

  public static let countMax = 64

  /// Returns nil unless there is a voter, no member is both voter and learner, and there are at most ``countMax``
  /// members.
  public init?(voters: [MemberID], learners: [MemberID] = []) {
    self.init(voters: voters, outgoing: [], learners: learners)
  }

  /// Creates a membership that may be joint. For drivers that decode it from a disk or a message.
  public init?(voters: [MemberID], outgoing: [MemberID], learners: [MemberID]) {
    self.voters = Self.sortedUnique(voters)
    self.outgoing = Self.sortedUnique(outgoing)
    self.learners = Self.sortedUnique(learners)
    guard !self.voters.isEmpty, !self.learners.contains(where: self.voters.contains),
      voters.count + outgoing.count + learners.count <= 3 * Self.countMax, self.members.count <= Self.countMax
    else { return nil }
  }

  private static func sortedUnique(_ members: [MemberID]) -> [MemberID] {
    let sorted = members.sorted()
    return sorted.indices.filter { $0 == 0 || sorted[$0 - 1] != sorted[$0] }.map { sorted[$0] }
  }

  public var isJoint: Bool { !self.outgoing.isEmpty }

  /// All members, sorted.
  public var members: [MemberID] {
    // The most common case by far, and this is called often.
    if self.outgoing.isEmpty, self.learners.isEmpty { return self.voters }
    return Self.sortedUnique(self.voters + self.outgoing + self.learners)
  }

  public func contains(_ member: MemberID) -> Bool {
    self.isVoter(member) || self.learners.contains(member)
  }

  /// True for the voters of either set.
  public func isVoter(_ member: MemberID) -> Bool {
    self.voters.contains(member) || self.outgoing.contains(member)
  }

  /// The next membership on the way to `target`: `target` itself if the voters stay the same, otherwise a joint one.
  /// Nil if the joint one would have too many members.
  func nextMembershipWithinLimits(to target: Membership) -> Membership? {
    if self.voters == target.voters { return target }
    return Membership(voters: target.voters, outgoing: self.voters, learners: target.learners)
  }

  /// The membership that follows a joint one.
  var finalMembership: Membership? { Membership(voters: self.voters, outgoing: [], learners: self.learners) }
}

// MARK: - Quorums

extension Membership {
  /// The greatest value that a majority has reached; while joint, that both majorities have reached.
  ///
  /// - Parameter count: how many members may be missing from each majority.
  package func valueReachedByQuorum<Value: Comparable>(lacking count: Int = 0, _ value: (MemberID) -> Value) -> Value? {
    guard let coming = Self.valueReachedByMajority(of: self.voters, lacking: count, value) else { return nil }
    guard self.isJoint else { return coming }
    guard let going = Self.valueReachedByMajority(of: self.outgoing, lacking: count, value) else { return nil }
    return min(coming, going)
  }

  /// Whether the condition holds for a majority; while joint, for both majorities.
  package func hasQuorum(_ condition: (MemberID) -> Bool) -> Bool {
    Self.hasMajority(of: self.voters, condition) && (!self.isJoint || Self.hasMajority(of: self.outgoing, condition))
  }

  // Quadratic, but faster than sorting for the size of a cluster, and without allocations.
  private static func valueReachedByMajority<Value: Comparable>(
    of voters: [MemberID], lacking count: Int, _ value: (MemberID) -> Value
  ) -> Value? {
    var best: Value?
    for voter in voters {
      let candidate = value(voter)
      if let best, candidate <= best { continue }
      if Self.hasMajority(of: voters, lacking: count, { value($0) >= candidate }) { best = candidate }
    }
    return best
  }

  private static func hasMajority(
    of voters: [MemberID], lacking missing: Int = 0, _ condition: (MemberID) -> Bool
  ) -> Bool {
    var count = missing
    for voter in voters where condition(voter) { count += 1 }
    return count > voters.count / 2
  }
}
