// SPDX-License-Identifier: Apache-2.0

internal import Filesystem
internal import Inodes
internal import Logging
internal import Relay
internal import Replication
internal import Sectors
internal import ServiceLifecycle
internal import Support
internal import Transport
internal import Trust

// The services that a process runs. Add a service here.
extension Node {
  /// Makes the server and all services of a process, in the order of their dependencies. In a member, the first one
  /// closes the store.
  func makeServices(_ components: ServerComponents, _ context: NodeContext) throws -> [any ServiceLifecycle.Service] {
    let (member, clients) = (components.member, components.clients)
    // The services that ran before a restart may have had other jobs.
    context.jobs.clearAll()
    let server = try self.makeServer(components, context)
    var services: [any ServiceLifecycle.Service] = []
    let deadline = member.map {
      StopDeadline(
        replica: $0.sectors.replica, connections: server.transport.connections,
        gracePeriod: self.configuration.gracePeriod, pool: context.pool, logger: self.logger)
    }
    if let member, let deadline {
      services.append(
        StoreSupervisor(
          store: member.store, replica: member.sectors.replica, health: components.health, logger: self.logger))
      services.append(deadline)
    }
    services += self.metricsServices(server)
    if let filesystem = components.filesystem {
      services.append(OverloadWarning(counts: filesystem.core.overload, logger: self.logger))
    }
    if let member { services.append(BackgroundJob(name: "MemberConnectionService") { await member.connections.run() }) }
    if let clients { services += self.credentialMonitoringServices(clients, server) }
    // A process that waits for a store needs this, too: perhaps its present credential is the reason.
    services.append(
      CertificateWatch(
        credential: context.identity.credential, directory: self.directory, end: context.end, logger: self.logger))
    services.append(self.makeCallAnsweringService(server))
    if let member { services += self.memberMaintenanceServices(member, server) }
    if let gateway = components.gateway {
      services.append(GatewayClusterWatch(components: gateway, end: context.end, logger: self.logger))
      services.append(
        SiteEntryRepair(scan: SiteEntryScan(gateway.filesystem.core), jobs: context.jobs, logger: self.logger))
      services.append(TrashCleanup(filesystem: gateway.filesystem, jobs: context.jobs, logger: self.logger))
    }
    services += [self.addressPublisher(server), self.outboundLinkService(server)]
    services.append(
      context.network.links.relayService(pool: context.network.pool, drainTime: self.configuration.gracePeriod / 2))
    if let clients {
      services.append(
        AdvertisedAddressCheck(
          own: context.identity.credential, pool: context.network.pool, listeningTransport: server.transport,
          advertisedAddresses: server.dialableAddresses, logger: self.logger))
      if let member { services.append(LeadershipHandover(replica: member.sectors.replica)) }
      // The streams of messages must end before the server waits for open calls.
      services.append(
        BackgroundJob(name: "MessageHubService") {
          await clients.hub.waitUntilEnding()
        } end: { [gracePeriod = self.configuration.gracePeriod] in
          await clients.hub.drain(within: gracePeriod)
          await clients.hub.end()
        })
      // This is one of the first services to end, because releasing locks needs the earlier ones.
      if let openFiles = clients.openFiles {
        services.append(
          BackgroundJob(name: "OpenFileService") {
            await openFiles.run()
          } end: {
            await openFiles.end()
          })
      }
    }
    // The last to start, and so the first to end.
    return services + [ShutdownWatch(end: context.end, deadline: deadline)]
  }

  private func makeCallAnsweringService(_ server: NodeServer) -> CallServing {
    let (context, process) = (server.context, server.context.identity.credential.domainPath)
    let isReady = server.components.clients != nil
    return CallServing(
      server: server.server, transport: server.transport, health: server.components.health, listen: context.listen,
      process: process, logger: self.logger,
      whenReady: {
        if isReady { context.whenReady(ReadinessReport(domain: process.domain, process: process.path, addresses: $0)) }
      })
  }

  /// Makes the services that watch this process's credential, and those of its clients.
  private func credentialMonitoringServices(_ clients: ClientFacingComponents, _ server: NodeServer)
    -> [any ServiceLifecycle
    .Service]
  {
    let (own, network) = (server.context.identity.credential, server.context.network)
    return [
      OutboundDiscoveryQueries(discovery: clients.discovery),
      PeerRefusalWatch(
        own: own, pool: network.pool, knownProcesses: network.knownProcesses,
        hasLeader: { [replica = server.components.member?.sectors.replica] in replica?.leader != nil },
        logger: self.logger),
      BackgroundJob(name: "AdmissionPriorityUpdater") {
        await PeriodicJob.run(every: .seconds(2), startsAtOnce: true) { _ in
          await clients.admissionPriorities.refreshDirectoryOwners()
        }
      },
      RevokedConnectionCleanup(
        connections: server.transport.connections, reverseConnections: network.links.reverseConnections,
        revocationCheck: clients.discovery.revocation,
        logger: self.logger),
    ]
  }

  /// Makes the services that maintain the cluster, the store and the files of a member.
  private func memberMaintenanceServices(_ member: MemberComponents, _ server: NodeServer) -> [any ServiceLifecycle
    .Service]
  {
    let (cluster, run, jobs) = (member.sectors, server.context.run, server.context.jobs)
    var services: [any ServiceLifecycle.Service] = [
      DuplicateProcessWatch(
        own: server.context.identity.credential, run: run, dialer: member.dialer,
        identity: { MemberIdentity(of: cluster, run) }, addressesToCheck: member.ownAddresses,
        listeningTransport: server.transport,
        logger: self.logger),
      AcknowledgementRecording(replica: cluster.replica),
      StaleLockCleanup(cluster: cluster, jobs: jobs, logger: self.logger),
      AbandonedUploadCleanup(cluster: cluster, jobs: jobs, logger: self.logger),
      BackgroundJob(name: "QuotaCounting") { await cluster.quotas.runQuotaCounting(jobs) },
      FormerCredentialKeeper(
        cluster: cluster,
        file: FormerCredentialListFile(
          path: self.directory.formerCredentials(generation: member.storage.generation.rawValue)),
        jobs: jobs, logger: self.logger, trust: server.context.network.trust),
      MembershipKeeper(
        cluster: cluster, connections: member.connections, incarnations: member.incarnations, run: run,
        dialer: member.dialer, transfers: member.transfers,
        members: MemberListFile(self.directory, jobs: jobs, logger: self.logger), logger: self.logger),
      ViolationWatch(cluster: cluster, end: server.context.end, logger: self.logger),
      KeylessLeaderHandover(
        cluster: cluster, connections: member.connections, inbox: member.inbox, ownRun: run, logger: self.logger),
      AbandonedImportCleanup(cluster: cluster, location: member.storage.storeLocation, jobs: jobs, logger: self.logger),
      member.scrub,
    ]
    if member.parent == nil {
      services.append(
        RelayDependency(
          own: cluster.memberPath, members: cluster.members, links: server.context.network.links, dialer: member.dialer)
      )
    }
    if let parent = member.parent { services += self.parentClusterServices(member, parent, server) }
    if let filesystem = member.filesystem {
      services += [
        MarkedInodeCleanup(cluster: cluster, filesystem: filesystem, jobs: jobs, logger: self.logger),
        SiteEntryRepair(scan: SiteEntryScan(filesystem.core), jobs: jobs, logger: self.logger),
        BackgroundJob(name: "BackgroundTaskService") { await filesystem.taskRunner.runTasks(jobs) },
        BackgroundJob(name: "RenewedCertificates") { [own = server.context.identity.credential] in
          await PeriodicJob.run(every: .seconds(1)) { round in
            // No handshake shows a node its own certificate. Note it again each minute, in case storing it has failed.
            if round % 60 == 0 { cluster.credentials.noteCertificate(own) }
            await filesystem.credentials.own.storeNotedRenewals()
          }
        },
        TrashCleanup(filesystem: filesystem, jobs: jobs, logger: self.logger),
      ]
    }
    return services
  }

  /// Makes the services of a member in a delegated directory, which depend on the parent cluster.
  private func parentClusterServices(
    _ member: MemberComponents, _ parent: ParentCluster, _ server: NodeServer
  ) -> [any ServiceLifecycle.Service] {
    guard let ancestors = member.ancestors else { return [] }
    let (context, network) = (server.context, server.context.network)
    return [
      MemberCredentialSync(
        cluster: member.sectors, parent: parent, inbox: member.inbox, leaderDialer: member.dialer, jobs: context.jobs,
        logger: self.logger),
      RemovedProcessSuspension(
        own: context.identity.credential,
        check: RefusalCheck(pool: network.pool, dialer: network.links.dialer, broker: network.links.broker),
        knownProcesses: network.knownProcesses,
        replica: member.sectors.replica, connections: server.transport.connections, removal: member.removal,
        isRetired: { [sectors = member.sectors] in sectors.isRetired }, jobs: context.jobs, logger: self.logger),
      ParentWatch(
        parent: parent, cluster: member.sectors, filesystem: member.filesystem, ancestors: ancestors,
        processes: self.processCache(context), copies: self.parentCache(of: parent.home, context),
        identity: context.identity, incarnations: context.network.incarnations, jobs: context.jobs, logger: self.logger),
    ]
  }

  func processCache(_ context: NodeContext) -> ProcessCache {
    ProcessCache(
      knownProcesses: context.network.knownProcesses, directory: self.directory, pool: context.pool, logger: self.logger
    )
  }

  func parentCache(of home: DelegatedHome, _ context: NodeContext) -> ParentCache {
    ParentCache(
      home: home, volumes: context.network.volumes, path: self.directory.parentCacheFile, pool: context.pool,
      jobs: context.jobs, logger: self.logger)
  }

  /// Runs the services until one of them ends, and ends them in the opposite order.
  func run(_ services: [any ServiceLifecycle.Service]) async throws {
    // Dependencies first: services are shut down in the opposite order. After any failure, the others also end in
    // order.
    var configuration = ServiceGroupConfiguration(
      services: ([BackgroundJob(name: "SharedTimerService") { await ProcessWideTimer.run() }] + services).map {
        .init(
          service: $0, successTerminationBehavior: .gracefullyShutdownGroup,
          failureTerminationBehavior: .gracefullyShutdownGroup,
          // The default name lists all fields of the service by reflection, which slows down the start.
          serviceName: ($0 as? BackgroundJob)?.name ?? String(describing: type(of: $0)))
      },
      logger: self.logger.atLeast(.warning))
    // Calls and waits for commits are ended when the grace time is over. This limit is only for unexpected delays.
    configuration.maximumGracefulShutdownDuration = self.configuration.gracePeriod + .seconds(30)
    try await ServiceGroup(configuration: configuration).run()
  }
}

extension Logger {
  /// A copy of the logger that drops events below a level.
  fileprivate func atLeast(_ level: Logger.Level) -> Logger {
    var logger = self
    logger.logLevel = max(level, logger.logLevel)
    return logger
  }
}
