// SPDX-License-Identifier: Apache-2.0

package import Raft
internal import Replication
internal import SectorStore
package import Trust

/// Decides on the requests of members to give up their damaged stores, one at a time.
package struct DamagedStoreReleases: Sendable {
  let log: ClusterLog
  private let exclusion: OneAtATime = OneAtATime()

  /// Allows a member to give up its damaged store if no acknowledged entry can be lost. This member must lead. See
  /// ``DamagedStoreReleaseRule``.
  ///
  /// On return, every other voter has everything that was committed before, and any later leader knows of the release.
  ///
  /// - Parameters:
  ///   - path: the process that asks.
  ///   - member: the id in its store, or nil if the process does not know it.
  /// - Throws: `StoreReleaseError`; `SectorError`, usually `notLeader`.
  package func permitDamagedStoreRelease(_ path: TreePath, member: MemberID?) async throws {
    try await self.log.requireLeadingTerm()
    // A store that belongs to no member is not needed, so the process may give it up.
    guard let known = self.log.members.member(at: path), member == nil || member == known else { return }
    guard self.exclusion.tryEnter() else { throw StoreReleaseError.refused(.underWay) }
    defer { self.exclusion.leave() }
    let time = self.log.now() / 1_000_000_000
    let status = self.log.replica.status
    if let cause = DamagedStoreReleaseRule.refusal(
      of: known, status, last: self.lastStoreReleaseGrant, at: MonotonicClock.now, time: time)
    {
      throw StoreReleaseError.refused(cause)
    }
    guard status.membership.voters.contains(known) else { return }
    let index = try await self.log.write(
      [Change.Fact(key: Self.storeReleaseGrantFactKey, value: StoreReleaseGrant(known, at: time).bytes)], in: nil)
    let others = Set(status.membership.voters).subtracting([known])
    let end = ContinuousClock.now + Self.otherVotersCatchUpTimeout
    while !others.isSubset(of: self.log.replica.holders(of: index)) {
      guard ContinuousClock.now < end, self.log.replica.leader == self.log.replica.member, !Task.isCancelled else {
        // The release has failed, so it must not delay the next one.
        _ = try? await self.log.write([Change.Fact(key: Self.storeReleaseGrantFactKey, value: [])], in: nil)
        throw StoreReleaseError.refused(.lagging)
      }
      try? await Task.sleep(for: .milliseconds(20))
    }
    // If another member is being removed, this one may be needed for a majority.
    guard self.log.replica.status.membershipIndex == status.membershipIndex else {
      _ = try? await self.log.write([Change.Fact(key: Self.storeReleaseGrantFactKey, value: [])], in: nil)
      throw StoreReleaseError.refused(.changing)
    }
  }

  /// A member that may have no store any more, because it was recently allowed to give it up; nil if there is none.
  /// Do not make the cluster depend on its vote.
  package var memberPermittedToDropStore: MemberID? {
    guard let last = self.lastStoreReleaseGrant,
      abs(self.log.now() / 1_000_000_000 - last.time) < DamagedStoreReleaseRule.nextReleaseDelayMax
    else { return nil }
    return last.member
  }

  /// The latest permission for any member to give up its store, according to the entries that this member has applied;
  /// nil if there was none, or if the latest attempt has failed.
  package var lastStoreReleaseGrant: StoreReleaseGrant? {
    (try? self.log.store.fact(Self.storeReleaseGrantFactKey)).flatMap { $0 }.flatMap { StoreReleaseGrant(bytes: $0) }
  }

  private static let storeReleaseGrantFactKey = "released-member"
  /// When a member gives up its store, the other voters may lack a few entries. This is how long the leader waits until
  /// they have them.
  private static let otherVotersCatchUpTimeout = Duration.seconds(3)
}
