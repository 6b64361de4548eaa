// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Filesystem
internal import Inodes
internal import Replication
internal import Sectors
internal import Support
internal import Trust

/// Keeps the data about the clusters above a delegated directory up to date: the permissions of directories, and the
/// processes. It also learns the owner of the directory, who owns the cluster's superblock.
struct ParentWatch: Sendable {
  let parent: ParentCluster
  let cluster: SectorCluster
  let filesystem: FilesystemParts?
  let ancestors: AncestorCache
  let processes: ProcessCache
  let copies: ParentCache
  /// The identity of this process, which writes the superblock when it leads.
  let identity: NodeDirectory.Identity
  let incarnations: KnownIncarnations
  let jobs: JobMonitor

  private static let interval: Duration = .seconds(1)
  /// The known processes are looked up again once in this many rounds.
  private static let roundsPerProcessUpdate = 10
  /// A parent that answers is asked more often, because a script can replace its nodes within seconds.
  private static let roundsPerParentUpdate: Int = 2
  /// The ancestors' records are written to the disk once in this many rounds, if they have changed.
  private static let roundsPerParentCacheWrite = 5
  private static let roundsPerReclaim: Int = 2

  func run() async {
    var written: PersistedAncestors?
    await Worker("watching the parent cluster", every: Self.interval, startsAtOnce: true).run {
      await self.runRound($0.number, &written)
    }
  }

  private func runRound(_ round: Int, _ written: inout PersistedAncestors?) async {
    await self.filesystem?.core.refreshAncestorsIfUsed()
    if round % Self.roundsPerProcessUpdate == 0 {
      await self.processes.updateProcesses(above: self.parent)
      await self.jobs.attempt("reaching the parent cluster") { try self.requireCurrentParent() }
      // Refresh the records even without calls, so that the copies on the disk stay up to date.
      await self.jobs.attempt("reading the directories above") { try await self.ancestors.refresh() }
      // The owners of the home and the root directory may operate the cluster.
      self.cluster.roles.noteHomeAttributes(from: self.ancestors)
      await self.jobs.attempt("creating the superblock") { try await self.createSuperblockIfMissing() }
    } else if round % Self.roundsPerParentUpdate == 0, let cluster = self.parent.home.ancestors.last,
      self.processes.knownProcesses.hasCurrentList(of: cluster.path)
    {
      await self.processes.updateProcesses(in: cluster.path, asking: try? await self.parent.volume())
    }
    if round % Self.roundsPerReclaim == 0 {
      await self.jobs.attempt("returning its directory") { try await self.requireNoUnfinishedDrain() }
      await self.jobs.attempt("reattaching the site") {
        guard self.cluster.isLeading, !self.cluster.isRetired, let home = self.ancestors.records.first,
          home.attributes.part.servedByGeneration != self.cluster.generation
        else { return }
        let isInShare: Bool = self.ancestors.records.contains { $0.attributes.part.share != nil }
        try await GenerationClaim.reclaim(for: self.cluster, from: self.parent, isInShare: isInShare, self.identity)
      }
    }
    if round % Self.roundsPerParentCacheWrite == 0 {
      if let filesystem {
        await self.copies.write(filesystem, after: &written)
      } else {
        let known = self.ancestors.records
        let copies = known.isEmpty ? nil : PersistedAncestors(records: known, content: nil, links: [:])
        await self.copies.write(copies, after: &written)
      }
    }
  }

  /// A site cannot tell an abandoned restore from a former member that has returned, so the operator must decide.
  private func requireCurrentParent() throws {
    guard let cluster = self.parent.home.ancestors.last, self.incarnations.wasLastAnswerOutdated(from: cluster.path),
      let warrant = self.incarnations.warrant(of: cluster.path)
    else { return }
    throw NodeError.restoreFailed(
      "the nodes of \(cluster.path) that answer have the data from before the restore or recovery of \(warrant.process); "
        + "start the restored node, or restart this node if you have given that restore up")
  }

  /// Throws while the parent still sends callers to a retired cluster.
  private func requireNoUnfinishedDrain() async throws {
    let own: Generation = self.cluster.generation
    guard self.cluster.isRetired, self.ancestors.records.first?.attributes.part.servedByGeneration == own,
      try await self.parent.homeRecord().attributes.part.servedByGeneration == own
    else { return }
    throw NodeError.restoreFailed("the drain is unfinished; run 'btrpc node drain \(self.parent.home.path) --wait'")
  }

  /// Creates the cluster's superblock, if this member leads. If that fails, it is retried after the next lookup of
  /// processes.
  private func createSuperblockIfMissing() async throws {
    let replica = self.cluster.replica
    guard let home = self.ancestors.records.first, replica.leader == replica.member else { return }
    let credential = self.identity.credential
    try await self.cluster.createSuperblockIfMissing(
      owner: home.attributes.part.rules.owner, by: credential,
      RecordSigner(
        key: self.identity.keys.signing, chainDigest: credential.chainDigest, cache: self.cluster.signatures),
      contentID: Filesystem.randomContentID(), time: WallClock.nanoseconds())
  }
}

extension CallerRoles {
  /// Passes the present copies of the home's and the root directory's attributes to the cluster, if there are any.
  func noteHomeAttributes(from ancestors: AncestorCache) {
    let records = ancestors.records
    guard let home = records.first else { return }
    self.noteHomeAttributes(home.attributes.part, root: records.last?.attributes.part)
  }
}
