// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import NIOPosix
internal import SectorStore
internal import Sectors
internal import Support
internal import Telemetry
internal import Transport
internal import Trust

/// The context that all services of a node share, for every kind of process. Apart from `socketOfWonClaim`, it stays
/// the same when the services restart.
struct NodeContext: Sendable {
  let identity: NodeDirectory.Identity
  /// Nil for a process of the root directory.
  let home: DelegatedHome?
  let network: NodeNetwork
  /// The port stays the same when the node restarts its services.
  let listen: ListenAddress
  let pool: NIOThreadPool
  let eventLoops: MultiThreadedEventLoopGroup
  let end: StopOrRestartRequest
  let run: ProcessRun
  let jobs: JobMonitor
  /// The counts continue when the node restarts with another store.
  let metrics: MetricsRegistry
  let start: NodeMetrics.StartTime
  /// Called when the node answers clients, and again after each restart of its services.
  let whenReady: @Sendable (Node.ReadinessReport) -> Void
  /// The socket on which the process has listened since before it won its ``GenerationClaim``. Only the first server
  /// after the claim uses it; nil for all others.
  var socketOfWonClaim: ListeningSocket?

  mutating func closeSocketOfWonClaim() async {
    await self.socketOfWonClaim?.close()
    self.socketOfWonClaim = nil
  }

  /// Nil for a process of the root directory.
  var parent: ParentCluster? {
    self.home.map {
      ParentCluster(home: $0, volumes: self.network.volumes, verifier: ChainVerifier(root: self.identity.root))
    }
  }
}

/// The files of a member for the generation that it belongs to.
struct MemberStorage: Sendable {
  let generation: Generation
  let storeLocation: StoreLocation
  let warrantFile: RecoveryWarrantFile

  init(_ directory: NodeDirectory, _ generation: Generation, root: RootCertificate, files: any FileLayer) {
    self.generation = generation
    self.storeLocation = StoreLocation(directory.store(generation: generation.rawValue), files: files)
    self.warrantFile = RecoveryWarrantFile(
      path: directory.warrant(generation: generation.rawValue), root: root, generation: generation.rawValue)
  }
}
