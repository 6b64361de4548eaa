// SPDX-License-Identifier: Apache-2.0

internal import Filesystem
internal import Inodes
internal import Logging
internal import NIOCore
internal import Sectors
internal import ServiceLifecycle
internal import Trust

// A gateway is a process with the service `filesystem` but without `sector`. It has the key of its directory, and
// serves data that other processes store. Its only state is copies, so it can be removed and set up again at any time.
extension Node {
  private static let gatewayRetryInterval = Duration.seconds(1)

  /// Serves until the node must end. Restarts when another cluster takes over the directory.
  func serveAsGateway(_ context: NodeContext) async throws {
    let end = context.end
    while end.resetForRestart() {
      let parts = try await end.runUntilRequested { try await self.waitForGatewayComponents(context) }
      guard let parts = parts ?? nil else { break }
      try await self.run(try self.allGatewayServices(parts, context))
      if end.mustNotReuseContext || Task.isCancelled { break }
    }
  }

  /// The components of a gateway.
  struct GatewayComponents: Sendable {
    let home: GatewayHome
    let cluster: GatewayCluster
    let filesystem: FilesystemParts
    /// Nil for the root directory.
    let parent: ParentCluster?
    let processes: ProcessCache
    /// Copies of the parent cluster's records, for use while it cannot be reached. Nil for the root directory, and when
    /// the parent cluster also serves the home.
    let copies: ParentCache?
  }

  /// Waits until the cluster of the directory can be reached. Before that, there is nothing to serve.
  private func waitForGatewayComponents(_ context: NodeContext) async throws -> GatewayComponents {
    var lastError = ""
    while true {
      do { return try await self.makeGatewayComponents(context) } catch {
        // Waiting does not help against other errors.
        guard error is SectorError || error is FilesystemError else { throw error }
        if case .noKey(let file)? = error as? FilesystemError, file == .rootDirectory { throw NodeError.noKey(.root) }
        if lastError != "\(error)" {
          lastError = "\(error)"
          self.reportWaiting(
            "the cluster that serves the directory cannot be reached: waiting for it",
            metadata: [
              "directory": "\(context.home?.path ?? .root)", "error": "\(error)",
              "remedy": "if its nodes were replaced, list a new node's address in cluster.seeds",
            ])
        }
      }
      self.restartIfCredentialWasRenewed(context)
      try await Task.sleep(for: Self.gatewayRetryInterval)
    }
  }

  private func makeGatewayComponents(_ context: NodeContext) async throws -> GatewayComponents {
    let (identity, network) = (context.identity, context.network)
    let storedState = try StoredNodeState(readingFrom: self.directory.stateFile)
    var key: FilesystemHome?
    if let place = context.home {
      key = place.filesystemHome(storedState, identity)
      if key == nil { throw NodeError.noKey(place.path) }
    }
    let verifier = ChainVerifier(root: identity.root)
    let processes = self.processCache(context)
    let home = try await GatewayHome.askParentCluster(
      context.home, knownBefore: storedState.generation.map { Generation($0) }, volumes: network.volumes,
      verifier: verifier, processes: processes)
    let volume = try await network.volumes.volume(
      home.cluster.generation, serving: home.cluster.path, home.cluster.fileID)
    guard let remote = volume as? RemoteVolume else { throw SectorError.internalFault("volume") }
    let remotePrincipals = RemotePrincipals()
    let cluster = GatewayCluster(
      home: home.path, volume: remote, remotePrincipals: remotePrincipals, identity: identity.credential)
    let (known, parent) = (network.knownProcesses, home.parentClusterDirectory)
    let filesystem = try await FilesystemParts(
      gatewayTo: remote, signatures: network.volumes.signatures, identity: identity.credential, keys: identity.keys,
      pool: context.pool, home: key, volumes: network.volumes,
      neighbours: RemoteLookups(
        parent: { parent.flatMap { known.redirection(to: $0) } },
        credential: { await known.verifiedCredentialFile(of: $0, verifier) },
        confirmsAbsence: { try await known.confirmAbsence?($0) ?? false },
        freeByteCount: { await network.freeByteCount(of: $0) },
        isServing: { await network.isServing($0) },
        processes: { await known.queryProcesses?($0, nil) ?? [] },
        confirms: { cluster.confirms($0) }), now: WallClock.nanoseconds)
    // If the parent cluster also stores the home's contents, copies are useless without it.
    let isServedApart = home.homeBelowRoot.map { $0.directory.generation != home.cluster.generation } ?? false
    let copies = home.homeBelowRoot.flatMap { isServedApart ? self.parentCache(of: $0, context) : nil }
    await copies?.restore(to: filesystem)
    return GatewayComponents(
      home: home, cluster: cluster, filesystem: filesystem,
      parent: home.homeBelowRoot.map { ParentCluster(home: $0, volumes: network.volumes, verifier: verifier) },
      processes: processes, copies: copies)
  }

  private func allGatewayServices(_ parts: GatewayComponents, _ context: NodeContext) throws -> [any ServiceLifecycle
    .Service]
  {
    let discovery = NodeDiscovery(
      parts.cluster, ChainVerifier(root: context.identity.root), parts.filesystem, context.network,
      parent: parts.home.parentClusterDirectory)
    let needs = ConnectionPriorities(
      isMember: { _ in false }, owners: { [files = parts.filesystem.core] in await files.ownersWithReservedCapacity() })
    let clients = self.clientFacingComponents(
      context, discovery, parts.filesystem, member: nil, needs: needs,
      marks: { [remotePrincipals = parts.cluster.remotePrincipals] in remotePrincipals.remotePrincipal(at: $0)?.services
      },
      // Members introduce new processes, gateways do not.
      startFrom: { [] })
    // All valid certificates are accepted at the handshake: callers are confirmed with their first call.
    return try self.makeServices(
      ServerComponents(health: HealthState(), gateway: parts, clients: clients), context)
  }
}
