// SPDX-License-Identifier: Apache-2.0

internal import GRPCCore
internal import Links
internal import NIOCore
internal import NIOPosix
internal import Routes
private import Support
internal import Traces
internal import Transport
internal import Trust

/// State that all clusters of a client share: its identity, its connections, and the known incarnations of clusters.
final class SharedClientState: Sendable {
  let profile: Profile
  let configuration: ClientConfiguration
  /// Runs tasks on the event loop of all the client's connections.
  let executor: EventLoopExecutor
  let incarnations: KnownIncarnations
  let trust: KnownTrust
  let news: NewsCheck
  let pool: ConnectionPool
  let lanes: CallLanes
  let monitor: NodeMonitor = NodeMonitor()
  /// The current time for cached routes.
  let now: @Sendable () -> RouteTime
  let processSearchCache: ProcessSearchCache
  /// Looks up processes in DNS if none can be reached; nil if the profile has no DNS name.
  let dnsBootstrap: DNSBootstrap?
  /// Nil if the profile has no certificate, or was not read from a directory.
  let profileReloader: ProfileReloader?
  /// Nil if the client neither uses nor keeps remembered members.
  let memory: MemberMemory?
  /// Yields when a cluster has a new connection.
  let newConnections: (stream: AsyncStream<Void>, continuation: AsyncStream<Void>.Continuation) =
    AsyncStream.makeStream(bufferingPolicy: .bufferingNewest(1))
  /// Connects only directly, without the help of other processes.
  let dialer: Dialer
  /// Connects with the help of other processes; nil for anonymous callers, who get no help.
  let broker: LinkBroker?
  /// Finds the processes that `broker` asks for help.
  let helperFinder: ConnectionHelperFinder
  let members: MemberCaller
  /// Connects only directly, and accepts answers from all incarnations.
  let plainDialer: Dialer
  let links = LinkStatusRegistry()
  let leaseRenewer = FileLeaseRenewer()
  /// Streams for operations on open files.
  let fileOperationStreams = SharedFileOperationStreams()
  let largeCalls: LargeCallScheduler
  /// The trace that calls belong to; nil if tracing is off.
  let trace: OutgoingTrace?

  /// The longest pause before connecting again to a process that could not be reached.
  private static let maxBackoff: Duration = .milliseconds(500)
  /// A helper is needed only while connections are being made.
  private static let helperIdleTimeout: Duration = .seconds(10)

  init(
    _ profile: Profile, _ configuration: ClientConfiguration, now: @escaping @Sendable () -> RouteTime
  ) throws(BlocktreeError) {
    let identity = profile.caller.map {
      TransportSecurity.Identity(chain: $0.credential.chain, key: $0.keys.signing)
    }
    let security: TransportSecurity
    do {
      security = try TransportSecurity(root: profile.root, identity: identity)
    } catch {
      throw BlocktreeError(error)
    }
    let servers = configuration.dnsServers
    self.dnsBootstrap = try profile.domainDNSName.map { (name) throws(BlocktreeError) in
      try DNSBootstrap(name, servers: servers)
    }
    self.profile = profile
    self.memory = MemberMemory(profile)
    self.configuration = configuration
    self.now = now
    self.processSearchCache = ProcessSearchCache(now: now)
    // Use a single event loop: tasks on it reach every connection without switching threads.
    let eventLoop = MultiThreadedEventLoopGroup.singleton.next()
    self.executor = EventLoopExecutor(eventLoop)
    var limits = TransportLimits()
    // Find a restarted process quickly. Calls have their own pauses, which limit the number of attempts.
    limits.maxBackoff = Self.maxBackoff
    limits.sharesWindowGrowth = configuration.sharesWindowGrowth
    let incarnations = KnownIncarnations(
      of: profile.directory, root: profile.root, savesReportedRecoveries: !profile.hasExplicitAddresses,
      keepsDeletedWarrants: configuration.keepsDeletedWarrants)
    self.incarnations = incarnations
    let trust: KnownTrust = KnownTrust(of: profile.directory, root: profile.root, incarnations: incarnations)
    let news: NewsCheck = NewsCheck(trust, asksOthers: !profile.hasExplicitAddresses)
    self.trust = trust
    self.news = news
    let (links, helpers) = (self.links, ConnectionHelperFinder())
    self.helperFinder = helpers
    func makeBroker(_ linkLimits: LinkLimits, helpers: @escaping LinkBroker.FindHelpers) -> LinkBroker? {
      var helperLimits: TransportLimits = limits
      helperLimits.clientIdleTimeout = Self.helperIdleTimeout
      return identity.map { identity in
        LinkBroker(
          identity, dialer: Dialer(security, group: eventLoop, limits: helperLimits, links: links), limits: linkLimits,
          nowMilliseconds: { UInt64(clamping: Timestamp.now.nanoseconds / 1_000_000) }, helpers: helpers)
      }
    }
    var linkLimits: LinkLimits = LinkLimits()
    // Calls wait only for some seconds while a hidden process or its relay restarts.
    linkLimits.helpRetryDelayMax = .seconds(1)
    let broker: LinkBroker? = makeBroker(linkLimits) { helpers.helpers(for: $0) }
    // Other calls must not use replaced addresses, because the user may have named a restored copy of the domain.
    let memberBroker: LinkBroker? = makeBroker(MemberCaller.linkLimits) { member in
      let replaced: [Profile.StartingPoint] = await MemberCaller.replacedStartingPoints(of: profile)
      return helpers.helpers(for: member)
        + replaced.filter { $0.path != member }.map { LinkBroker.Helper(path: $0.path, addresses: [$0.address]) }
    }
    self.broker = broker
    let reloader = ProfileReloader(profile) { identity in
      guard (try? security.replaceIdentity(identity)) != nil else { return }
      broker?.replaceIdentity(identity)
      memberBroker?.replaceIdentity(identity)
    }
    self.profileReloader = reloader
    let calls = OutgoingTrace(configuration.traceparent)
    let trace = calls.mayTraceCalls ? calls : nil
    self.trace = trace
    func dialer(_ broker: LinkBroker?) -> Dialer {
      Dialer(
        security, group: eventLoop, limits: limits, broker: broker, links: links, followsLeader: true,
        interceptorsForPeer: { peer in
          var interceptors: [any ClientInterceptor] = [
            NodeProofCheck(trust: trust, peer: peer, news: news),
            ResponseIncarnationCheck(incarnations: incarnations, process: peer.path),
          ]
          if let trace { interceptors.append(TraceInterceptor(trace, peer: "\(peer.path)")) }
          return interceptors
        })
    }
    self.pool = ConnectionPool(dialer(broker), preparing: { await reloader?.reloadIfDue() })
    self.lanes = CallLanes(self.pool, isAnonymous: identity == nil, defaultTimeout: configuration.timeout)
    self.dialer = dialer(nil)
    self.plainDialer = Dialer(security, group: eventLoop, limits: limits)
    self.members = MemberCaller(
      pool: ConnectionPool(
        Dialer(
          security, group: eventLoop, limits: limits, broker: memberBroker,
          interceptorsForPeer: { [NodeProofCheck(trust: trust, peer: $0)] }),
        preparing: { await reloader?.reloadIfDue() }), broker: memberBroker, profile: profile)
    self.largeCalls = LargeCallScheduler(self.dialer)
  }

  var isAnonymous: Bool { self.profile.caller == nil }

  /// Runs a call that can wait for long at a node, without blocking other calls, and ends it if the node goes silent.
  func waiting<Result>(
    at connection: NodeConnection, timeout: Duration? = nil, _ call: (NodeConnection) async throws -> Result
  ) async throws -> Result {
    try await self.lanes.run(near: connection, timeout: timeout) { lane in
      try await self.monitor.watching(lane) { try await call(lane) }
    }
  }
}

/// Selects the processes that can help the client connect to a process that it cannot reach directly: known processes
/// in directories above it, and in its own directory.
final class ConnectionHelperFinder: Sendable {
  private struct Weak: Sendable { weak let core: ClientRouter? }

  private let router = Mutex<Weak?>(nil)

  /// Sets the router that knows the processes.
  func setRouter(_ core: ClientRouter) { self.router.withLock { $0 = Weak(core: core) } }

  /// The helpers, best first. Processes in directories above come before those in the same directory, which are often
  /// behind the same router. Among the former, processes with an open connection come first, and then the nearest ones.
  func helpers(for process: TreePath) -> [LinkBroker.Helper] {
    guard let core = self.router.withLock({ $0 })?.core, let directory = process.parent else { return [] }
    let clusters = core.clusters.filter { $0.home == directory || $0.home.isAncestor(of: directory) }
    let ranked = clusters.map { cluster in
      let isAbove = cluster.home != directory
      return (rank: (isAbove ? 1 : 0, cluster.openConnection != nil ? 1 : 0, cluster.home.depth), cluster.endpoints)
    }
    return ranked.sorted { $0.rank > $1.rank }.flatMap(\.1)
      .filter { $0.path != process }
      .map { LinkBroker.Helper(path: $0.path, addresses: [$0.address]) }
  }
}
