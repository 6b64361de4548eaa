// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import FoundationEssentials
internal import GRPCCore
internal import Logging
internal import Raft
internal import Replication
internal import Sectors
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
struct MemberCredentialSync: Sendable {
  let cluster: SectorCluster
  let parent: ParentCluster
  let inbox: MemberInbox
  let handover: LeadershipHandover
  let leaderDialer: Dialer
  let jobs: JobMonitor
  let logger: Logger
  /// The credential files that were read last, by path.
  var known: [TreePath: CredentialEntry] = [:]
  var revoked: RevokedMemberDetector = RevokedMemberDetector()
  /// The leader that was asked to hand over.
  var asked: TreePath?

  /// How often the leader of a delegated cluster asks the parent cluster.
  private static let interval: Duration = .seconds(2)
  /// How many times less often followers ask.
  private static let followerIntervalFactor = 2
  /// The timeout for the handover, which all proposed successors share.
  private static let handoverTimeout = Duration.seconds(3)

  func run() async {
    var sync: Self = self
    await Worker("comparing members' credentials", every: Self.interval, startsAtOnce: true).run {
      await sync.runRound($0.number)
    }
  }

  private mutating func runRound(_ round: Int) async {
    let isLeading: Bool = self.cluster.isLeading
    guard isLeading || round % Self.followerIntervalFactor == 0 else { return }
    await self.jobs.attempt("copying the credentials of members") {
      if isLeading { try await self.syncAsLeader() } else { try await self.findRevokedMembers() }
    }
    if !isLeading { await self.deposeRevokedLeader() }
  }

  private mutating func syncAsLeader() async throws(SectorError) {
    self.revoked = RevokedMemberDetector()
    self.asked = nil
    guard let entries = try await self.readCredentialsIfComplete() else { return }
    try await self.cluster.credentialCopies.setMemberCredentials(entries.values.sorted { $0.path < $1.path })
    // Revoked members have left the cluster by now, so their messages need not be refused.
    self.inbox.setRefusedLeaders([])
    self.inbox.revoked = []
  }

  /// After an error, the list of revoked members stays as it is.
  private mutating func findRevokedMembers() async throws(SectorError) {
    let members = Self.keyIDs(self.cluster.credentials.processes(in: self.cluster.home.path))
    guard let entries = try await self.readCredentialsIfComplete() else { return }
    self.revoked.compare(members, with: Self.keyIDs(entries.values.sorted { $0.path < $1.path }))
  }

  /// The members' credential files in the parent cluster; nil when the answer is incomplete.
  private mutating func readCredentialsIfComplete() async throws(SectorError) -> [TreePath: CredentialEntry]? {
    let entries = try await self.parent.homeCredentials(known: self.known)
    self.known = entries
    // A delegated directory always has a process that stores data. Without one, the answer is incomplete.
    return entries.values.contains { $0.credential.claims.services.contains(.sector) } ? entries : nil
  }

  private static func keyIDs(_ entries: [CredentialEntry]) -> [TreePath: Digest32] {
    Dictionary(entries.map { ($0.path, $0.credential.claims.keyID) }) { first, _ in first }
  }

  private mutating func deposeRevokedLeader() async {
    let members: Set<MemberID> = Set(self.revoked.paths.compactMap(self.cluster.members.member(at:)))
      .subtracting([self.cluster.replica.member])
    self.inbox.revoked = members
    let leader = self.cluster.replica.leader.flatMap { self.cluster.members.path(of: $0) }
    if let leader, self.revoked.paths.contains(leader), self.asked != leader {
      self.asked = leader
      self.logger.warning(
        "the leader's credential was removed: asking it to hand over", metadata: ["leader": "\(leader)"])
      await self.askToHandOver(leader)
      return
    }
    self.inbox.setRefusedLeaders(members)
  }

  /// Asks the leader to let another member lead. The leader may be an honest process that does not know yet that it was
  /// removed. In a cluster of two, this is the only way, because both votes are needed.
  private func askToHandOver(_ leader: TreePath) async {
    let successors: [TreePath] = self.handover.proposedSuccessors
    for successor in successors {
      for address in self.cluster.members.addresses(of: leader) {
        do {
          return try await self.leaderDialer.withConnection(to: address, expecting: leader) { connection in
            var options = CallOptions.defaults
            options.timeout = Self.handoverTimeout / successors.count
            _ = try await Blocktree_V1_ClusterService.Client(wrapping: connection.client).transferLeadership(
              .with { $0.to = successor.description }, options: options)
          }
        } catch {
          self.logger.debug("leadership was not handed over", metadata: ["leader": "\(leader)", "error": "\(error)"])
        }
      }
    }
  }
}
