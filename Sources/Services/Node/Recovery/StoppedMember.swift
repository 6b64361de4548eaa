// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import NIOCore
internal import NIOPosix
internal import Raft
internal import SectorStore
internal import Sectors
internal import Transport
internal import Trust

/// A node that does not run, for commands that give up its store. The caller must hold the lock of its directory.
struct StoppedMember: Sendable {
  let identity: NodeDirectory.Identity
  let generation: Generation
  let location: StoreLocation
  /// The other members that the node last knew.
  let others: [KnownProcess]
  private let state: StoredNodeState
  private let warrantFile: RecoveryWarrantFile

  init(_ identity: NodeDirectory.Identity, in directory: NodeDirectory) throws {
    self.identity = identity
    self.state = try StoredNodeState(readingFrom: directory.stateFile)
    self.generation = self.state.ownGeneration(in: try DelegatedHome(self.state, of: identity.credential.path)) ?? .root
    self.location = StoreLocation(directory.store(generation: self.generation.rawValue), files: HostFiles())
    self.others = MemberListFile.read(directory)
    self.warrantFile = RecoveryWarrantFile(
      path: directory.warrant(generation: self.generation.rawValue), root: identity.root,
      generation: self.generation.rawValue)
  }

  /// Whether the node has heard of a restore that leaves its store out. False if that cannot be read.
  func isLeftOut() async -> Bool {
    guard self.location.hasStore, let warrant = try? self.warrantFile.read(),
      let store = try? SectorStore.open(at: self.location.path, appliesLog: false)
    else { return false }
    let isLeftOut: Bool? = try? warrant.leavesOut(store, root: self.identity.root)
    // Nothing was changed, and the disk may be full.
    try? await store.close()
    return isLeftOut ?? false
  }

  /// Runs `body` with a dialer that uses the node's credential, and reaches other nodes through relays, too.
  func withDialer(_ body: (Dialer) async throws -> Void) async throws {
    let loop: any EventLoop = MultiThreadedEventLoopGroup.singleton.next()
    let limits: TransportLimits = MemberLimits.transport()
    let network: NodeNetwork = try NodeNetwork(
      self.identity, knowing: KnownProcesses(self.state, members: self.others), group: loop, limits: limits,
      isTraced: false)
    let dialer: Dialer = Dialer(
      try self.identity.transportSecurity(), group: loop, limits: limits, broker: network.links.broker,
      links: network.links.registry)
    try await network.withRunningConnections { try await body(dialer) }
  }

  /// Opens the store, without changing it.
  func position() async throws(StoreError) -> StoreLossRisk.Position {
    let store: SectorStore = try SectorStore.open(at: self.location.path, appliesLog: false)
    let incarnation: Result<ClusterIncarnation, StoreError> = Result { () throws(StoreError) in
      try ClusterIncarnation(of: store, root: self.identity.root)
    }
    // Nothing was changed, and the disk may be full.
    try? await store.close()
    return StoreLossRisk.Position(
      member: store.configuration.presetMemberID, incarnation: try incarnation.get().number.rawValue,
      appliedIndex: store.recoveredLog.applied.rawValue)
  }
}
