// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import Discovery
internal import Filesystem
internal import Inodes
internal import Routes
internal import Sectors
internal import Support
internal import Trust

/// The discovery of a node: it answers queries, asks other clusters, and confirms their principals.
struct NodeDiscovery: Sendable {
  /// Judges principals by the credential files and recent confirmations that this process has, without asking other
  /// clusters.
  let principals: any PrincipalValidator
  let processFinder: ProcessFinder
  let lookup: RemotePrincipalConfirmer
  let responder: DiscoveryResponder
  /// The operators of this process.
  let operators: Operators
  /// Decides which connections and other resources of removed principals must end.
  let revocation: RevocationCheck
  let cluster: any AnsweringCluster & OwnCluster
  /// Nil in a gateway.
  private(set) var roles: CallerRoles?
  /// Set when the process can host programs.
  var hostedServices: HostedServiceSearch?
  /// Set before the node serves.
  var proofs: NodeProofs?

  /// Makes the discovery of a cluster member.
  ///
  /// - Parameters:
  ///   - filesystem: judges who may ask; nil when this process cannot read directories.
  ///   - parent: the parent cluster; nil in the root's.
  ///   - ancestors: the records of the home and the directories above it; nil in the root's cluster.
  init(
    _ cluster: SectorCluster, _ filesystem: FilesystemParts?, _ network: NodeNetwork, parent: ParentCluster?,
    ancestors: AncestorCache?
  ) {
    let answers = MemberCluster(cluster)
    self.init(
      answers, remotePrincipals: cluster.remotePrincipals, cluster.verifier, filesystem, network,
      members: { nil },
      parent: parent?.home.ancestors.last?.path,
      Operators(home: answers.home) { () async throws(FilesystemError) in
        if let ancestors { return try await ancestors.homeAndRootOwners() }
        return try await Self.knownOwners(in: cluster)
      })
    self.roles = cluster.roles
  }

  /// Makes the discovery of a gateway.
  init(
    _ cluster: GatewayCluster, _ verifier: ChainVerifier, _ filesystem: FilesystemParts, _ network: NodeNetwork,
    parent: TreePath?
  ) {
    let (known, directory) = (network.knownProcesses, cluster.volume.directory)
    self.init(
      cluster, remotePrincipals: cluster.remotePrincipals, verifier, filesystem, network,
      members: { known.redirect(to: directory, hosting: .sector) }, parent: parent,
      Operators(home: cluster.home) { () async throws(FilesystemError) in try await filesystem.core.knownOwners() })
  }

  private init(
    _ cluster: any AnsweringCluster & OwnCluster, remotePrincipals: RemotePrincipals, _ verifier: ChainVerifier,
    _ filesystem: FilesystemParts?, _ network: NodeNetwork, members: @escaping @Sendable () -> Redirect?,
    parent: TreePath?,
    _ operators: Operators
  ) {
    self.principals = cluster
    self.cluster = cluster
    let known = network.knownProcesses
    let routes = ProcessFinder(
      cluster: cluster, caller: network.discoveryClient, members: members,
      parent: { parent.flatMap { known.redirect(to: $0) } },
      // Limit the lifetimes of other clusters' answers to that of this cluster's own answers.
      limits: RouteLimits(lifetimeMax: AnswerLifetime.positive),
      now: { RouteTime(nanoseconds: SteadyClock.nanoseconds()) })
    self.processFinder = routes
    self.lookup = RemotePrincipalConfirmer(
      source: routes, remotePrincipals: remotePrincipals, verifier: verifier, home: cluster.home,
      now: SteadyClock.nanoseconds)
    self.responder = DiscoveryResponder(
      cluster: cluster, filesystem: filesystem, operators: operators, routes: routes)
    self.operators = operators
    self.revocation = RevocationCheck(principals: cluster, lookup: self.lookup)
    known.fetchCredentialFile = { path in (try? await routes.readCredential(path))?.file }
    known.readHistory = { try await routes.history(of: $0) }
    known.confirmAbsence = { try await routes.confirmsAbsence(of: $0) }
    known.queryProcesses = { directory, service in
      guard case .found(let found)? = try? await routes.find(.contained, service, directory).outcome else { return [] }
      return found.processes
    }
  }

  var handler: DiscoveryServiceHandler {
    var proof: (@Sendable () -> Blocktree_V1_GetNodeProofResponse)?
    if let proofs = self.proofs { proof = { proofs.proof } }
    return DiscoveryServiceHandler(
      self.responder, routes: self.processFinder, hosted: self.hostedServices, proof: proof)
  }

  /// The owner of the root directory, for a member of its cluster. Uses the records that this member has applied, so it
  /// works without a leader.
  private static func knownOwners(in cluster: SectorCluster) async throws(FilesystemError) -> HomeAndRootOwners {
    let record: InodeRecord?
    do { record = try await cluster.possiblyStaleRecord(.rootDirectory) } catch { throw .sector(error) }
    guard let owner = record?.attributes.part.rules.owner else { throw .parentUnreachable }
    return HomeAndRootOwners(home: owner, root: owner)
  }
}

extension KnownProcesses {
  /// Redirects queries to the processes of a directory; nil when none is known.
  fileprivate func redirect(to directory: TreePath, hosting service: Trust.Service = .filesystem) -> Redirect? {
    let processes = self.processes(in: directory, hosting: service)
    guard !processes.isEmpty else { return nil }
    return Redirect(directory: directory, processes: processes, lifetime: AnswerLifetime.positive)
  }
}

extension NodeDiscovery {
  /// Runs the background tasks that query other clusters, until the task is cancelled.
  func run(_ jobs: JobMonitor) async {
    await withDiscardingTaskGroup { group in
      group.addTask { await self.processFinder.run() }
      group.addTask { await self.lookup.run() }
      group.addTask { await self.operators.run(jobs) }
    }
  }
}

/// A clock that never goes back. It does not show the time of day.
enum SteadyClock {
  private static let start = ContinuousClock.now

  /// Nanoseconds since the first call, including the time that the machine sleeps.
  static func nanoseconds() -> Int64 { (ContinuousClock.now - self.start).wholeNanoseconds }
}
