// SPDX-License-Identifier: Apache-2.0

internal import Replication
internal import SectorStore
package import Trust

/// Opens the streams of lease holders, and renews leases while the cluster can grant them.
package final class LeaseStreams: Sendable {
  private let log: ClusterLog
  private let leases: LeaseKeeper
  private let recentCatchUp: RecentCatchUp

  init(log: ClusterLog, leases: LeaseKeeper) {
    self.log = log
    self.leases = leases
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
    let isRenewed = self.log.inOrder { $0.isFrozen ? nil : self.leases.renew(stream) }
    guard let isRenewed else {
      stream.continuation.yield(.renewed(renewal, .zero))
      return
    }
    // A later leader counts a whole lease from its election, which must come after the holder has asked.
    guard await self.log.hasLed(since: stream.term) else { throw .notLeader(self.log.members.leader) }
    // Otherwise the stream has ended, perhaps at the holder's request.
    if isRenewed { stream.continuation.yield(.renewed(renewal, LeaseLimits.duration)) }
  }
}
