// SPDX-License-Identifier: Apache-2.0

internal import GRPCCore
internal import Links
internal import Routes
private import Support
internal import Transport
internal import Trust

private import struct Synchronization.Atomic

/// State that all copies of a client share: the known clusters, and the routes to them.
final class ClientRouter: Sendable {
  let shared: SharedClientState
  private let requestedTrashRetentionSeconds = Atomic<UInt32>(0)
  private let state: Mutex<State>

  /// Routes for one kind of calls. Processes that answer queries may not serve files, and vice versa.
  private struct ClusterTable {
    var routes: ClientRoutes
    /// The clusters of all routes, and some whose routes have expired. Their connections and sessions can be used again
    /// when a new route leads to them.
    var clusters: [TreePath: ClusterCaller]
  }

  private struct State {
    var files: ClusterTable
    var queries: ClusterTable
    /// The cluster of the profile's first process.
    let defaultCluster: ClusterCaller
    /// Whether the directory of `defaultCluster` is only an assumption: the profile contains addresses without process
    /// paths, and no process has named another directory yet.
    var isDefaultDirectoryAssumed: Bool

    subscript(kind: RoutedService) -> ClusterTable {
      get { kind == .files ? self.files : self.queries }
      _modify {
        switch kind {
        case .files: yield &self.files
        case .queries: yield &self.queries
        }
      }
    }
  }

  /// The maximum number of clusters to keep in addition to those of the profile.
  private static let clusterCountMax = 256

  /// - Parameter now: the current time, on a clock that never goes back.
  init(
    _ profile: Profile, _ configuration: ClientConfiguration, now: @escaping @Sendable () -> RouteTime
  ) throws(BlocktreeError) {
    guard !profile.startingPoints.isEmpty || profile.domainDNSName != nil else {
      throw BlocktreeError(
        code: .failedPrecondition, reason: .profile, message: "The profile has no address to start from.")
    }
    let shared = try SharedClientState(profile, configuration, now: now)
    var directories: [TreePath] = []
    var clusters: [TreePath: ClusterCaller] = [:]
    let startingPoints = shared.memory?.startingPoints ?? profile.startingPoints
    if profile.startingPoints.isEmpty {
      // DNS will name processes of the root directory.
      directories.append(.root)
      clusters[.root] = ClusterCaller(.root, startingPoints, shared)
    }
    // Assume that processes without a path belong to the root directory, until they say otherwise.
    let groups = Dictionary(grouping: startingPoints) { Self.directory(of: $0) }
    for point in profile.startingPoints {
      let directory = Self.directory(of: point)
      guard clusters[directory] == nil, let points = groups[directory] else { continue }
      let isNamed = points.contains { $0.path != nil }
      directories.append(directory)
      clusters[directory] = ClusterCaller(isNamed ? directory : nil, points, shared)
    }
    self.shared = shared
    let isSupposed = !profile.startingPoints.isEmpty && profile.startingPoints.allSatisfy { $0.path == nil }
    let home = directories.first.flatMap { clusters[$0] } ?? ClusterCaller(nil, profile.startingPoints, shared)
    let table = ClusterTable(routes: ClientRoutes(directories), clusters: clusters)
    self.state = Mutex(State(files: table, queries: table, defaultCluster: home, isDefaultDirectoryAssumed: isSupposed))
    shared.helperFinder.setRouter(self)
    shared.news.setRouter(self)
  }

  /// The directory that a process serves, which is the one that contains its credential.
  private static func directory(of point: Profile.StartingPoint) -> TreePath { point.path?.parent ?? .root }

  var profile: Profile { self.shared.profile }
  var configuration: ClientConfiguration { self.shared.configuration }
  var executor: EventLoopExecutor { self.shared.executor }
  var incarnations: KnownIncarnations { self.shared.incarnations }
  /// How many seconds removed and replaced files stay in the trash if no trash rule applies to them; 0 to request
  /// nothing. See ``Client/trashRetentionSeconds``.
  var trashRetentionSeconds: UInt32 {
    get { self.requestedTrashRetentionSeconds.load(ordering: .relaxed) }
    set { self.requestedTrashRetentionSeconds.store(newValue, ordering: .relaxed) }
  }
  var isAnonymous: Bool { self.shared.isAnonymous }

  /// Maintains connections until the task is cancelled or the client is shut down.
  func run() async {
    await withTaskGroup(of: Void.self) { group in
      group.addTask { await self.watchForSilence() }
      group.addTask { await self.watchForSleep() }
      group.addTask { await Self.watchTransferProgress { self.connections } }
      group.addTask { await self.runMemberListRefresh() }
      group.addTask { await self.runNewsChecks() }
      group.addTask { await self.shared.fileOperationStreams.run() }
      group.addTask { await self.shared.largeCalls.run() }
      group.addTask { await self.shared.leaseRenewer.run() }
      group.addTask { await self.shared.members.run() }
      if let bootstrap = self.shared.dnsBootstrap { group.addTask { await bootstrap.run() } }
      if let broker = self.shared.broker { group.addTask { await broker.run() } }
      await self.shared.pool.run()
      group.cancelAll()
    }
    await self.shared.memory?.save()
    await self.shared.trust.save()
  }

  func beginGracefulShutdown() {
    // Connections close only after their streams, so end these first.
    self.shared.fileOperationStreams.refuseNewOperations()
    self.shared.members.pool.beginGracefulShutdown()
    self.shared.pool.beginGracefulShutdown()
  }

  // MARK: Clusters

  /// The cluster for calls that do not concern a path.
  var defaultCluster: ClusterCaller { self.state.withLock { $0.defaultCluster } }

  /// All known clusters.
  var clusters: [ClusterCaller] {
    self.state.withLock { state in
      let files = Array(state.files.clusters.values)
      let known = Set(files.map { ObjectIdentifier($0) })
      return files + state.queries.clusters.values.filter { !known.contains(ObjectIdentifier($0)) }
    }
  }

  /// Calls the default cluster, with retries; see ``ClusterCaller/call(timeout:isRepeatable:isReplayable:_:)``.
  func callDefaultCluster<Result>(
    timeout: Duration?, isRepeatable: () -> Bool = { true }, isReplayable: () -> Bool = { true },
    _ body: (NodeConnection, CallOptions) async throws -> Result
  ) async throws -> Result {
    try await self.defaultCluster.call(
      timeout: timeout, isRepeatable: isRepeatable, isReplayable: isReplayable, body)
  }

  // MARK: Routes

  /// The next cluster to try for an operation; nil if none is known.
  func next(_ search: RouteSearch, _ kind: RoutedService) -> (step: RouteSearch.ClusterToAsk, cluster: ClusterCaller)? {
    self.state.withLock { state in
      guard let step = search.next(in: state[kind].routes, self.shared.now()) else { return nil }
      state[kind].routes.markRecentlyUsed(step.directory, self.shared.now())
      return (step, self.cluster(step.directory, in: &state[kind]))
    }
  }

  private func cluster(_ directory: TreePath, in table: inout ClusterTable) -> ClusterCaller {
    if let known = table.clusters[directory] { return known }
    let cluster = ClusterCaller(directory, [], self.shared)
    table.clusters[directory] = cluster
    if table.clusters.count > table.routes.permanentCount + Self.clusterCountMax {
      // Remove any cluster, but prefer one without a route. Its connections can be opened again when needed.
      let others = table.clusters.filter { $0.value !== cluster && !table.routes.isPermanent($0.key) }.keys
      if let former = others.first(where: { !table.routes.contains($0) }) ?? others.first {
        table.clusters[former] = nil
        table.routes.drop(former)
      }
    }
    return cluster
  }

  /// Learns the processes of a directory from a redirect.
  ///
  /// - Parameter directory: the directory of the processes that sent the redirect.
  func learn(_ redirection: Redirection, by directory: TreePath, _ kind: RoutedService) {
    let cluster = self.state.withLock { state in
      state[kind].routes.learn(redirection.directory, for: redirection.lifetime, self.shared.now())
      return self.cluster(redirection.directory, in: &state[kind])
    }
    // Only clusters above know the complete list of processes, and only a list below the limit is complete. In all
    // other cases, just add the processes.
    let count = redirection.processes.count
    if directory.isAncestor(of: redirection.directory), (1..<Redirection.processCountMax).contains(count) {
      cluster.replaceProcesses(redirection.processes)
    } else {
      for process in redirection.processes { cluster.learn(process) }
    }
  }

  /// The cluster that a redirect leads to.
  ///
  /// - Parameter directory: the directory of the processes that sent the redirect.
  func cluster(after redirection: Redirection, by directory: TreePath) -> ClusterCaller {
    self.learn(redirection, by: directory, .files)
    return self.state.withLock { self.cluster(redirection.directory, in: &$0[.files]) }
  }

  func hasRootRoute(_ kind: RoutedService) -> Bool { self.state.withLock { $0[kind].routes.contains(.root) } }

  /// Adds a route to the root directory, although none of its processes is known yet.
  func addRootRoute(_ kind: RoutedService) {
    self.state.withLock { state in
      state[kind].routes.learn(.root, for: ClientRoutes.expiredRouteLifetime, self.shared.now())
      _ = self.cluster(.root, in: &state[kind])
    }
  }

  /// Notes that an operation succeeded through a cached route.
  func extendRouteIfExpired(_ step: RouteSearch.ClusterToAsk, _ kind: RoutedService) {
    self.state.withLock { state in
      if state[kind].routes.isPermanent(step.directory) { return }
      // The route has expired, and no cluster above could confirm it. Keep it for a short time.
      let now = self.shared.now()
      let isExpired = state[kind].routes.directories(above: step.directory, now).expired.first == step.directory
      if isExpired { state[kind].routes.learn(step.directory, for: ClientRoutes.expiredRouteLifetime, now) }
    }
  }

  /// Removes a route to a cluster that cannot be reached.
  func dropUnreachableRoute(_ step: RouteSearch.ClusterToAsk, _ kind: RoutedService) {
    self.state.withLock { $0[kind].routes.drop(step.directory) }
  }

  /// Notes that a directory's cluster no longer serves it.
  func withdrawRoute(to directory: TreePath, _ kind: RoutedService) {
    self.state.withLock { $0[kind].routes.withdraw(directory) }
  }

  /// Corrects the directory of the default cluster, once one of its processes has named another one than was assumed.
  func correctAssumedDirectory() {
    self.state.withLock { state in
      guard state.isDefaultDirectoryAssumed else { return }
      let (former, scope) = (state.files.routes.directoryForPathlessCalls, state.defaultCluster.home)
      guard scope != former else { return }
      state.isDefaultDirectoryAssumed = false
      for kind in RoutedService.allCases {
        state[kind].routes.correctProfileDirectory(former, to: scope)
        state[kind].clusters[former] = nil
        state[kind].clusters[scope] = state.defaultCluster
      }
    }
  }
}

/// The kind of service that a call needs.
enum RoutedService: CaseIterable {
  case files
  case queries
}
