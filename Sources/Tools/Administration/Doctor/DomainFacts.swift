// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient
internal import BlocktreeSchema
package import Trust

/// The facts about a domain at one moment. ``Diagnosis`` evaluates them without further queries.
package struct DomainFacts: Sendable {
  package struct Process: Sendable {
    /// Nil if only the address is known, and no process answers there.
    package var path: String?
    package var addresses: [String]
    /// The services in its credential; empty if the credential was not read.
    package var services: [String]
    package var answer: Result<ProcessExamination, ConnectionFault>
    /// Why a relay has not connected to it; nil if it was reached, or no relay has answered.
    package var relayAnswer: String?

    package init(
      path: String?, addresses: [String], services: [String] = [], answer: Result<ProcessExamination, ConnectionFault>
    ) {
      self.path = path
      self.addresses = addresses
      self.services = services
      self.answer = answer
    }

    /// The path, or the address if the path is unknown.
    var name: String { self.path ?? self.addresses.first ?? "a node" }
    /// The directory of its credential.
    var directory: String { self.path.map(Self.directory) ?? "/" }
    var examination: ProcessExamination? { try? self.answer.get() }
    /// Its status as a member of its cluster.
    var status: Blocktree_V1_ClusterServiceGetStatusResponse? { try? self.examination?.status.get() }
    /// Its refusal, if a restore has left it out.
    var leftOutRefusal: BlocktreeError? {
      guard case .failure(let error)? = self.examination?.status, error.isLeftOutByRestore else { return nil }
      return error
    }

    static func directory(of path: String) -> String {
      let end = path.utf8.lastIndex(of: UInt8(ascii: "/")) ?? path.utf8.startIndex
      return end == path.utf8.startIndex ? "/" : String(Substring(path.utf8[..<end]))
    }
  }

  /// The processes that store one directory together.
  struct Cluster: Sendable {
    let directory: String
    /// The leader's status, or else that of the most up-to-date process.
    let view: Blocktree_V1_ClusterServiceGetStatusResponse
    /// The members that vote.
    let voters: [Blocktree_V1_ClusterMember]
    /// The voters that the leader has heard recently. Without a status from the leader, the voters that have answered.
    let reachableVoters: [Blocktree_V1_ClusterMember]
    /// The ids of the members that have answered here.
    let answeringMemberIDs: Set<UInt64>
    /// The statuses of the members that do not vote, because their disks were rolled back.
    let rolledBackMembers: [Blocktree_V1_ClusterServiceGetStatusResponse]

    /// Whether the cluster has a leader. Possibly only the other members can reach it.
    var hasLeader: Bool { self.view.role == .leader || self.view.leader.member != 0 }
    var majority: Int { self.voters.count / 2 + 1 }
    /// The number of further voters that may fail before the cluster stops; negative if it has stopped.
    var spareCount: Int { self.reachableVoters.count - self.majority }
  }

  /// How long the leader may have heard nothing from a member that answers here, before the member counts as
  /// unreachable for the leader.
  static let memberSilenceMillisecondsMax: UInt64 = 5_000
  /// How long the leader may have heard nothing from a member that does not answer here either, before the member
  /// counts as unreachable.
  private static let unreachableHereSilenceMillisecondsMax: UInt64 = 1_000

  /// The time of the examination, by this machine's clock.
  package var now: Timestamp
  /// The release of this program.
  package var release: String
  package var profileDirectory = "PROFILE"
  package var isAnonymous = false
  /// The profile's warning about a certificate that expires soon; nil for none.
  package var expiryReminder: Profile.Reminder?
  /// The path of the profile's credential.
  package var caller: String?
  /// The credentials that the tree stores, sorted by path.
  package var credentials: [VerifiedCredential] = []
  /// Sorted by path.
  package var processes: [Process]
  /// Nil if the caller may not see the tasks, or no process could be asked.
  package var tasks: [BackgroundTask]? = []
  /// The limits on space that the caller may list.
  package var spaceLimits: [SpaceLimit] = []
  package var earlyDeletions: [EarlyDeletions] = []
  /// The directory of the profile's first node.
  package var profileHome: TreePath = .root
  /// The profile's scheduled backups with their last known state; nil if they cannot be read.
  package var backups: [BackupPlan]?
  /// The disks of the targets that are folders of this machine.
  package var backupDisks: [String: DiskSet] = [:]
  /// The schedules whose targets cannot be read without a cluster that they protect.
  var dependentBackupTargets: [Finding] = []
  /// Why the domain's DNS name cannot be used; nil if it can be, or if a process answers without it.
  package var dnsProblem: String?
  /// Whether callers without a credential may enter `/`.
  package var isOpenToAnonymous: Bool = false
  /// Nil if users can pass `/`, or if that is unknown.
  package var lockedRoot: LockedRoot?
  package var staleAddresses: [StaleAddress] = []
  /// Sentences about the checks that have failed.
  package var gaps: [String] = []
  /// Whether the caller does not own `/`, so that private directories may hide processes.
  package var isRestricted: Bool = false
  /// The directories of the key-isolated sites whose members are all storage-only nodes.
  package var isolatedKeylessSites: [String] = []
  /// The storage-only nodes that have a readcap for their directory.
  package var demotedNodes: [String] = []
  /// The members that answer with a revoked key.
  package var revokedNodes: [String] = []
  /// The key-isolated directories whose key only nodes hold.
  package var nodeOnlyKeys: [String] = []
  /// The owner of `/`; nil unless that is the caller.
  package var owner: String?
  var splits: [ClusterSplit] = []
  var keylessDirectories: [KeylessDirectory] = []

  package init(now: Timestamp, release: String, processes: [Process]) {
    self.now = now
    self.release = release
    self.processes = processes
  }

  /// The nodes with an older protocol than this program, sorted. Members also report those that cannot be reached.
  var nodesToUpgrade: [String] {
    var nodes: Set<String> = Set(self.processes.compactMap(\.status).flatMap(\.nodesToUpgrade))
    nodes.subtract(self.processes.compactMap(\.examination?.process))
    for case .failure(.olderRelease(let node)) in self.processes.map(\.answer) { nodes.insert(node) }
    return nodes.sorted()
  }

  /// The clusters of the processes that have reported their status, sorted by directory.
  var clusters: [Cluster] {
    // Compare bytes: different encodings of an accent are different directories.
    let members = Dictionary(grouping: self.processes.filter { $0.status != nil }) { Array($0.directory.utf8) }
    return members.sorted { $0.key.lexicographicallyPrecedes($1.key) }.compactMap { _, processes in
      // A revoked node may have the highest term, but does not speak for the cluster.
      let valid: [Process] = processes.filter { !self.revokedNodes.contains($0.name) }
      let statuses = (valid.isEmpty ? processes : valid).compactMap(\.status)
      guard let directory = processes.first?.directory,
        let view = statuses.max(by: { Self.statusRank($0) < Self.statusRank($1) })
      else { return nil }
      let voters = view.members.filter { $0.vote != .learner }
      let answeringMemberIDs = Set(statuses.map(\.member))
      let heard = voters.filter { member in
        guard view.role == .leader else {
          return answeringMemberIDs.contains(member.member) || member.member == view.leader.member
        }
        let limit =
          answeringMemberIDs.contains(member.member)
          ? Self.memberSilenceMillisecondsMax : Self.unreachableHereSilenceMillisecondsMax
        return member.member == view.member || member.progress.silenceMs <= limit
      }
      return Cluster(
        directory: directory, view: view, voters: voters, reachableVoters: heard,
        answeringMemberIDs: answeringMemberIDs,
        rolledBackMembers: statuses.filter { $0.isRolledBack && $0.incarnation == view.incarnation })
    }
  }

  /// Ranks statuses: the latest incarnation first, then the leader, then the most up-to-date process.
  private static func statusRank(
    _ status: Blocktree_V1_ClusterServiceGetStatusResponse
  ) -> (UInt64, Int, UInt64, UInt64) {
    (status.incarnation, status.role == .leader ? 1 : 0, status.term, status.lastLogIndex)
  }
}
