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
      services.append(UntilShutdown(OverloadWarning(counts: filesystem.core.overload, logger: self.logger).run))
    }
    if let member { services.append(UntilShutdown { await member.connections.run() }) }
    if let clients { services += self.credentialMonitoringServices(clients, server) }
    // A process that waits for a store needs this, too: perhaps its present credential is the reason.
    services.append(
      CertificateWatch(
        credential: context.identity.credential, directory: self.directory, end: context.end, logger: self.logger))
    services.append(self.makeCallAnsweringService(server))
    if let member { services += self.memberMaintenanceServices(member, server) }
    if let gateway = components.gateway {
      services.append(
        UntilShutdown(
          GatewayClusterWatch(components: gateway, end: context.end, jobs: context.jobs, logger: self.logger).run))
    }
    if let filesystem = components.filesystem {
      services.append(
        UntilShutdown(FilesystemUpkeep(filesystem: filesystem, jobs: context.jobs, logger: self.logger).run))
    }
    services += [UntilShutdown(self.addressPublisher(server).run), self.outboundLinkService(server)]
    services.append(
      context.network.links.relayService(pool: context.network.pool, drainTime: self.configuration.gracePeriod / 2))
    if let clients {
      services.append(
        AdvertisedAddressCheck(
          own: context.identity.credential, pool: context.network.pool, listeningTransport: server.transport,
          advertisedAddresses: server.dialableAddresses, logger: self.logger))
      if let handover = member?.handover {
        // Hand over before the node stops answering calls, so that clients need not wait for an election.
        services.append(UntilShutdown(handover.run) { await handover.handOver(because: .stopping) })
      }
      // The streams of messages must end before the server waits for open calls.
      services.append(
        UntilShutdown {
          await clients.hub.waitUntilEnding()
        } end: { [gracePeriod = self.configuration.gracePeriod] in
          await clients.hub.drain(within: gracePeriod)
          await clients.hub.end()
        })
      // This is one of the first services to end, because releasing locks needs the earlier ones.
      if let openFiles = clients.openFiles {
        services.append(
          UntilShutdown {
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
      UntilShutdown { await clients.discovery.run(server.context.jobs) },
      UntilShutdown(
        PeerRefusalWatch(
          own: own, pool: network.pool, knownProcesses: network.knownProcesses,
          hasLeader: { [replica = server.components.member?.sectors.replica] in replica?.leader != nil },
          logger: self.logger
        ).run),
      UntilShutdown {
        await Worker("finding the owners with priority", every: .seconds(2), startsAtOnce: true).run { _ in
          await clients.admissionPriorities.refreshDirectoryOwners()
        }
      },
      UntilShutdown(
        RevokedConnectionCleanup(
          connections: server.transport.connections, reverseConnections: network.links.reverseConnections,
          revocationCheck: clients.discovery.revocation,
          logger: self.logger
        ).run),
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
      // The leader records how far each member's log has come, so that members can notice a rolled-back disk.
      UntilShutdown {
        await Worker("recording acknowledgements", every: .seconds(1)).run { _ in
          cluster.replica.recordAcknowledgedPositions()
        }
      },
      UntilShutdown(
        ClusterCleanup(cluster: cluster, location: member.storage.storeLocation, jobs: jobs, logger: self.logger).run),
      UntilShutdown { await cluster.quotas.runQuotaCounting(jobs) },
      FormerCredentialKeeper(
        cluster: cluster,
        file: FormerCredentialListFile(
          path: self.directory.formerCredentials(generation: member.storage.generation.rawValue)),
        jobs: jobs, logger: self.logger, trust: server.context.network.trust),
      UntilShutdown(
        MembershipKeeper(
          cluster: cluster, connections: member.connections, incarnations: member.incarnations, run: run,
          dialer: member.dialer, transfers: member.transfers, handover: member.handover,
          members: MemberListFile(self.directory, jobs: jobs), logger: self.logger
        ).run),
      ViolationWatch(cluster: cluster, end: server.context.end, logger: self.logger),
      UntilShutdown(member.scrub.run),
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
        UntilShutdown(
          MarkedInodeCleanup(cluster: cluster, filesystem: filesystem, jobs: jobs, logger: self.logger).run),
        UntilShutdown {
          var cleanup: HeldFileCleanup = HeldFileCleanup(filesystem.core)
          await Worker("removing held files", every: .seconds(1)).run(reportingTo: jobs) { _ in
            try await cleanup.removeUnlockedFiles()
          }
        },
        UntilShutdown { await filesystem.taskRunner.runTasks(jobs) },
        UntilShutdown { [own = server.context.identity.credential] in
          await Worker("storing renewed certificates", every: .seconds(1)).run(reportingTo: jobs) { round in
            // No handshake shows a node its own certificate. Note it again each minute, in case storing it has failed.
            if round.number % 60 == 0 { cluster.credentials.noteCertificate(own) }
            try await filesystem.credentials.own.storeNotedRenewals()
          }
        },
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
      UntilShutdown(
        MemberCredentialSync(
          cluster: member.sectors, parent: parent, inbox: member.inbox, handover: member.handover,
          leaderDialer: member.dialer, jobs: context.jobs, logger: self.logger
        ).run),
      UntilShutdown(
        RemovedProcessSuspension(
          own: context.identity.credential,
          check: RefusalCheck(pool: network.pool, dialer: network.links.dialer, broker: network.links.broker),
          knownProcesses: network.knownProcesses,
          handover: member.handover, connections: server.transport.connections, removal: member.removal,
          isRetired: { [sectors = member.sectors] in sectors.isRetired }, jobs: context.jobs, logger: self.logger
        ).run),
      UntilShutdown(
        ParentWatch(
          parent: parent, cluster: member.sectors, filesystem: member.filesystem, ancestors: ancestors,
          processes: self.processCache(context), copies: self.parentCache(of: parent.home, context),
          identity: context.identity, incarnations: context.network.incarnations, jobs: context.jobs
        ).run),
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
      services: ([UntilShutdown { await ProcessWideTimer.run() }] + services).map {
        .init(
          service: $0, successTerminationBehavior: .gracefullyShutdownGroup,
          failureTerminationBehavior: .gracefullyShutdownGroup,
          // The default name lists all fields of the service by reflection, which slows down the start.
          serviceName: String(describing: type(of: $0)))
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
