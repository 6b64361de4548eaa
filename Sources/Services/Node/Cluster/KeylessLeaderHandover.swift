// SPDX-License-Identifier: Apache-2.0

internal import Logging
internal import Raft
internal import Replication
internal import Sectors
internal import ServiceLifecycle
internal import Support
internal import Trust

/// Keeps leadership at nodes with keys, because tasks, leases and the expiry of the trash run only on such a leader.
///
/// A storage-only node must still campaign, since it may have the longest log. So it hands over after the election.
struct KeylessLeaderHandover: ServiceLifecycle.Service {
  let cluster: SectorCluster
  let connections: MemberConnections
  let inbox: MemberInbox
  let ownRun: ProcessRun
  let logger: Logger

  /// How often a leader that could not hand over looks for a successor again.
  private static let retryInterval: Duration = .milliseconds(500)

  func run() async throws {
    await cancelWhenGracefulShutdown {
      var backoff: HandoverBackoff = HandoverBackoff()
      while !Task.isCancelled {
        let (seen, keyless): (Revision, Set<MemberID>) = (self.revision, self.cluster.members.lastResortLeaders)
        self.cluster.replica.setLastResortLeaders(keyless)
        if self.cluster.isLeading, keyless.contains(self.cluster.replica.member) {
          await self.handOver(avoiding: keyless, &backoff)
          try? await ProcessWideTimer.next(every: Self.retryInterval)
        } else {
          try? await ProcessWideTimer.next(every: .seconds(8)) { self.revision != seen }
        }
      }
    }
  }

  private struct Revision: Equatable {
    let leader: MemberID?
    let voterCount: Int
  }

  /// Changes with the events that need a quick reaction. A changed credential can wait for the next regular check.
  private var revision: Revision {
    Revision(leader: self.cluster.replica.leader, voterCount: self.cluster.members.voterCount)
  }

  private func handOver(avoiding keyless: Set<MemberID>, _ backoff: inout HandoverBackoff) async {
    let wanted: Set<TreePath> = self.cluster.members.wantedMembers ?? []
    let excluded: Set<MemberID> = keyless.union(self.inbox.revoked)
    for voter in Self.successors(in: self.cluster.replica.status, at: MonotonicClock.now)
    where !excluded.contains(voter) {
      guard let path = self.cluster.members.path(of: voter), wanted.contains(path),
        let identity = try? await self.connections.introduceReturningIdentity(
          MemberIdentity(of: self.cluster, self.ownRun), to: path, at: self.cluster.members.addresses(of: path)),
        self.cluster.isLeading, backoff.beginAttempt(to: voter, run: identity.run, at: .now)
      else { continue }
      self.logger.info("handing leadership over, because this node has no keys", metadata: ["to": "\(path)"])
      _ = await self.cluster.replica.transferLeadership(to: voter)
      return
    }
  }

  /// The writable voters that are caught up, and have answered recently. The longest log comes first.
  static func successors(in status: ReplicaStatus, at now: Raft.Instant) -> [MemberID] {
    status.members.filter { member in
      status.membership.voters.contains(member.member) && member.isWritable
        && member.isCaughtUp(with: status.last.index)
        && member.lastHeard.nanoseconds + Self.silenceMax > now.nanoseconds
    }.sorted { $0.match > $1.match }.map(\.member)
  }

  /// In nanoseconds. A dial to a voter that is gone would delay the handover to another one.
  private static let silenceMax: UInt64 = 5_000_000_000
}
