// SPDX-License-Identifier: Apache-2.0

internal import Discovery
internal import Filesystem
internal import Logging
internal import Support
internal import Transport
internal import Trust

/// Learns new nodes of the clusters that this node depends on, from the addresses in `cluster.seeds`. A site or gateway
/// needs this if it was off while all the nodes that it knew were replaced.
///
/// A seed is not trusted. Its node must prove its path, and show a credential with the `sector` service for its key. It
/// answers only with a quorum, and the pool refuses answers from earlier incarnations. Once the cluster answers, its
/// own list of nodes decides, and the seeds are no longer used.
struct SeedAdoption: Sendable {
  private enum Outcome: Hashable {
    case adopted(TreePath)
    case refused(TreePath, why: String)
  }

  private static let interval: Duration = .seconds(2)
  private static let dialTimeout: Duration = .seconds(8)

  private let seeds: Set<NetworkAddress>
  /// The directories of the clusters above, and for a gateway also its own.
  private let directories: Set<TreePath>
  private let own: TreePath
  private let network: NodeNetwork
  private let verifier: ChainVerifier
  private let logger: Logger

  init(_ seeds: [NetworkAddress], _ context: NodeContext, logger: Logger) {
    let identity: NodeDirectory.Identity = context.identity
    let above: [TreePath] = context.home?.ancestors.map(\.path) ?? []
    self.seeds = Set(seeds)
    self.directories = Set(identity.file.services.contains(.sector) ? above : above + [identity.credential.directory])
    self.own = identity.credential.path
    self.network = context.network
    self.verifier = ChainVerifier(root: identity.root)
    self.logger = logger
  }

  /// Follows each seed until the task is cancelled.
  func run() async {
    await withDiscardingTaskGroup { group in
      for seed in self.seeds { group.addTask { await self.follow(seed) } }
    }
  }

  private func follow(_ seed: NetworkAddress) async {
    var logged: Outcome?
    await Worker("finding nodes at a seed", every: Self.interval, startsAtOnce: true).run { _ in
      guard let outcome = await self.check(seed), outcome != logged, !Task.isCancelled else { return }
      logged = outcome
      switch outcome {
      case .adopted(let node):
        self.logger.notice(
          "found a node through cluster.seeds", metadata: ["process": "\(node)", "address": "\(seed)"])
      case .refused(let node, let why):
        self.logger.notice(
          "ignored a node in cluster.seeds", metadata: ["process": "\(node)", "address": "\(seed)", "why": "\(why)"])
      }
    }
  }

  /// Nil if no node of a missed cluster answers at the seed, or if the node is known there already.
  private func check(_ seed: NetworkAddress) async -> Outcome? {
    let (known, pool): (KnownProcesses, ConnectionPool) = (self.network.knownProcesses, self.network.pool)
    let missed: Set<TreePath> = self.directories.filter { !known.hasCurrentList(of: $0) }
    guard !missed.isEmpty else { return nil }
    let peer: VerifiedCredential? = try? await withTimeout(Self.dialTimeout) {
      try await pool.connection(to: seed, expecting: nil).peer
    }
    guard let peer, peer.path != self.own, missed.contains(peer.directory),
      !known.processes(in: peer.directory, hosting: .sector).contains(where: {
        $0.path == peer.path && $0.addresses.contains(seed)
      })
    else { return nil }
    let services: [Service]
    do { services = try await self.provenServices(of: peer, at: seed) } catch {
      return .refused(peer.path, why: StatusDetails(describing: error).message)
    }
    guard services.contains(.sector) else {
      return .refused(peer.path, why: "it has no credential with the service 'sector'")
    }
    known.addProcess(KnownProcess(path: peer.path, services: services, addresses: [seed]))
    await self.network.volumes.refreshProcesses(of: peer.directory)
    return .adopted(peer.path)
  }

  /// The services in a node's credential; empty if it does not show a valid credential for its key.
  private func provenServices(of peer: VerifiedCredential, at seed: NetworkAddress) async throws -> [Service] {
    let answer: CredentialAnswer = try await self.network.discoveryClient.readCredential(
      peer.path, at: KnownProcess(path: peer.path, addresses: [seed]))
    guard case .file(let stored, _) = answer,
      let file = try? CredentialFile(bytes: stored.bytes).verifyAsOfIssue(with: self.verifier),
      file.credential.path == peer.path, file.credential.keyID == peer.keyID
    else { return [] }
    return file.services
  }
}
