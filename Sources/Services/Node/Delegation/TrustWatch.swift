// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import BlocktreeSchema
internal import Filesystem
internal import GRPCCore
internal import Logging
internal import NIOPosix
internal import Support
internal import Transport
internal import Trust

/// Keeps ``NodeNetwork/trust`` up to date, and closes the connections to nodes that have become void.
///
/// A site or gateway asks all known nodes of its own cluster and of those above, and saves their statements. No call
/// waits for that. A member of the root cluster asks no node.
struct TrustWatch: Sendable {
  private static let interval: Duration = .seconds(10)
  /// The timeout for one node, with the dial.
  private static let timeout: Duration = .seconds(8)
  /// The delay before the next address of a node is dialled, too.
  private static let dialInterval: Duration = .milliseconds(250)

  private let own: TreePath
  private let directories: Set<TreePath>
  private let network: NodeNetwork
  private let file: SavedTrustNews
  private let threads: NIOThreadPool
  private let jobs: JobMonitor
  private let logger: Logger
  /// The news in the file at the start.
  private let saved: NodeTrust.News

  /// Reads the saved statements, so that they count for the node's first call.
  init(_ directory: NodeDirectory, _ context: NodeContext, logger: Logger) {
    let identity: NodeDirectory.Identity = context.identity
    let above: [TreePath] = context.home?.ancestors.map(\.path) ?? []
    let isRootMember: Bool = context.home == nil && identity.file.services.contains(.sector)
    self.own = identity.credential.path
    self.directories = isRootMember ? [] : Set(above + [identity.credential.directory])
    self.network = context.network
    self.file = SavedTrustNews(directory, root: identity.root)
    self.threads = context.pool
    self.jobs = context.jobs
    self.logger = logger
    self.saved = isRootMember ? NodeTrust.News() : self.file.read()
    self.applySavedNews()
  }

  /// Runs until the task is cancelled.
  func run() async {
    await withDiscardingTaskGroup { group in
      for directory in self.directories { group.addTask { await self.follow(directory) } }
      group.addTask { await self.enforceAndSave() }
    }
  }

  /// Saved statements count as soon as a node has shown their warrant again.
  private func applySavedNews() {
    if !self.saved.statements.isEmpty { self.network.trust.learn(self.saved, adoptsWarrants: false) }
  }

  // MARK: Asking

  private func follow(_ directory: TreePath) async {
    let known: KnownProcesses = self.network.knownProcesses
    var sources: NewsSources = NewsSources()
    await Worker("asking for revocations", every: Self.interval, startsAtOnce: true).run { _ in
      sources.setListed(known.allProcesses(in: directory).filter { $0.path != self.own })
      let outcomes: [KnownProcess: NewsSources.Outcome] = await self.ask(sources.nodes)
      let missed: [KnownProcess] = sources.record(
        outcomes, revoked: Set(self.network.trust.current.revokedSerials.keys))
      guard !missed.isEmpty else { return }
      for node in missed { known.addProcess(node) }
      await self.network.volumes.refreshProcesses(of: directory)
    }
  }

  private func ask(_ nodes: [KnownProcess]) async -> [KnownProcess: NewsSources.Outcome] {
    var peers: [KnownProcess: VerifiedCredential] = [:]
    await withTaskGroup(of: (KnownProcess, VerifiedCredential?).self) { group in
      for node in nodes {
        group.addTask {
          let peer: VerifiedCredential? = try? await withTimeout(Self.timeout) { await self.ask(node) }
          return (node, peer)
        }
      }
      for await (node, peer) in group {
        peers[node] = peer
        self.applySavedNews()
      }
    }
    // Judge last, because any answer can revoke any node.
    let trust: NodeTrust = self.network.trust.current
    var outcomes: [KnownProcess: NewsSources.Outcome] = [:]
    for node in nodes { outcomes[node] = .failed }
    for (node, peer) in peers { outcomes[node] = Self.isVoid(peer, trust) ? .void : .answered }
    return outcomes
  }

  /// Takes a node's news, and returns its certificate; nil if it does not answer.
  private func ask(_ node: KnownProcess) async -> VerifiedCredential? {
    guard let connection = await self.connection(to: node) else { return nil }
    do {
      if self.network.isFellowMember(connection.peer) || !node.mayHost(.sector) {
        // Warrants must only travel downwards. In a circle, they would outlast the restart that gives up a restore.
        let proof: Blocktree_V1_GetNodeProofResponse = try await Blocktree_V1_DiscoveryService.Client(
          wrapping: connection.client
        ).getNodeProof(Blocktree_V1_GetNodeProofRequest())
        self.network.trust.learn(NodeTrust.News(proof.news), adoptsWarrants: false)
      } else {
        try await self.network.trust.refresh(over: connection)
      }
      return connection.peer
    } catch {
      return nil
    }
  }

  /// Prefers a connection to a key that is not void, because the old image of a node may run beside its successor.
  private func connection(to node: KnownProcess) async -> NodeConnection? {
    let (pool, trust): (ConnectionPool, NodeTrust) = (self.network.pool, self.network.trust.current)
    if let open = pool.openConnection(toProcess: node.path)?.connection, !Self.isVoid(open.peer, trust) { return open }
    return await withTaskGroup(of: NodeConnection?.self) { group in
      defer { group.cancelAll() }
      for (index, address) in node.addresses.enumerated() {
        group.addTask {
          guard (try? await Task.sleep(for: Self.dialInterval * index)) != nil else { return nil }
          return try? await withTimeout(Self.timeout / 2) {
            try await pool.connection(to: address, expecting: node.path)
          }
        }
      }
      var refused: NodeConnection?
      for await case let connection? in group {
        guard Self.isVoid(connection.peer, trust) else { return connection }
        refused = connection
      }
      // Its key may have a new credential.
      return refused
    }
  }

  private static func isVoid(_ peer: VerifiedCredential, _ trust: NodeTrust) -> Bool {
    trust.node(at: peer.path, keyID: peer.keyID).flatMap { trust.voidness(of: $0) } != nil
  }

  // MARK: Acting on news

  private func enforceAndSave() async {
    var handled: [TrustStatement] = []
    var written: NodeTrust.News = NodeTrust.News()
    await Worker("enforcing revocations", every: .seconds(1)).run { _ in
      let trust: NodeTrust = self.network.trust.current
      await self.jobs.attempt("saving the revocations of nodes") {
        guard !self.directories.isEmpty, trust.news != written else { return }
        try await self.threads.runIfActive { try self.file.add(trust.news) }
        written = trust.news
      }
      guard trust.statements != handled else { return }
      handled = trust.statements
      await self.closeVoidConnections(trust)
    }
    // The node is stopping. It may start without its uplink, and must know the last second's statements then.
    let last: NodeTrust.News = self.network.trust.current.news
    guard !self.directories.isEmpty, last != written else { return }
    do { try self.file.add(last) } catch {
      self.logger.warning("cannot save the revocations of nodes", metadata: ["error": "\(error)"])
    }
  }

  /// The interceptor refuses only new calls, but a stream of sector operations lasts as long as its connection.
  private func closeVoidConnections(_ trust: NodeTrust) async {
    let doubtful: [NodeConnection] = self.network.pool.connections.filter {
      !self.network.isFellowMember($0.peer)
        && trust.verdict(for: .operational, at: $0.peer.path, keyID: $0.peer.keyID) != .accepted
    }
    await withDiscardingTaskGroup { group in
      for connection in doubtful {
        group.addTask {
          do {
            try await self.network.trust.require(.operational, at: connection)
          } catch {
            guard !Task.isCancelled else { return }
            self.logger.notice(
              "closed the connection to a node that has not shown a valid credential",
              metadata: ["process": "\(connection.peer.path)", "why": "\(StatusDetails(describing: error).message)"])
            connection.close()
          }
        }
      }
    }
  }
}
