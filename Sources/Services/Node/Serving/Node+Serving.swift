// SPDX-License-Identifier: Apache-2.0

internal import Filesystem
internal import Inodes
internal import Logging
internal import NIOPosix
internal import Raft
internal import Replication
internal import SectorStore
internal import Sectors
internal import ServiceLifecycle
internal import Transport
internal import Trust

// Serving as a member of a cluster: makes all components, and runs them.
extension Node {
  /// Serves until the node must end.
  func serveAsMember(_ context: NodeContext, _ storage: MemberStorage) async throws {
    let store: SectorStore
    switch try await self.openStoreOfLatestIncarnation(context, storage) {
    case .current(let opened): store = opened
    case .leftOut(let warrant): return try await self.waitAsLeftOut(by: warrant, context, storage)
    case .ended: return context.end.request(.warrantReceived)
    }
    let services: [any ServiceLifecycle.Service]
    do {
      services = try await self.makeServicesAsMember(store, context, storage)
    } catch {
      let damage = StoreDamageDetection.findDamage(in: store)
      try? await store.close()
      if let place = StoreDamageDetection.findDamage(in: error) ?? damage { throw NodeError.storeDamaged(place) }
      throw error
    }
    try await self.run(services)
  }

  // MARK: Components

  func openExistingStore(
    _ generation: Generation, _ pool: NIOThreadPool, appliesLog: Bool = false
  ) async throws -> SectorStore {
    let place = self.directory.store(generation: generation.rawValue)
    try OpenFileLimit.require(forStoreAt: place)
    var configuration = StoreConfiguration(generation: generation.rawValue)
    configuration.checkpointThresholdBytes = self.configuration.checkpointBytes
    configuration.readerThreadCount = ThreadCounts.thisMachine.workers
    let (opening, files) = (configuration, self.files)
    let result = try await pool.runIfActive {
      Result { () throws(StoreError) in try SectorStore.open(at: place, opening, files: files, appliesLog: appliesLog) }
    }
    let store: SectorStore
    do { store = try result.get() } catch { throw NodeError.store(place, error) }
    guard store.configuration.generation == generation.rawValue else {
      store.stopWithoutCheckpoint()
      throw NodeError.inconsistent("the store in \(place) is of generation \(store.configuration.generation)")
    }
    if store.mayHaveLostLogEnd {
      self.logger.warning(
        "the end of the log is damaged or was never completed, so the last changes may be lost; check the newest files",
        metadata: ["store": "\(place)"])
    }
    return store
  }

  /// The components of a member.
  struct MemberComponents {
    let store: SectorStore
    let storage: MemberStorage
    let sectors: SectorCluster
    /// The gRPC handler of the sector service. Messages to this service have a handler of their own.
    let sectorHandler: SectorServiceHandler
    /// Nil if the process's credential does not name the filesystem service, or the process was not given the key of
    /// its directory.
    let filesystem: FilesystemParts?
    let parent: ParentCluster?
    /// The records of the home and the directories above it; nil in the root's cluster.
    let ancestors: AncestorCache?
    let connections: MemberConnections
    let incarnations: IncarnationGuard
    let dialer: Dialer
    let inbox: MemberInbox
    let handover: LeadershipHandover
    let scrub: ScrubKeeper
    /// The present and former addresses of this process.
    let ownAddresses: @Sendable () -> Set<NetworkAddress>
    let removal = OwnRemovalState()
    let transfers: SnapshotTransfers = SnapshotTransfers()
  }

  func makeMemberComponents(
    _ store: SectorStore, _ context: NodeContext, _ storage: MemberStorage, _ shutdown: RecoveryWarrantHandler
  ) async throws -> MemberComponents {
    let identity = context.identity
    guard let member = store.configuration.presetMemberID else {
      throw NodeError.inconsistent("the store has no member id")
    }
    let inbox = MemberInbox()
    let dialer = try self.dialer(context)
    let incarnations = IncarnationGuard(
      generation: storage.generation.rawValue, present: try ClusterIncarnation(of: store, root: identity.root),
      root: identity.root, heard: { shutdown.leaveCluster($0) { inbox.stopReplica() } })
    let connections = MemberConnections(
      member: MemberID(member), incarnations: incarnations, run: context.run, dialer: dialer,
      receiver: inbox.callbacks)
    let sectors = try await SectorCluster(
      store: store, generation: Generation(store.configuration.generation),
      sectorSize: store.configuration.sectorSize,
      member: SectorCluster.SigningMember(credential: identity.credential, key: identity.keys.signing),
      verifier: ChainVerifier(root: identity.root), signatures: SignatureCache(), now: WallClock.nanoseconds,
      timing: self.configuration.timing, transport: connections)
    inbox.connect(sectors.replica)
    let source = BlockFetcher(generation: storage.generation.rawValue, dialer: dialer)
    let healer = SectorHealer(
      store: store, peers: { [weak sectors] in sectors.map { SectorHealer.peers(of: $0) } ?? [] },
      fetch: { blocks, peer in try await source.fetch(blocks, from: peer) },
      reportReadDamage: { [logger = self.logger] place in
        logger.warning("a read found damaged data", metadata: ["place": "\(place)"])
      }, catchUp: { [weak sectors] in try await sectors?.replica.catchUpForRead() })
    // Set the healer early, because the first data that the filesystem service reads may be damaged, too.
    sectors.healing.setHealer(healer)
    for file in sectors.credentials.damaged {
      self.logger.error(
        "a credential file is damaged: its owner cannot connect", metadata: ["file": "\(file)"])
    }
    context.network.knownProcesses.credentials = sectors.credentials
    let filesystem = try await self.makeFilesystem(sectors, context)
    let ancestors = await self.ancestorCache(sectors, filesystem, context)
    let handover: LeadershipHandover = LeadershipHandover(
      cluster: sectors, connections: connections, inbox: inbox, run: context.run, logger: self.logger)
    return MemberComponents(
      store: store, storage: storage, sectors: sectors,
      sectorHandler: SectorServiceHandler(
        sectors, traces: self.traces, watch: self.makeSessionOperationObserver(context.metrics)),
      filesystem: filesystem,
      parent: context.parent, ancestors: ancestors, connections: connections, incarnations: incarnations,
      dialer: dialer, inbox: inbox, handover: handover,
      scrub: self.scrubKeeper(sectors, healer, dialer, storage, handover, context),
      ownAddresses: try self.presentAndFormerAddresses(identity, sectors))
  }

  private func scrubKeeper(
    _ sectors: SectorCluster, _ healer: SectorHealer, _ dialer: Dialer, _ storage: MemberStorage,
    _ handover: LeadershipHandover, _ context: NodeContext
  ) -> ScrubKeeper {
    ScrubKeeper(
      cluster: sectors, healer: healer,
      release: DamagedStoreReleaseRequester(
        generation: storage.generation, memberIDInStore: sectors.replica.member, dialer: dialer),
      place: storage.storeLocation, handover: handover, end: context.end, pace: self.configuration.scrub,
      directory: self.directory, jobs: context.jobs, logger: self.logger)
  }

  func makeFilesystem(_ sectors: SectorCluster, _ context: NodeContext) async throws -> FilesystemParts? {
    let identity = context.identity
    guard identity.file.services.contains(.filesystem) else { return nil }
    var home: FilesystemHome?
    if let place = context.home {
      home = place.filesystemHome(try StoredNodeState(readingFrom: self.directory.stateFile), identity)
      if home == nil {
        self.logger.error("this node has the filesystem service, but not the key of its directory: certify it again")
        return nil
      }
    }
    let network = context.network
    let parent = context.home?.ancestors.last?.path
    let filesystem = try await FilesystemParts(
      sectors: sectors, identity: identity.credential, keys: identity.keys, pool: context.pool, home: home,
      volumes: network.volumes,
      neighbours: RemoteLookups(
        parent: { parent.flatMap { network.knownProcesses.redirection(to: $0) } },
        credential: { await network.knownProcesses.verifiedCredentialFile(of: $0, sectors.verifier) },
        confirmsAbsence: { try await network.knownProcesses.confirmAbsence?($0) ?? false },
        history: {
          guard let read = network.knownProcesses.readHistory else { throw SectorError.notServing }
          return try await read($0)
        },
        freeByteCount: { await network.freeByteCount(of: $0) },
        isServing: { await network.isServing($0) },
        leaveSite: { node, generation, directory in
          // A key-isolated site removes the credentials of its nodes itself.
          if generation == sectors.generation { return try await sectors.removeSiteMember(node) }
          return try await network.volumes.removeSiteMember(node, of: generation, directory: directory)
        }),
      now: WallClock.nanoseconds)
    if let home = context.home {
      await self.parentCache(of: home, context).restore(to: filesystem)
      sectors.roles.noteHomeAttributes(from: filesystem.core.ancestors)
    }
    // Other filesystem services may still be running uploads. So remove unfinished ones only if the cluster has no
    // other service. Gateways and processes of directories below may write to this cluster, too.
    let others = sectors.credentials.all.filter { process in
      process.path != identity.credential.path && process.credential.claims.services.contains(.filesystem)
    }
    if others.isEmpty, sectors.replica.status.membership.members == [sectors.replica.member] {
      let removed = try await filesystem.collector.removeAbandonedUploads(olderThan: 0)
      if removed > 0 {
        self.logger.info("removed unfinished files of the last run", metadata: ["count": "\(removed)"])
      }
    }
    return filesystem
  }

  /// Returns the filesystem service's cache of the directories above, or makes and restores one if the member has no
  /// such service. Lends the cache to the sector service. Returns nil in the root's cluster.
  private func ancestorCache(
    _ sectors: SectorCluster, _ filesystem: FilesystemParts?, _ context: NodeContext
  ) async -> AncestorCache? {
    guard let home = context.home else { return nil }
    let ancestors =
      filesystem?.core.ancestors
      ?? AncestorCache(home: home.directory, below: home.ancestors, member: sectors, volumes: context.network.volumes)
    if filesystem == nil, let copies = await self.parentCache(of: home, context).read() {
      ancestors.restore(copies.homeAndAncestorRecords)
      sectors.roles.noteHomeAttributes(from: ancestors)
    }
    // The reference is weak, because the cache refers to the cluster.
    sectors.provideAncestorAttributes { [weak ancestors] in await ancestors?.directoryAttributes() }
    return ancestors
  }

  func dialer(_ context: NodeContext) throws -> Dialer {
    Dialer(
      try context.identity.transportSecurity(), group: context.eventLoops.next(),
      limits: MemberLimits.transport(self.configuration.limits),
      broker: context.network.links.broker, links: context.network.links.registry)
  }

  /// Makes the services of a member, after the check that no other process runs with its identity.
  private func makeServicesAsMember(
    _ store: SectorStore, _ context: NodeContext, _ storage: MemberStorage
  ) async throws -> [any ServiceLifecycle.Service] {
    let health = HealthState()
    let shutdown = RecoveryWarrantHandler(
      warrantFile: storage.warrantFile, process: context.identity.credential.path,
      member: store.configuration.presetMemberID, health: health, end: context.end, logger: self.logger)
    let parts = try await self.makeMemberComponents(store, context, storage, shutdown)
    if let home = context.home, parts.sectors.isRetired {
      self.logger.warning(
        """
        the directory was taken back from this node, which stores no new files: remove the node, or issue a new \
        credential for it to hand the directory over again
        """,
        metadata: ["directory": "\(home.path)", "generation": "\(storage.generation)"])
    }
    let own = context.identity.credential
    // Look for a duplicate before other processes learn of this one. The winner of a claim is the first process of its
    // generation, and would only wait for its own socket to answer.
    if context.socketOfWonClaim == nil {
      try await DuplicateProcessWatch.requireNoDuplicate(own, at: parts.ownAddresses(), parts.dialer)
    }
    let clients = self.clientComponents(parts, context)
    await clients.admissionPriorities.refreshDirectoryOwners()
    return try self.makeServices(
      ServerComponents(
        health: health, member: parts, clients: clients,
        memberHandlers: self.memberHandlers(parts, context, shutdown),
        // Refuse a principal whose credential file should be stored here but is missing. If another cluster stores the
        // file, it is asked with the first call.
        admits: { [sectors = parts.sectors, credentials = parts.sectors.credentials] in
          credentials.noteCertificate($0)
          return $0.keyID == own.keyID || credentials.confirms($0)
            || !sectors.roles.isAuthoritativeForCredential($0.path)
        }), context)
  }

  private func clientComponents(_ parts: MemberComponents, _ context: NodeContext) -> ClientFacingComponents {
    let (identity, sectors) = (context.identity, parts.sectors)
    let addresses = self.configuration.advertise ?? identity.file.addresses
    return self.clientFacingComponents(
      context,
      NodeDiscovery(sectors, parts.filesystem, context.network, parent: parts.parent, ancestors: parts.ancestors),
      parts.filesystem, member: parts, needs: ConnectionPriorities(sectors, parts.filesystem),
      // Other clusters store the credential files of remote principals.
      marks: {
        sectors.credentials.entry($0)?.credential.claims.services
          ?? sectors.remotePrincipals.remotePrincipal(at: $0)?.services
      },
      startFrom: { [known = context.network.knownProcesses, home = context.home?.path ?? .root] in
        // Use the published addresses, because the process may have moved since it was certified.
        let published = known.credentials?.entry(identity.credential.path)?.credential.addresses?.addresses.addresses
        return known.startingPointsForNewProcess(home: home, own: (identity.credential.path, published ?? addresses))
      })
  }
}
