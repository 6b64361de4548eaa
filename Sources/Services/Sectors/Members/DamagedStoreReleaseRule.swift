// SPDX-License-Identifier: Apache-2.0

package import GRPCProtobuf
internal import GRPCCore
package import Raft
internal import Transport

/// Reasons why a member may not give up its damaged store now.
package enum StoreReleaseError: Error, Hashable, Sendable {
  case refused(Cause)

  package enum Cause: String, Hashable, Sendable {
    /// The member leads. Another member must take over first.
    case leads = "LEADS"
    /// Another member was recently allowed to give up its store, and may not have a new one yet.
    case underWay = "UNDER_WAY"
    /// The membership is being changed.
    case changing = "CHANGING"
    /// Without this member, no majority would be left.
    case needed = "NEEDED"
    /// Another voter was not heard from recently, or lacks entries.
    case lagging = "LAGGING"
  }
}

extension StoreReleaseError: StatusConvertible {
  package var status: GoogleRPCStatus {
    switch self {
    case .refused(let cause):
      .init(
        .failedPrecondition, "The cluster cannot do without this member now.", reason: "RELEASE_REFUSED",
        ["cause": cause.rawValue])
    }
  }
}

/// The latest permission for any member to give up its damaged store. For up to ten minutes, the leader then refuses
/// other members, because two members without their stores could be a majority.
package struct StoreReleaseGrant: Hashable, Sendable {
  package var member: MemberID
  /// The time of the permission, in seconds since 1970, by the clock of the leader that granted it.
  package var time: Int64

  package init(_ member: MemberID, at time: Int64) {
    self.member = member
    self.time = time
  }

  /// Decodes ``bytes``; returns nil if malformed.
  package init?(bytes: [UInt8]) {
    guard bytes.count == 16 else { return nil }
    func number(_ bytes: ArraySlice<UInt8>) -> UInt64 { bytes.reduce(0) { $0 << 8 | UInt64($1) } }
    self.init(MemberID(number(bytes[..<8])), at: Int64(bitPattern: number(bytes[8...])))
  }

  package var bytes: [UInt8] {
    withUnsafeBytes(of: self.member.rawValue.bigEndian, Array.init)
      + withUnsafeBytes(of: self.time.bigEndian, Array.init)
  }
}

/// Decides whether a cluster can do without a damaged member. Has no side effects.
package enum DamagedStoreReleaseRule {
  /// How many entries another voter may lack at the time of the request. It will have them before the answer is sent.
  static let otherVoterLagMax: UInt64 = 128
  /// Nanoseconds. A member not heard from for longer counts as absent.
  static let memberAbsenceThreshold: UInt64 = 5_000_000_000
  /// Seconds for which a member that gave up its store blocks others from doing so, while its old member id still
  /// belongs to the cluster.
  static let nextReleaseDelayMax: Int64 = 600
  /// Minimum seconds between two releases, even if the first member no longer belongs to the cluster.
  static let releaseIntervalMin: Int64 = 30

  /// The reason why a member may not give up its store now, or nil if it may.
  ///
  /// - Parameters:
  ///   - status: the leader's status.
  ///   - last: the latest permission, for any member.
  ///   - now: by the monotonic clock.
  ///   - time: seconds since 1970.
  package static func refusal(
    of member: MemberID, _ status: ReplicaStatus, last: StoreReleaseGrant?, at now: Raft.Instant, time: Int64
  ) -> StoreReleaseError.Cause? {
    if member == status.member { return .leads }
    let membership = status.membership
    // A member without a vote may always go: no acknowledged entry depends on its store.
    guard membership.voters.contains(member) || membership.outgoing.contains(member) else { return nil }
    if status.membershipIsPending { return .changing }
    if let last, last.member != member {
      let age = abs(time - last.time)
      if age < self.releaseIntervalMin || age < self.nextReleaseDelayMax && membership.contains(last.member) {
        return .underWay
      }
    }
    let others = membership.voters.filter { $0 != member }
    // This member counts as a voter until its removal is committed. So the other voters alone must be a majority.
    guard others.count >= membership.voters.count / 2 + 1 else { return .needed }
    return others.allSatisfy { self.isAvailable($0, status, at: now) } ? nil : .lagging
  }

  private static func isAvailable(_ member: MemberID, _ status: ReplicaStatus, at now: Raft.Instant) -> Bool {
    if member == status.member { return status.isWritable }
    guard let other = status.members.first(where: { $0.member == member }) else { return false }
    return other.replication == .replicating && other.isWritable
      && other.lastHeard.nanoseconds + self.memberAbsenceThreshold >= now.nanoseconds
      && other.match.rawValue + self.otherVoterLagMax >= status.last.index.rawValue
  }
}
