// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import BlocktreeSchema
internal import Filesystem
internal import GRPCCore
internal import Inodes
internal import Logging
internal import NIOPosix
internal import Raft
internal import Replication
internal import SectorStore
internal import Sectors
internal import Support
internal import Transport
internal import Trust

extension Node {
  /// Makes the services for other members.
  func memberHandlers(
    _ parts: MemberComponents, _ context: NodeContext, _ shutdown: RecoveryWarrantHandler
  ) -> [any RegistrableRPCService] {
    let (cluster, inbox) = (parts.sectors, parts.inbox)
    let identity: @Sendable () -> MemberIdentity? = { MemberIdentity(of: cluster, context.run) }
    var configuration = MemberServiceHandler.Dependencies(
      generation: cluster.generation.rawValue, store: cluster.store.configuration, identity: identity,
      admits: { cluster.roles.isMember($0) },
      knownMembers: KnownMembers(member: { cluster.members.member(at: $0) }, path: { cluster.members.path(of: $0) }),
      incarnations: parts.incarnations, run: context.run)
    configuration.admissionRevision = { cluster.credentials.revision }
    configuration.release = { path, member in
      try await cluster.storeReleases.permitDamagedStoreRelease(path, member: member)
    }
    let notice: RestoreNotice = RestoreNotice(
      cluster: cluster, incarnations: parts.incarnations, run: context.run, dialer: parts.dialer)
    configuration.checkRestore = { await notice.receive(warrant: $0, credentialFile: $1) }
    // A revoked member may still send messages, but no snapshot that would replace this process's store.
    var snapshots = configuration
    snapshots.admits = { cluster.roles.isMember($0) && !inbox.isRefusedAsLeader(cluster.members.member(at: $0.path)) }
    let advertised: [String] = (self.configuration.advertise ?? []).prefix(NetworkAddress.countMax).map { "\($0)" }
    return [
      RepairServiceHandler(cluster),
      ClusterServiceHandler(
        cluster, upkeep: parts.scrub, transfers: parts.transfers, jobs: context.jobs, release: Release.name,
        reportKeys: { [directory = self.directory, filesystem = parts.filesystem] status in
          let keyFile: String? = directory.fileWithRootKey(cluster.verifier.root.verifyingKey)
          (status.hasRootKey_p, status.rootKeyFile) = (keyFile != nil, keyFile ?? "")
          status.strayKeys = await filesystem?.keyHolders.report() ?? []
        },
        outdatedNodes: context.network.links.registry.outdatedNodes, clock: { WallClock.milliseconds() }
      ) { warrant in
        try await context.pool.runIfActive { try shutdown.beginRecovery(warrant) { inbox.stopReplica() } }
      },
      BackupServiceHandler(cluster, addresses: ("\(self.configuration.listen)", advertised)) { [logger = self.logger] in
        logger.warning("a backup may lack recent changes: this node could not catch up with a leader in time")
      },
      MemberServiceHandler(configuration, receiver: parts.inbox.callbacks),
      self.snapshotReceiver(
        parts.storage.storeLocation, context.end, snapshots, parts.incarnations, store: cluster.store,
        wants: { index, term in cluster.replica.lacksEntry(index, term: term) },
        hardState: {
          // Stop the member before its state is read: it must not vote or acknowledge afterwards, because the new store
          // would not know. Stopping waits for a thread.
          await WorkerThread.run { cluster.replica.stop() }
          let state = cluster.replica.hardState
          return LogTermAndVote(term: state.term.rawValue, vote: state.vote?.rawValue)
        }),
    ]
  }

  /// Makes the service that receives a snapshot of another member, and restarts the node with it.
  func snapshotReceiver(
    _ place: StoreLocation, _ end: StopOrRestartRequest, _ member: MemberServiceHandler.Dependencies,
    _ incarnations: IncarnationGuard, store: SectorStore? = nil,
    wants: @escaping @Sendable (StoreLogIndex, UInt64) -> Bool,
    hardState: @escaping @Sendable () async -> LogTermAndVote
  ) -> any RegistrableRPCService {
    let (hasStore, logger) = (place.hasStore, self.logger)
    var configuration = SnapshotImporter.Configuration(
      directory: place.incomingStorePath, store: member.store, files: self.files, wants: wants,
      hardState: hardState,
      installed: { _ in
        if hasStore { logger.info("replacing the store with a snapshot, because this member was too far behind") }
        end.request(.newStoreReady)
      })
    configuration.takesAnySectorSize = !hasStore
    configuration.presentStore = store
    // The snapshot is incomplete, but the member has stopped already. So restart it with its present store.
    configuration.abandoned = { end.request(.newStoreReady) }
    let inbox = SnapshotImporter(configuration)
    return SnapshotServiceHandler(
      SnapshotServiceHandler.Dependencies(
        identity: member.identity, admits: member.admits, knownMembers: member.knownMembers, inbox: { inbox },
        incarnations: incarnations))
  }
}
