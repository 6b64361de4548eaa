// SPDX-License-Identifier: Apache-2.0

internal import Raft

/// Decides when a leader hands over because a member refuses it. A member that was away while the leader joined does
/// not know the leader, and can learn of it only from the log of another one.
struct RefusalHandoverPolicy {
  /// A member that has just started may still be applying its log.
  private static let refusalsMin: Int = 5
  private static let pauseMax: Duration = .seconds(3_600)

  private var refusalCounts: [MemberID: Int] = [:]
  private var nextHandover: ContinuousClock.Instant?
  /// Doubles with each handover, because a member may refuse all leaders.
  private var pause: Duration = .seconds(30)

  /// Notes the result of a call to a member that sends no messages.
  mutating func shouldHandOver(isRefused: Bool, by member: MemberID, at now: ContinuousClock.Instant) -> Bool {
    let count: Int = self.refusalCounts[member, default: 0] + 1
    self.refusalCounts[member] = isRefused ? count : nil
    guard isRefused, count >= Self.refusalsMin, now >= self.nextHandover ?? now else { return false }
    self.refusalCounts = [:]
    self.nextHandover = now + self.pause
    self.pause = min(self.pause * 2, Self.pauseMax)
    return true
  }

  /// The next voter in a ring, so that two new members do not hand over only to each other.
  static func successor(of leader: MemberID, among voters: [MemberID]) -> MemberID? {
    voters.filter { $0 > leader }.min() ?? voters.filter { $0 < leader }.min()
  }
}
