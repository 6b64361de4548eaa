// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Filesystem
internal import FoundationEssentials
private import Glibc
private import Inodes
internal import Logging
internal import NIOPosix
internal import SectorStore
internal import Sectors
internal import ServiceLifecycle
internal import Support
internal import Trust

extension Node {
  /// The store's relation to the latest known incarnation.
  enum StoreStanding {
    case current(SectorStore)
    /// A restore has left the store out. It stays in place, because it may have newer data.
    case leftOut(by: RecoveryWarrant)
    /// The store was set aside, or was rolled back and other members have newer data.
    case ended
  }

  /// Opens the store, if it belongs to the latest incarnation of the cluster that this process knows of.
  ///
  /// A warrant that names this very store begins the next incarnation with it, but only once. After the recovery of
  /// another member, the store is set aside, and the process returns as a new member.
  func openStoreOfLatestIncarnation(_ context: NodeContext, _ storage: MemberStorage) async throws -> StoreStanding {
    let store = try await self.openExistingStore(storage.generation, context.pool)
    let (member, own) = (store.configuration.presetMemberID, context.identity.credential.path)
    let record: IncarnationRecord = .init(
      self.directory, root: context.identity.root, generation: storage.generation.rawValue)
    let warrant: RecoveryWarrant?
    let isLeftOut: Bool
    do {
      try RestoreJournal(self.directory).discard()
      let present = try ClusterIncarnation(of: store, root: context.identity.root)
      if let begun = present.warrant, begun.process == own, begun.member == member { self.noteCompletedRecovery(begun) }
      // A full disk must not prevent a start. The next one tries again.
      try? record.note(present.warrant)
      let known = ClusterIncarnation(try storage.warrantFile.read())
      warrant = known.supersedes(present) ? known.warrant : nil
      isLeftOut = try warrant?.leavesOut(store, root: context.identity.root) ?? false
    } catch {
      store.stopWithoutCheckpoint()
      throw error
    }
    guard let warrant else { return .current(store) }
    store.stopWithoutCheckpoint()
    if isLeftOut { return .leftOut(by: warrant) }
    guard warrant.process == own, warrant.member == member else {
      let path = try storage.storeLocation.setStoreAside("superseded")
      self.logger.critical(
        """
        the cluster was recovered without this store: it is set aside, and the node joins again as a new member; \
        the store may have changes that the cluster lacks
        """,
        metadata: Self.metadata(warrant, ["store": "\(path)"]))
      return .ended
    }
    let completed = try StoredNodeState(readingFrom: self.directory.stateFile).completedRecovery
    guard completed != IncarnationRecord.digest(of: warrant) else {
      // Without other members, the process cannot get the newer data by joining again.
      if MemberListFile.listsNoOtherMember(self.directory) {
        throw NodeError.inconsistent(
          """
          \(storage.storeLocation.path) is older than the recovery that began with it, so its disk was rolled back, \
          and the cluster has no other node: use 'btnode restore --set-aside'; or, to continue with \
          the older data, remove "completedRecovery" from \(self.directory.stateFile)
          """)
      }
      // The other members of the new incarnation have continued since then, so it must not begin again.
      context.end.request(.storeRolledBack)
      return .ended
    }
    try await self.recover(warrant, context, storage)
    self.noteCompletedRecovery(warrant)
    try? record.note(warrant)
    return .current(try await self.openExistingStore(storage.generation, context.pool))
  }

  /// Refuses all calls until the node must end. Only the operator can choose between the restore and this store.
  func waitAsLeftOut(by warrant: RecoveryWarrant, _ context: NodeContext, _ storage: MemberStorage) async throws {
    var components: ServerComponents = ServerComponents(health: HealthState())
    components.refusal = LeftOutService(process: context.identity.credential.path, warrant: warrant)
    let services: [any ServiceLifecycle.Service] = try self.makeServices(components, context)
    let advice: String =
      "the cluster was restored without this node, which keeps its store, and does not serve; to accept the restore, "
      + "stop this node, run 'btnode rejoin --dir \(ShellWord.quoted(self.directory.path))', and start it again; to "
      + "give up the restore, stop \(warrant.process) and the nodes that have rejoined it for good, delete the file "
      + "\(storage.warrantFile.path), and restart this node; delete lives.json in each profile that has used the "
      + "restored node, and mount its folders again; then remove the stopped nodes with 'btrpc node "
      + "remove', and add new ones"
    self.reportWaiting("\(advice)", level: .critical, metadata: Self.metadata(warrant))
    try await self.run(services)
  }

  /// Stores outside of the store that its recovery is complete. If that fails, the next start tries again.
  private func noteCompletedRecovery(_ warrant: RecoveryWarrant) {
    do {
      try StoredNodeState.update(in: self.directory) { $0.completedRecovery = IncarnationRecord.digest(of: warrant) }
    } catch {
      self.logger.warning("the end of the recovery was not written", metadata: ["error": "\(error)"])
    }
  }

  /// Makes the store the only member of its cluster's next incarnation, with everything that is in its log. A crash
  /// during the recovery is harmless: each start repeats it until it is complete, and the process serves nothing
  /// before.
  private func recover(_ warrant: RecoveryWarrant, _ context: NodeContext, _ storage: MemberStorage) async throws {
    self.logger.critical(
      "recovering: this node becomes the only member of its cluster, with everything in its log",
      metadata: Self.metadata(warrant))
    let store = try await self.openExistingStore(storage.generation, context.pool, appliesLog: true)
    do {
      if try ClusterIncarnation(of: store, root: context.identity.root).warrant == warrant {
        // An earlier start has done everything except for this last step.
        try await store.checkpoint()
      } else {
        let log = store.recoveredLog
        let term = max(log.hardState.term, log.appliedTerm) + Self.recoveryTermGap
        try await ClusterRecovery.makeStoreSoleMember(
          store, as: context.identity.credential.path, term: term, warrant: warrant)
        try await RestoredAccess.reviewKeyHolders(in: store, term: term, at: WallClock.nanoseconds())
      }
      try await store.close()
    } catch {
      store.stopWithoutCheckpoint()
      throw error
    }
    self.logger.notice("recovered", metadata: Self.metadata(warrant))
  }

  /// Added to the term at a recovery. Members of the earlier incarnation may still write entries to their logs, and
  /// none of these may have the same index and term as an entry of this incarnation.
  private static let recoveryTermGap: UInt64 = 1 << 20

  static func metadata(_ warrant: RecoveryWarrant, _ more: Logger.Metadata = [:]) -> Logger.Metadata {
    more.merging(["incarnation": "\(warrant.incarnation)", "survivor": "\(warrant.process)"]) { first, _ in first }
  }
}

extension RecoveryWarrant {
  /// Whether the warrant ends a store's incarnation with a member that the store has never known, as a restore does.
  func leavesOut(_ store: SectorStore, root: RootCertificate) throws(StoreError) -> Bool {
    guard self.member != store.configuration.presetMemberID,
      self.supersedes(try ClusterIncarnation(of: store, root: root).warrant)
    else { return false }
    return try !ClusterRecovery.hasRecorded(member: self.member, in: store)
  }
}

/// Handles recovery warrants while a node serves: it stores them, and restarts the node.
struct RecoveryWarrantHandler: Sendable {
  let warrantFile: RecoveryWarrantFile
  /// The path of this process.
  let process: TreePath
  /// The member id in the store of this process.
  let member: UInt64?
  let health: HealthState
  let end: StopOrRestartRequest
  let logger: Logger

  /// Ends this process's part in the cluster, after another member has shown a later incarnation. From now on the
  /// process acknowledges nothing, and answers no call that needs the cluster.
  ///
  /// - Parameter stop: ends this member's part in the consensus. Blocks.
  func leaveCluster(_ warrant: RecoveryWarrant, stop: @escaping @Sendable () -> Void) {
    // Do not store the warrant if it names this very store. The next start would begin the incarnation a second time,
    // with older data and without the members that it has now.
    guard warrant.process != self.process || warrant.member != self.member else {
      self.health.set(isServing: false)
      let isStarted = WorkerThread.start {
        stop()
        self.end.request(.storeRolledBack)
      }
      if !isStarted { self.end.request(.storeRolledBack) }
      return
    }
    self.logger.critical(
      """
      the cluster was recovered or restored without this node, which is no longer a member
      """,
      metadata: Node.metadata(warrant))
    self.health.set(isServing: false)
    let isStarted = WorkerThread.start {
      stop()
      // Store the warrant first. Otherwise the node would restart with the old store.
      while self.end.reason != .stop {
        do throws(NodeError) {
          try self.warrantFile.writeIfNewer(warrant)
          break
        } catch {
          self.logger.critical("the warrant of the recovery cannot be stored", metadata: ["error": "\(error)"])
          _ = sleep(1)
        }
      }
      self.end.request(.warrantReceived)
    }
    // Another member will show the warrant again after the next start.
    if !isStarted { self.end.request(.stop) }
  }

  /// Begins a recovery with a warrant that is valid for this member. Blocks.
  func beginRecovery(_ warrant: RecoveryWarrant, stop: () -> Void) throws(NodeError) {
    // From now on, messages of other members are ignored.
    stop()
    defer { self.end.request(.warrantReceived) }
    try self.warrantFile.writeIfNewer(warrant)
  }
}
