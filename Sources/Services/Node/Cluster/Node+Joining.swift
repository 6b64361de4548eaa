// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Inodes
internal import Logging
internal import Raft
internal import SectorStore
internal import Sectors
internal import ServiceLifecycle
internal import Support
internal import Trust

// Waiting for a store.
extension Node {
  /// Waits until the cluster makes this process a member and sends it a snapshot.
  func serveWithoutStore(_ context: NodeContext, _ storage: MemberStorage) async throws {
    let restore: UnfinishedRestore = UnfinishedRestore(path: storage.storeLocation.restoringStorePath)
    if restore.exists { throw NodeError.unfinishedRestore(restore.path) }
    // A store without its header is damaged, and an only member would wait forever for a new one.
    if storage.storeLocation.hasIndex, MemberListFile.listsNoOtherMember(self.directory) {
      throw NodeError.store(storage.storeLocation.path, .io(.notFound))
    }
    let identity = context.identity
    let own = identity.credential.path
    // A copy whose store was set aside as outdated would wait forever, and keep publishing its address.
    try await DuplicateProcessWatch.requireNoDuplicate(
      identity.credential, at: try self.addressesInFiles(identity), try self.dialer(context))
    // Admit each process of the same directory. Without a store, this process cannot know which of them were removed.
    let (ownKey, run) = (identity.credential.keyID, context.run)
    let admits: @Sendable (VerifiedCredential) -> Bool = {
      // A copy with a store is looking for duplicates. It goes on, even if it has started later.
      if $0.keyID == ownKey { run.stopIfEarlierDuplicate(0) }
      return $0.kind == .process && $0.path != own && $0.path.parent == own.parent
    }
    // Also serve the processes above this one. They direct callers here over the connections that it keeps to them.
    let serves: @Sendable (VerifiedCredential) -> Bool = {
      $0.keyID == ownKey
        || $0.kind == .process && $0.path != own && $0.directory.isSameOrAncestor(of: identity.credential.directory)
    }
    var store = StoreConfiguration(generation: storage.generation.rawValue)
    let member = UInt64.random(in: 1 ... .max)
    store.presetMemberID = member
    let incarnations = IncarnationGuard(
      generation: storage.generation.rawValue, present: ClusterIncarnation(try storage.warrantFile.read()),
      root: identity.root, hasStore: false,
      heard: { warrant in
        // Ignore errors, because the other members send the warrant again.
        _ = WorkerThread.start { try? storage.warrantFile.writeIfNewer(warrant) }
      })
    let configuration = MemberServiceHandler.Dependencies(
      generation: storage.generation.rawValue, store: store,
      identity: {
        MemberIdentity(
          generation: storage.generation.rawValue, member: MemberID(member), incarnation: GroupIncarnation(0),
          lastLogIndex: .zero, run: context.run.id)
      }, admits: admits, knownMembers: .none, incarnations: incarnations, run: context.run)
    let services = try self.makeServices(
      ServerComponents(
        health: HealthState(),
        memberHandlers: [
          MemberServiceHandler(configuration, receiver: MemberInbox().callbacks),
          self.snapshotReceiver(
            storage.storeLocation, context.end, configuration, incarnations, wants: { _, _ in true },
            hardState: { LogTermAndVote() }),
        ], mayConnect: serves), context)
    self.reportWaiting(
      "this node has no store yet: waiting to become a member of the cluster, and to receive its data",
      metadata: ["process": "\(own)"])
    // Keep waiting, because the list may be outdated.
    if MemberListFile.listsNoOtherMember(self.directory) {
      self.logger.error(
        "no other member is known, so no data may come: put the store back, or stop this node and restore a backup",
        metadata: ["command": "btnode restore --dir \(ShellWord.quoted(self.directory.path)) --from BACKUPS"])
    }
    try await self.run(services + [DuplicateProcessStop(own: own, run: run)])
  }
}
