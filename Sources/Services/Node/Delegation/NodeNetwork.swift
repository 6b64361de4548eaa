// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import BlocktreeSchema
internal import Discovery
internal import Filesystem
internal import GRPCCore
internal import NIOCore
internal import Sectors
internal import Support
internal import Transport
internal import Trust

/// A node's access to other clusters: connections to their processes, and their volumes.
final class NodeNetwork: Sendable {
  let pool: ConnectionPool
  let knownProcesses: KnownProcesses
  let volumes: RemoteVolumes
  let links: NodeLinks
  let incarnations: KnownIncarnations
  /// The statements and proofs that this node knows. ``TrustWatch`` refreshes and saves them.
  let trust: KnownTrust
  let discoveryClient: PooledDiscoveryClient
  /// Whether this node and a peer are members of one cluster. Members check each other by their own credential index.
  let isFellowMember: @Sendable (VerifiedCredential) -> Bool

  init(
    _ identity: NodeDirectory.Identity, knowing known: KnownProcesses, group: any EventLoop,
    limits: TransportLimits, isTraced: Bool = false
  ) throws {
    let security = try identity.transportSecurity()
    // Refuse answers from former members of recovered clusters.
    let incarnations = KnownIncarnations(of: "", root: identity.root)
    self.incarnations = incarnations
    let trust: KnownTrust = KnownTrust(of: "", root: identity.root, incarnations: incarnations)
    self.trust = trust
    let (home, isMember): (TreePath, Bool) = (identity.credential.directory, identity.file.services.contains(.sector))
    let isFellowMember: @Sendable (VerifiedCredential) -> Bool = { peer in
      guard isMember, peer.directory == home else { return false }
      // A member without a store cannot tell.
      guard let credentials = known.credentials else { return true }
      return credentials.entry(peer.path)?.credential.claims.services.contains(.sector) ?? false
    }
    self.isFellowMember = isFellowMember
    var limits = limits
    // Use a short backoff, so that the process soon notices when the parent cluster returns. Calls have their own
    // pauses.
    limits.maxBackoff = Self.maxBackoff
    let links = NodeLinks(identity, security, group: group, limits: limits, known: known)
    self.links = links
    self.pool = ConnectionPool(
      Dialer(
        security, group: group, limits: limits, broker: links.broker, links: links.registry,
        interceptorsForPeer: { peer in
          var interceptors: [any ClientInterceptor] = []
          if !isFellowMember(peer) { interceptors.append(NodeProofCheck(trust: trust, peer: peer)) }
          interceptors.append(ResponseIncarnationCheck(incarnations: incarnations, process: peer.path))
          if isTraced { interceptors.append(TraceInterceptor(peer: "\(peer.path)")) }
          return interceptors
        }))
    self.discoveryClient = PooledDiscoveryClient(self.pool, FindDisclosure(directory: home, isGateway: !isMember)) {
      try await trust.require(.confidential([$0]), at: $1)
    }
    self.knownProcesses = known
    self.volumes = RemoteVolumes(
      pool: self.pool, verifier: ChainVerifier(root: identity.root), signatures: SignatureCache(),
      processes: { directory in await known.findProcesses(in: directory, hosting: .sector) })
  }

  private static let maxBackoff = Duration.seconds(1)

  /// The bytes that a member can still store; nil if it does not answer soon.
  func freeByteCount(of member: KnownProcess) async -> UInt64? {
    for address in member.addresses {
      let status: Blocktree_V1_SectorServiceStatusResponse? = try? await withTimeout(.seconds(1)) {
        let connection: NodeConnection = try await self.pool.connection(to: address, expecting: member.path)
        return try await Blocktree_V1_SectorService.Client(wrapping: connection.client).status(.init())
      }
      guard let status else { continue }
      return VolumeUsage(
        usedBytes: status.sectorBytesUsed, allocatedBytes: status.sectorBytesAllocated,
        diskFreeBytes: status.diskBytesFree, inodes: status.inodes
      ).freeBytes
    }
    return nil
  }

  /// Whether a node passes a health check at any of its addresses. The caller must limit the time.
  func isServing(_ node: KnownProcess) async -> Bool {
    await withTaskGroup(of: Bool.self, returning: Bool.self) { group in
      defer { group.cancelAll() }
      for address in node.addresses {
        group.addTask {
          guard let connection = try? await self.pool.connection(to: address, expecting: node.path) else {
            return false
          }
          let health: Grpc_Health_V1_HealthCheckResponse? =
            try? await Grpc_Health_V1_Health.Client(wrapping: connection.client).check(.init())
          return health?.status == .serving
        }
      }
      for await isServing in group where isServing { return true }
      return false
    }
  }

  /// Runs the connections while `body` runs.
  func withRunningConnections(_ body: () async throws -> Void) async throws {
    try await withThrowingTaskGroup(of: Void.self) { group in
      group.addTask { await self.pool.run() }
      group.addTask { await self.volumes.run() }
      group.addTask { await self.links.run() }
      defer { group.cancelAll() }
      try await body()
    }
  }
}

/// The processes that this one knows in its own directory and in others, with their addresses.
final class KnownProcesses: Sendable {
  private struct State {
    /// Processes in directories above, by directory.
    var ancestors: [TreePath: [KnownProcess]] = [:]
    /// The credential files that this process's own cluster stores or has copies of.
    var credentials: CredentialIndex?
    /// The processes that answer at the addresses of `cluster.seeds`.
    var seeds: [NetworkAddress: TreePath] = [:]
    /// The directories whose last lookup was answered by a cluster with a quorum.
    var currentDirectories: Set<TreePath> = []
    var find: Find?
    var readCredential: ReadCredential?
    var confirmAbsence: ConfirmAbsence?
    var readHistory: ReadHistory?
  }

  /// Asks other processes for the processes in a directory that have a service, or for all; empty when no process
  /// answers.
  typealias Find = @Sendable (TreePath, Service?) async -> [KnownProcess]

  /// Asks other processes for a principal's credential file; nil when it does not exist, or no process answers.
  typealias ReadCredential = @Sendable (TreePath) async -> [UInt8]?

  /// Asks other processes whether a path certainly has no credential.
  typealias ConfirmAbsence = @Sendable (TreePath) async throws -> Bool
  typealias ReadHistory = @Sendable (TreePath) async throws -> CredentialHistory

  /// The maximum number of directories above that are remembered.
  private static let directoryCountMax = 64

  private let state: Mutex<State>
  /// The processes that were known at the start, by directory.
  private let initial: [TreePath: [KnownProcess]]

  /// - Parameters:
  ///   - storedState: names the processes that existed when this one was added. The first process has none.
  ///   - members: the last known other members. A process that has lost its store publishes its address through them.
  init(_ storedState: StoredNodeState, members: [KnownProcess]) {
    var state = State()
    let members = members.filter { !$0.addresses.isEmpty }
    for member in members {
      if let directory = member.path.parent { state.ancestors[directory, default: []].append(member) }
    }
    for process in (storedState.startFrom ?? [:]).values {
      guard let path = try? TreePath(parsing: process.path), let directory = path.parent else { continue }
      let addresses = process.addresses.compactMap { try? NetworkAddress(parsing: $0) }
      // If the addresses differ, either may be the newer one.
      if members.contains(where: { $0.path == path && $0.addresses == addresses }) { continue }
      state.ancestors[directory, default: []].append(.init(path: path, addresses: addresses))
    }
    self.initial = state.ancestors
    self.state = Mutex(state)
  }

  /// The credential files that this process's own cluster knows; nil in a gateway, and until this process serves.
  var credentials: CredentialIndex? {
    get { self.state.withLock { $0.credentials } }
    set { self.state.withLock { $0.credentials = newValue } }
  }

  /// Finds processes of other directories; nil until this process serves.
  var queryProcesses: Find? {
    get { self.state.withLock { $0.find } }
    set { self.state.withLock { $0.find = newValue } }
  }

  /// Nil until this process serves.
  var confirmAbsence: ConfirmAbsence? {
    get { self.state.withLock { $0.confirmAbsence } }
    set { self.state.withLock { $0.confirmAbsence = newValue } }
  }

  /// Nil until this process serves.
  var readHistory: ReadHistory? {
    get { self.state.withLock { $0.readHistory } }
    set { self.state.withLock { $0.readHistory = newValue } }
  }

  /// Reads credential files that other clusters store; nil until this process serves.
  var fetchCredentialFile: ReadCredential? {
    get { self.state.withLock { $0.readCredential } }
    set { self.state.withLock { $0.readCredential = newValue } }
  }

  /// Like ``processes(in:hosting:)``, but asks other processes when none is known.
  func findProcesses(in directory: TreePath, hosting service: Service) async -> [KnownProcess] {
    let known = self.processes(in: directory, hosting: service)
    if !known.isEmpty { return known }
    return await self.queryProcesses?(directory, service) ?? []
  }

  /// A credential file that another cluster stores; nil when it does not exist or verify, or no process answers.
  func verifiedCredentialFile(of path: TreePath, _ verifier: ChainVerifier) async -> CredentialFile? {
    guard let bytes = await self.fetchCredentialFile?(path), let file = try? CredentialFile(bytes: bytes),
      let verified = try? file.verifyAsOfIssue(with: verifier), verified.credential.path == path
    else { return nil }
    return file
  }

  /// Replaces the known processes in a directory by those that another process has named. Ignores a new directory
  /// if too many are known already.
  ///
  /// - Parameter isCurrent: false if the answer may be outdated.
  func setProcesses(_ processes: [KnownProcess], in directory: TreePath, isCurrent: Bool) {
    self.state.withLock { state in
      guard state.ancestors[directory] != nil || state.ancestors.count < Self.directoryCountMax else { return }
      state.ancestors[directory] = processes
      if isCurrent { state.currentDirectories.insert(directory) } else { state.currentDirectories.remove(directory) }
    }
  }

  func noteFailedLookup(in directory: TreePath) { self.state.withLock { _ = $0.currentDirectories.remove(directory) } }

  /// Whether the last lookup of a directory's processes got a current answer.
  func hasCurrentList(of directory: TreePath) -> Bool {
    self.state.withLock { $0.currentDirectories.contains(directory) }
  }

  /// Makes a process the first one to try in its directory. Its known addresses stay, after the given ones.
  func addProcess(_ process: KnownProcess) {
    guard let directory = process.path.parent else { return }
    self.state.withLock { state in
      guard state.ancestors[directory] != nil || state.ancestors.count < Self.directoryCountMax else { return }
      let known: [KnownProcess] = state.ancestors[directory] ?? []
      let merged: KnownProcess = process.addingAddresses(from: known)
      state.ancestors[directory] =
        [merged] + known.filter { $0.path != process.path }.prefix(DiscoveryLimits.foundProcessesMax - 1)
    }
  }

  /// Adds the addresses of a directory that a restart would try, and those that the last start has tried.
  func addStartingPoints(of storedState: StoredNodeState, in directory: TreePath) {
    let stored: [KnownProcess] = KnownProcesses(storedState, members: []).initial[directory] ?? []
    self.state.withLock { state in
      for process in stored + (self.initial[directory] ?? []) {
        var known: [KnownProcess] = state.ancestors[directory] ?? []
        if let index = known.firstIndex(where: { $0.path == process.path }) {
          let addresses: [NetworkAddress] =
            known[index].addresses + process.addresses.filter { !known[index].addresses.contains($0) }
          known[index] = .init(
            path: process.path, services: known[index].services,
            addresses: Array(addresses.prefix(NetworkAddress.countMax)))
        } else if stored.contains(process) {
          // Other processes of the last start may have been removed since.
          known.append(process)
        }
        state.ancestors[directory] = known
      }
    }
  }

  /// Sets the address of a process above, and removes its former addresses.
  func setProcess(_ process: TreePath, at address: NetworkAddress) {
    guard let directory = process.parent else { return }
    self.state.withLock { state in
      guard state.ancestors[directory] != nil || state.ancestors.count < Self.directoryCountMax else { return }
      let processes = state.ancestors[directory] ?? []
      let services = processes.first { $0.path == process }?.services ?? []
      state.ancestors[directory] =
        processes.filter { $0.path != process } + [.init(path: process, services: services, addresses: [address])]
    }
  }

  /// - Parameter process: nil if none answers there.
  func setProcess(_ process: TreePath?, atSeed seed: NetworkAddress) {
    self.state.withLock { $0.seeds[seed] = process }
  }

  var processesAtSeeds: [KnownProcess] {
    self.state.withLock { $0.seeds }.map { KnownProcess(path: $0.value, addresses: [$0.key]) }
  }

  /// An address of `cluster.seeds` where the process answers.
  func seed(of process: TreePath) -> NetworkAddress? {
    self.state.withLock { state in state.seeds.first { $0.value == process }?.key }
  }

  /// The processes in a directory whose credentials name a service, and those whose services are not known.
  func processes(in directory: TreePath, hosting service: Service) -> [KnownProcess] {
    let (credentials, ancestors) = self.state.withLock { ($0.credentials, $0.ancestors[directory] ?? []) }
    let own = (credentials?.processes(in: directory) ?? []).filter { $0.credential.claims.services.contains(service) }
    if own.isEmpty { return ancestors.filter { $0.mayHost(service) } }
    return own.map(\.process)
  }

  /// All known processes in a directory, with any services. The seed of a process is its first address.
  func allProcesses(in directory: TreePath) -> [KnownProcess] {
    let (credentials, ancestors) = self.state.withLock { ($0.credentials, $0.ancestors[directory] ?? []) }
    let own = (credentials?.processes(in: directory) ?? []).map(\.process)
    return (own.isEmpty ? ancestors : own).map { (process: KnownProcess) -> KnownProcess in
      guard let seed = self.seed(of: process.path) else { return process }
      return KnownProcess(
        path: process.path, services: process.services, addresses: [seed] + process.addresses.filter { $0 != seed })
    }
  }

  /// Redirects callers to the processes of a directory above; nil when none is known.
  func redirection(to directory: TreePath) -> Redirection? {
    let processes = self.processes(in: directory, hosting: .filesystem)
    guard !processes.isEmpty else { return nil }
    return Redirection(directory: directory, processes: processes)
  }

  /// The processes that a new process below should contact first: those of this cluster, and the known ones above.
  func startingPointsForNewProcess(
    home: TreePath, own: (path: TreePath, addresses: [NetworkAddress])
  ) -> [(path: TreePath, addresses: [String])] {
    var siblings = self.processes(in: home, hosting: .sector).filter { $0.path != own.path }
    siblings.insert(.init(path: own.path, addresses: own.addresses), at: 0)
    let ancestors = self.state.withLock { $0.ancestors }.sorted { $0.key < $1.key }.flatMap(\.value)
    return (siblings + ancestors.filter { $0.path.parent != home }).map { ($0.path, $0.addresses.map(\.description)) }
  }
}
