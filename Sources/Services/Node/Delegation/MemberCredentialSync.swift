// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import FoundationEssentials
internal import GRPCCore
internal import Inodes
internal import Logging
internal import Raft
internal import Replication
internal import Sectors
internal import ServiceLifecycle
internal import Support
internal import SwiftProtobuf
internal import Transport
internal import Trust

/// Copies the credential files of members from the parent cluster into a delegated cluster. While the parent cluster
/// cannot be reached, nothing changes.
///
/// The leader maintains the copies: processes that were added join, and removed ones leave. Followers check them, too,
/// but less often, because the leader itself may have been removed. Then they ask it to hand leadership over, so that
/// it leaves in order. If it does not, they stop following it.
struct MemberCredentialSync: ServiceLifecycle.Service {
  let cluster: SectorCluster
  let parent: ParentCluster
  let inbox: MemberInbox
  let leaderDialer: Dialer
  let logger: Logger

  /// How often the leader of a delegated cluster asks the parent cluster.
  private static let interval = Duration.seconds(2)
  /// How many times less often followers ask.
  private static let followerIntervalFactor = 2
  /// The timeout for one handover.
  private static let handoverTimeout = Duration.seconds(3)

  private struct State {
    /// The credential files that were read last, by path.
    var known: [TreePath: CredentialEntry] = [:]
    var revoked = RevokedMemberDetector()
    /// The leader that was asked to hand over.
    var asked: TreePath?
  }

  func run() async throws {
    await cancelWhenGracefulShutdown {
      var state = State()
      await PeriodicJob.run(every: Self.interval, startsAtOnce: true) { round in
        if self.cluster.replica.leader == self.cluster.replica.member {
          state.revoked = RevokedMemberDetector()
          state.asked = nil
          await self.syncAsLeader(&state)
        } else if round % Self.followerIntervalFactor == 0 {
          await self.checkForRevokedLeader(&state)
        }
      }
    }
  }

  private func syncAsLeader(_ state: inout State) async {
    do throws(SectorError) {
      guard let entries = try await self.readCredentialsIfComplete(&state) else { return }
      try await self.cluster.credentialCopies.setMemberCredentials(entries.values.sorted { $0.path < $1.path })
      // Revoked members have left the cluster by now, so their messages need not be refused.
      self.inbox.setRefusedLeaders([])
    } catch {
      self.logger.debug("the members' credentials were not compared", metadata: ["error": "\(error)"])
    }
  }

  private func checkForRevokedLeader(_ state: inout State) async {
    do throws(SectorError) {
      let members = Self.keyIDs(self.cluster.credentials.processes(in: self.cluster.home.path))
      guard let entries = try await self.readCredentialsIfComplete(&state) else { return }
      state.revoked.compare(members, with: Self.keyIDs(entries.values.sorted { $0.path < $1.path }))
    } catch {
      // Keep the list of revoked members until the next successful check.
      self.logger.debug("the members' credentials were not compared", metadata: ["error": "\(error)"])
    }
    await self.deposeRevokedLeader(&state)
  }

  /// The members' credential files in the parent cluster; nil when the answer is incomplete.
  private func readCredentialsIfComplete(_ state: inout State) async throws(SectorError) -> [TreePath: CredentialEntry]?
  {
    let entries = try await self.parent.homeCredentials(known: state.known)
    state.known = entries
    // A delegated directory always has a process that stores data. Without one, the answer is incomplete.
    return entries.values.contains { $0.credential.claims.services.contains(.sector) } ? entries : nil
  }

  private static func keyIDs(_ entries: [CredentialEntry]) -> [TreePath: Digest32] {
    Dictionary(entries.map { ($0.path, $0.credential.claims.keyID) }) { first, _ in first }
  }

  private func deposeRevokedLeader(_ state: inout State) async {
    let leader = self.cluster.replica.leader.flatMap { self.cluster.members.path(of: $0) }
    if let leader, state.revoked.paths.contains(leader), state.asked != leader {
      state.asked = leader
      self.logger.warning(
        "the leader's credential was removed: asking it to hand over", metadata: ["leader": "\(leader)"])
      await self.askToHandOver(leader)
      return
    }
    var members: Set<MemberID> = []
    for path in state.revoked.paths {
      if let member = self.cluster.members.member(at: path), member != self.cluster.replica.member {
        members.insert(member)
      }
    }
    self.inbox.setRefusedLeaders(members)
  }

  /// Asks the leader to make this member lead. The leader may be an honest process that does not know yet that it was
  /// removed. In a cluster of two, this is the only way, because both votes are needed.
  private func askToHandOver(_ leader: TreePath) async {
    for address in self.cluster.members.addresses(of: leader) {
      do {
        return try await self.leaderDialer.withConnection(to: address, expecting: leader) { connection in
          var options = CallOptions.defaults
          options.timeout = Self.handoverTimeout
          _ = try await Blocktree_V1_ClusterService.Client(wrapping: connection.client).transferLeadership(
            .with { $0.to = self.cluster.memberPath.description }, options: options)
        }
      } catch {
        self.logger.debug("leadership was not handed over", metadata: ["leader": "\(leader)", "error": "\(error)"])
      }
    }
  }
}
