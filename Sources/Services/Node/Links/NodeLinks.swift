// SPDX-License-Identifier: Apache-2.0

internal import Discovery
internal import GRPCCore
internal import Links
internal import NIOCore
internal import Resolver
internal import Sectors
internal import ServiceLifecycle
internal import Support
internal import Transport
internal import Trust

/// A node's connections to processes that cannot be dialled: those that it keeps, those that it relays, and those that
/// it makes with the help of other processes.
struct NodeLinks: Sendable {
  let registry: LinkStatusRegistry
  let broker: LinkBroker
  let reverseConnections: ReverseConnections
  let awaitedConnections: AwaitedConnections
  let tunnelBroker: TunnelBroker
  /// Dials without a broker.
  let dialer: Dialer
  let home: TreePath
  private let own: TreePath
  private let knownProcesses: KnownProcesses
  let verifier: ChainVerifier

  init(
    _ identity: NodeDirectory.Identity, _ security: TransportSecurity, group: any EventLoop, limits: TransportLimits,
    known: KnownProcesses
  ) {
    let (own, home) = (identity.credential.path, identity.credential.directory)
    self.own = own
    self.home = home
    self.knownProcesses = known
    self.verifier = ChainVerifier(root: identity.root)
    self.registry = LinkStatusRegistry()
    self.dialer = Dialer(security, group: group, limits: limits, links: self.registry)
    self.reverseConnections = ReverseConnections(
      of: own,
      dialer: Dialer(security, group: group, limits: ReverseConnections.transportLimits(limits), links: self.registry),
      admits: { known.mayExist($0, in: home) })
    self.awaitedConnections = AwaitedConnections()
    self.tunnelBroker = TunnelBroker(LinkLimits(connectionCountMax: limits.maxConnections))
    self.broker = LinkBroker(
      identity.transportIdentity, dialer: self.dialer, kept: self.reverseConnections, awaited: self.awaitedConnections,
      nowMilliseconds: { WallClock.milliseconds() },
      helpers: { process in
        await known.helpers(for: process, home: home).filter { $0.path != process && $0.path != own }
      }, seed: { known.seed(of: $0) })
  }

  /// Runs the connections until the task is cancelled.
  func run() async {
    await withTaskGroup(of: Void.self) { group in
      group.addTask { await self.reverseConnections.run() }
      group.addTask { await self.broker.run() }
    }
  }

  var incomingLinkRouter: IncomingLinkRouter {
    IncomingLinkRouter(awaited: self.awaitedConnections, kept: self.reverseConnections, tunnelBroker: self.tunnelBroker)
  }

  /// Makes the service for the connections that this process dials and keeps.
  func outboundLinks(_ transport: NodeServerTransport) -> OutboundLinks {
    let (own, home, kept, known) = (self.own, self.home, self.reverseConnections, self.knownProcesses)
    return OutboundLinks(dialer: self.dialer, connections: transport.connections) {
      var ancestors: [[KnownProcess]] = []
      var directory = home
      while let next = directory.parent {
        ancestors.append(known.allProcesses(in: next).filter { !$0.addresses.isEmpty })
        directory = next
      }
      return OutboundLinks.CandidatePeers(
        siblings: known.allProcesses(in: home).filter { $0.path != own && !$0.addresses.isEmpty }, ancestors: ancestors,
        isolated: known.processesBelow(home, without: Set(kept.connections.map(\.peer.directory))))
    }
  }

  /// Makes the handler of the link service.
  ///
  /// - Parameter operators: the operators, who may list the connections; nil to allow only the processes next to this
  ///   one and above it.
  func handler(
    _ outboundLinks: OutboundLinks, _ transport: NodeServerTransport, _ operators: Operators?, pool: ConnectionPool
  ) -> LinkServiceHandler {
    let (own, home, broker, known, verifier) = (self.own, self.home, self.broker, self.knownProcesses, self.verifier)
    return LinkServiceHandler(
      LinkServiceHandler.LinkContext(
        own: own, verifier: verifier, addresses: { broker.ownAddresses },
        siblings: { known.allProcesses(in: home).filter { $0.path != own } },
        publishedAddresses: { await known.publishedAddresses(of: $0, verifier) },
        mayList: { credential in
          if let operators { return try await operators.contains(credential) }
          return credential.kind == .process && credential.directory.isSameOrAncestor(of: home)
        }, now: WallClock.date), kept: self.reverseConnections, outboundLinks: outboundLinks,
      tunnelBroker: self.tunnelBroker,
      onwardDialer: self.onwardDialer(pool),
      dialer: self.dialer, connections: transport.connections, links: self.registry)
  }

  /// Makes the service that relays until the process stops, and then gives relayed calls this time to end.
  func relayService(pool: ConnectionPool, drainTime: Duration) -> UntilShutdown {
    UntilShutdown {
      self.tunnelBroker.startAccepting()
      try? await gracefulShutdown()
    } end: {
      await RelayShutdown(self.tunnelBroker, kept: self.reverseConnections, onwardDialer: self.onwardDialer(pool))
        .run(within: drainTime)
    }
  }

  private func onwardDialer(_ pool: ConnectionPool) -> OnwardDialer {
    OnwardDialer(pool: pool, broker: self.broker, dialer: self.dialer) {
      await self.knownProcesses.addresses(of: $0, self.verifier)
    }
  }
}

extension Node {
  /// Makes the service that connects to other processes, so that they can call this one.
  func outboundLinkService(_ server: NodeServer) -> UntilShutdown {
    let network = server.context.network
    var search: DNSProcessSearch?
    // No processes exist above the root directory.
    if let name = self.configuration.domainName, !network.links.home.isRoot {
      var resolver = ResolverConfiguration()
      resolver.servers = self.configuration.nameServers
      search = DNSProcessSearch(
        name: name, resolver: Resolver(resolver), outboundLinks: server.outboundLinks,
        knownProcesses: network.knownProcesses,
        pool: network.pool,
        logger: self.logger)
    }
    let seeds: SeedSearch = SeedSearch(
      seeds: self.configuration.seeds, broker: network.links.broker, knownProcesses: network.knownProcesses)
    let (links, ownAddresses) = (server.outboundLinks, server.dialableAddresses)
    return UntilShutdown { [search] in
      // The broker must know the addresses before the first link.
      _ = await ownAddresses()
      async let searching: Void? = search?.run()
      async let seeding: Void = seeds.run()
      await links.run()
      await seeding
      await searching
    }
  }
}

extension KnownProcesses {
  /// For each directory below `home` from which no process is connected: its processes that have addresses.
  fileprivate func processesBelow(_ home: TreePath, without connectedDirectories: Set<TreePath>) -> [[KnownProcess]] {
    guard let credentials = self.credentials else { return [] }
    return credentials.processDirectories.filter { home.isAncestor(of: $0) && !connectedDirectories.contains($0) }
      .map { directory in credentials.processes(in: directory).map(\.process).filter { !$0.addresses.isEmpty } }
      .filter { !$0.isEmpty }
  }

  /// Whether a process may still exist. This process can rule out only processes of its own directory, because it has
  /// their credential files.
  func mayExist(_ credential: VerifiedCredential, in home: TreePath) -> Bool {
    guard credential.directory == home, let credentials = self.credentials, !credentials.processes(in: home).isEmpty
    else { return true }
    return credentials.confirms(credential)
  }

  /// The processes that may help to reach another one. Processes above both come first, the nearest of them at the
  /// beginning, because both can probably dial them. The other processes above this one come last.
  fileprivate func helpers(for process: TreePath, home: TreePath) async -> [LinkBroker.Helper] {
    var directories: [TreePath] = []
    var next = process.parent
    while let directory = next {
      directories.append(directory)
      next = directory.parent
    }
    let common = directories.filter { $0 == home || $0.isAncestor(of: home) }
    var places = (common + directories.filter { !common.contains($0) }).flatMap { self.allProcesses(in: $0).shuffled() }
    if places.isEmpty, let directory = process.parent {
      places = await self.queryProcesses?(directory.parent ?? directory, nil) ?? []
    }
    for directory in sequence(first: home, next: \.parent).dropFirst() where !common.contains(directory) {
      places += self.allProcesses(in: directory).shuffled()
    }
    return places.filter { !$0.addresses.isEmpty }.map { LinkBroker.Helper(path: $0.path, addresses: $0.addresses) }
  }

  /// The addresses of any process of the domain. Asks other processes if none is known.
  fileprivate func addresses(of process: TreePath, _ verifier: ChainVerifier) async -> [NetworkAddress] {
    guard let directory = process.parent else { return [] }
    let known = self.allProcesses(in: directory).filter { $0.path == process }.flatMap(\.addresses)
    if !known.isEmpty { return known }
    let found: [KnownProcess] = await self.queryProcesses?(directory, nil) ?? []
    guard found.isEmpty else { return found.first { $0.path == process }?.addresses ?? [] }
    // A storage-only cluster gets no query about its subdirectories, but it serves their credentials.
    let file: CredentialFile? = try? await withTimeout(.seconds(2)) {
      await self.verifiedCredentialFile(of: process, verifier)
    }
    return file?.addresses?.addresses.addresses ?? []
  }

  /// The addresses that a principal has published in its credential file.
  fileprivate func publishedAddresses(
    of credential: VerifiedCredential, _ verifier: ChainVerifier
  ) async -> [NetworkAddress] {
    if let entry = self.credentials?.entry(credential.path) {
      guard entry.credential.claims.keyID == credential.keyID else { return [] }
      return entry.credential.addresses?.addresses.addresses ?? []
    }
    guard let bytes = await self.fetchCredentialFile?(credential.path), let file = try? CredentialFile(bytes: bytes),
      let verified = try? file.verifyAsOfIssue(with: verifier),
      verified.credential.keyID == credential.keyID, verified.credential.path == credential.path
    else { return [] }
    return verified.addresses
  }
}
