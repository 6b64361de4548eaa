// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
package import Raft
private import Support

/// The progress of the snapshots that a leader sends, for its status and metrics.
package final class SnapshotTransfers: Sendable {
  package struct Totals: Hashable, Sendable {
    /// Bytes of items and queries, including those of failed transfers.
    package var byteCount: UInt64 = 0
    package var installedCount: UInt64 = 0
  }

  package enum Outcome: Sendable { case installed, noSpace, failed }

  private struct Transfer {
    var term: Term
    var report: Blocktree_V1_ClusterCatchUp = .init()
    /// The bytes of the present stream that are counted already.
    var streamByteCount: UInt64 = 0
  }

  private struct State {
    var transfers: [MemberID: Transfer] = [:]
    var totals: Totals = Totals()
  }

  /// A member that lacked space has room again when a retry gets further by so many bytes.
  private static let recoveryByteCount: UInt64 = 64 << 20

  private let state: Mutex<State> = Mutex(State())

  package init() {}

  package var totals: Totals { self.state.withLock { $0.totals } }

  /// Begins a transfer. A lack of space from the last one in this term is still reported.
  package func begin(to member: MemberID, in term: Term, totalByteCount: UInt64) {
    self.state.withLock { state in
      state.transfers = state.transfers.filter { $0.value.term == term }
      var transfer = state.transfers[member] ?? Transfer(term: term)
      transfer.report.totalBytes = totalByteCount
      transfer.report.sentBytes = 0
      state.transfers[member] = transfer
    }
  }

  /// Notes a response of the member. The first response of each stream has no bytes.
  package func note(_ progress: SnapshotProgress, of member: MemberID) {
    self.state.withLock { state in
      guard var transfer = state.transfers[member] else { return }
      let byteCount = progress.sentByteCount + progress.queryByteCount
      let added = byteCount - min(byteCount, transfer.streamByteCount)
      transfer.streamByteCount = byteCount
      state.totals.byteCount += added
      var report = transfer.report
      report.sentBytes += added
      report.byDifferences = true
      let present = min(progress.presentByteCount, report.totalBytes)
      if present > report.presentBytes + Self.recoveryByteCount {
        (report.lacksSpace, report.missingBytes) = (false, 0)
      }
      if !report.lacksSpace { report.presentBytes = present }
      if progress.missingByteCount > 0 { report.missingBytes = progress.missingByteCount }
      transfer.report = report
      state.transfers[member] = transfer
    }
  }

  /// Ends a transfer, and returns its size in bytes.
  package func end(to member: MemberID, _ outcome: Outcome) -> UInt64 {
    self.state.withLock { state in
      guard var transfer = state.transfers.removeValue(forKey: member) else { return 0 }
      switch outcome {
      case .installed: state.totals.installedCount += 1
      case .noSpace:
        transfer.report.lacksSpace = true
        state.transfers[member] = transfer
      case .failed: break
      }
      return transfer.report.sentBytes
    }
  }

  /// Adds the transfers of the status's term to the progress of its members.
  func addReports(to status: inout Blocktree_V1_ClusterServiceGetStatusResponse) {
    let transfers = self.state.withLock { $0.transfers }
    for (number, member) in status.members.enumerated()
    where member.hasProgress && member.progress.replication != .replicating {
      guard let transfer = transfers[MemberID(member.member)], transfer.term.rawValue == status.term else { continue }
      status.members[number].progress.catchUp = transfer.report
    }
  }
}
