// SPDX-License-Identifier: Apache-2.0

internal import Raft
internal import Replication
internal import SectorStore
internal import Support
package import Trust

/// Opens the streams of lease holders, and renews leases while the cluster can grant them.
package final class LeaseStreams: Sendable {
  private let log: ClusterLog
  private let leases: LeaseKeeper
  private let formatLevels: FormatLevels
  private let recentCatchUp: RecentCatchUp
  private let leaseSupport: Mutex<LeaseSupport> = Mutex(LeaseSupport())

  init(log: ClusterLog, leases: LeaseKeeper, formatLevels: FormatLevels) {
    self.log = log
    self.leases = leases
    self.formatLevels = formatLevels
    self.recentCatchUp = RecentCatchUp(now: log.monotonicNow) {
      log.replica.appliedIndex
    } catchUp: {
      (try? await ReadConfirmation.confirmingEachRead { try await log.waitUntilCurrent() }) != nil
    }
  }

  /// Spares the present group of reads its confirmation, if this member is recent enough for a holder's leases.
  ///
  /// - Parameter logIndex: the largest ``LeaseGrant/logIndex`` that the holder has got.
  package func relyOnLeases(upTo logIndex: UInt64) async {
    if await self.recentCatchUp.covers(logIndex) { ReadConfirmation.noteConfirmation(of: self.log) }
  }

  /// Sets how this member asks the others for their format levels. Without that, a cluster of several members grants no
  /// leases at the first format level.
  package func provideFormatLevels(by query: @escaping FormatLevels.Query) {
    self.leaseSupport.withLock { $0.query = query }
  }

  /// Returns when this member has time for another lease holder. Call this before any other work for its stream.
  ///
  /// - Throws: `notLeader`; `busy`.
  package func admitLeaseHolder(_ holder: LeaseHolderID, of principal: TreePath) async throws(SectorError) {
    try await self.log.requireLeadingTerm()
    try await self.leases.admit(holder, of: principal)
  }

  /// Opens the stream of a lease holder at the leader. Close it with ``LeaseKeeper/close(_:)``.
  ///
  /// - Throws: `notLeader`; `limitReached`.
  package func openLeaseStream(
    for holder: LeaseHolderID, of principal: TreePath
  ) async throws(SectorError) -> LeaseStream {
    try self.leases.openStream(for: holder, of: principal, in: try await self.log.requireLeadingTerm())
  }

  /// Renews the leases of a holder if the cluster can grant leases now, and answers on its stream.
  ///
  /// - Throws: `notLeader` if another member may lead.
  package func renewLeases(over stream: LeaseStream, renewal: UInt64) async throws(SectorError) {
    // Check the freeze under the same lock that retires the cluster.
    let isSupported = await self.allMembersRespectLeases()
    let isRenewed = self.log.inOrder { isSupported && !$0.isFrozen ? self.leases.renew(stream) : nil }
    guard let isRenewed else {
      stream.continuation.yield(.renewed(renewal, .zero))
      return
    }
    // A later leader counts a whole lease from its election, which must come after the holder has asked.
    guard await self.log.hasLed(since: stream.term) else { throw .notLeader(self.log.members.leader) }
    // Otherwise the stream has ended, perhaps at the holder's request.
    if isRenewed { stream.continuation.yield(.renewed(renewal, LeaseLimits.duration)) }
  }

  /// At the first format level, a member that does not answer may be going back to an earlier release.
  private func allMembersRespectLeases() async -> Bool {
    if self.log.formatLevel >= .leases { return true }
    let (status, now) = (self.log.replica.status, self.log.monotonicNow())
    if status.membership.members.allSatisfy({ $0 == self.log.replica.member }) { return true }
    let check = self.leaseSupport.withLock { support -> Task<Bool, Never>? in
      if let last = support.lastCheck, last.membershipIndex == status.membershipIndex,
        now - last.start < LeaseSupport.validity
      {
        return last.result
      }
      guard let query = support.query else { return nil }
      let result = Task {
        (try? await self.formatLevels.requireSupport(of: .leases, by: status.membership, ask: query)) != nil
      }
      support.lastCheck = (now, status.membershipIndex, result)
      return result
    }
    return await check?.value ?? false
  }
}

/// The last check whether all members respect leases. A member of an earlier release would ignore them as a leader.
private struct LeaseSupport: Sendable {
  var query: FormatLevels.Query?
  var lastCheck: (start: ContinuousClock.Instant, membershipIndex: Raft.LogIndex, result: Task<Bool, Never>)?

  /// How long the result of a check counts.
  static let validity = Duration.seconds(2)
}
