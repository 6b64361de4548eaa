// SPDX-License-Identifier: Apache-2.0

internal import Raft
internal import Replication
internal import SectorStore
internal import Synchronization
package import Trust

/// The last check whether all members respect leases. A member of an earlier release would ignore them as a leader.
struct LeaseSupport: Sendable {
  var query: SectorCluster.FormatLevelQuery?
  var lastCheck: (start: ContinuousClock.Instant, membershipIndex: Raft.LogIndex, result: Task<Bool, Never>)?

  /// How long the result of a check counts.
  static let validity = Duration.seconds(2)
}

extension SectorCluster {
  /// Sets how this member asks the others for their format levels. Without that, a cluster of several members grants no
  /// leases at the first format level.
  package func provideFormatLevels(by query: @escaping FormatLevelQuery) {
    self.leaseSupport.withLock { $0.query = query }
  }

  /// Returns when this member has time for another lease holder. Call this before any other work for its stream.
  ///
  /// - Throws: `notLeader`; `busy`.
  package func admitLeaseHolder(_ holder: LeaseHolderID, of principal: TreePath) async throws(SectorError) {
    try await self.requireLeadingTerm()
    try await self.leases.admit(holder, of: principal)
  }

  /// Opens the stream of a lease holder at the leader. Close it with ``LeaseKeeper/close(_:)``.
  ///
  /// - Throws: `notLeader`; `limitReached`.
  package func openLeaseStream(
    for holder: LeaseHolderID, of principal: TreePath
  ) async throws(SectorError) -> LeaseStream {
    try self.leases.openStream(for: holder, of: principal, in: try await self.requireLeadingTerm())
  }

  /// Renews the leases of a holder if the cluster can grant leases now, and answers on its stream.
  ///
  /// - Throws: `notLeader` if the stream has ended, or another member may lead.
  package func renewLeases(over stream: LeaseStream, renewal: UInt64) async throws(SectorError) {
    // Check the freeze under the same lock that retires the cluster.
    let isSupported = await self.allMembersRespectLeases()
    let isRenewed = self.state.withLock { isSupported && $0.freeze.state == .open ? self.leases.renew(stream) : nil }
    guard let isRenewed else {
      stream.continuation.yield(.renewed(renewal, .zero))
      return
    }
    // A later leader counts a whole lease from its election, which must come after the holder has asked.
    guard isRenewed, await self.hasLed(since: stream.term) else { throw .notLeader(self.leader) }
    stream.continuation.yield(.renewed(renewal, LeaseLimits.duration))
  }

  /// At the first format level, a member that does not answer may be going back to an earlier release.
  private func allMembersRespectLeases() async -> Bool {
    if self.formatLevel >= .leases { return true }
    let (status, now) = (self.replica.status, self.monotonicNow())
    if status.membership.members.allSatisfy({ $0 == self.replica.member }) { return true }
    let check = self.leaseSupport.withLock { support -> Task<Bool, Never>? in
      if let last = support.lastCheck, last.membershipIndex == status.membershipIndex,
        now - last.start < LeaseSupport.validity
      {
        return last.result
      }
      guard let query = support.query else { return nil }
      let result = Task { (try? await self.requireSupport(of: .leases, by: status.membership, ask: query)) != nil }
      support.lastCheck = (now, status.membershipIndex, result)
      return result
    }
    return await check?.value ?? false
  }

  /// Waits until no client answers from cached data that the accepted commits change. Refuses them if this member stops
  /// leading first.
  ///
  /// - Returns: an announcement, which the caller must end when the commits have finished.
  func recallLeases(
    for staged: inout [Result<AcceptedOrRepeated, SectorError>], in term: UInt64
  ) async -> LeaseTable.Announcement? {
    func changes(_ staged: [Result<AcceptedOrRepeated, SectorError>]) -> [CachedDataChange] {
      staged.flatMap { result -> [CachedDataChange] in
        if case .success(.accepted(let accepted)) = result { accepted.cachedDataChanges } else { [] }
      }
    }
    let (announcement, isSettled) = await self.leases.announce(changes(staged), in: term)
    if isSettled { return announcement }
    for index in staged.indices {
      if case .success(.accepted) = staged[index] { staged[index] = .failure(.leadershipLost) }
    }
    return announcement
  }
}
