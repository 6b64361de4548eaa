// SPDX-License-Identifier: Apache-2.0

package import Filesystem
package import Inodes
package import Sectors
internal import Support
package import Transport
package import Trust

/// The volumes of other clusters, one for each generation that this process uses. When there are too many, the least
/// recently used one is dropped.
///
/// Calls work while the ``ConnectionPool`` and ``run()`` run.
package final class RemoteVolumes: RemoteVolumeSource {
  /// The timeouts of calls.
  package struct Timing: Hashable, Sendable {
    /// The timeout of a call that changes nothing, including its retries.
    package var readTimeout = Duration.seconds(5)
    /// The timeout of a commit, including its retries.
    package var changeTimeout = Duration.seconds(10)
    /// How often to check that waiting calls make progress.
    package var watchInterval = Duration.milliseconds(500)
    /// How long a process may take to answer whether it is alive.
    package var probeTimeout = Duration.seconds(2)

    package init() {}
  }

  /// Returns the known processes with the sector service in a directory. Must end soon when it is cancelled.
  package typealias ProcessLookup = @Sendable (TreePath) async -> [KnownProcess]

  /// The maximum number of volumes.
  package static let volumesMax = 256

  private struct CachedVolume {
    let volume: RemoteVolume
    var lastUse: UInt64
  }

  private struct State {
    var volumes: [Generation: CachedVolume] = [:]
    /// The circuit breaker of each generation; at most `volumesMax`.
    var circuitBreakers: [Generation: ClusterTimeoutCircuitBreaker] = [:]
    var useCount: UInt64 = 0
  }

  private let pool: ConnectionPool
  private let signers: SignerCache
  /// Signatures that this process has already verified.
  let signatures: SignatureCache
  private let timing: Timing
  private let processLookup: ProcessLookup
  private let state = Mutex(State())
  /// The streams that ``run()`` must run. Their number is bounded by that of the connections: a stream is opened only
  /// when the former one on its connection has ended.
  private let newStreams: AsyncStream<SectorStream>
  private let newStreamsContinuation: AsyncStream<SectorStream>.Continuation

  /// - Parameters:
  ///   - pool: run by the caller. Its dialer should refuse answers from earlier incarnations of a cluster.
  ///   - signatures: those that this process has already verified.
  ///   - processes: called when a volume is made, and when none of the known processes can be reached.
  package init(
    pool: ConnectionPool, verifier: ChainVerifier, signatures: SignatureCache, timing: Timing = Timing(),
    processes: @escaping ProcessLookup
  ) {
    self.pool = pool
    self.signers = SignerCache(verifier: verifier)
    self.signatures = signatures
    self.timing = timing
    self.processLookup = processes
    (self.newStreams, self.newStreamsContinuation) = AsyncStream.makeStream(of: SectorStream.self)
  }

  package func volume(
    _ generation: Generation, serving directory: TreePath, _ id: Inodes.FileID
  ) async throws(SectorError) -> any Volume {
    if let volume = self.cachedVolume(generation, directory) { return volume }
    let start = self.newStreamsContinuation
    let cluster = RemoteCluster(
      generation, serving: directory, pool: self.pool, timing: self.timing, silence: self.circuitBreaker(generation),
      processes: self.processLookup,
      start: { start.yield($0) })
    let volume = try await RemoteVolume(cluster, signers: self.signers, signatures: self.signatures)
    return self.cacheVolume(volume)
  }

  /// Makes the volumes of a directory look up their processes again. A call does that only if none can be reached, and
  /// so would stay with an outdated node that still answers.
  func refreshProcesses(of directory: TreePath) async {
    let volumes: [RemoteVolume] = self.state.withLock { $0.volumes.values.map(\.volume) }
    for volume in volumes where volume.directory == directory { _ = await volume.cluster.searchForNewProcesses() }
  }

  private func circuitBreaker(_ generation: Generation) -> ClusterTimeoutCircuitBreaker {
    self.state.withLock { state in
      if let silence = state.circuitBreakers[generation] { return silence }
      if state.circuitBreakers.count >= Self.volumesMax { state.circuitBreakers.removeAll() }
      let silence = ClusterTimeoutCircuitBreaker()
      state.circuitBreakers[generation] = silence
      return silence
    }
  }

  private func cachedVolume(_ generation: Generation, _ directory: TreePath) -> RemoteVolume? {
    self.state.withLock { state in
      guard let entry = state.volumes[generation], entry.volume.directory == directory else { return nil }
      state.useCount += 1
      state.volumes[generation]?.lastUse = state.useCount
      return entry.volume
    }
  }

  /// Stores a volume, unless another call was faster. Returns the stored one.
  private func cacheVolume(_ volume: RemoteVolume) -> RemoteVolume {
    self.state.withLock { state in
      if let entry = state.volumes[volume.generation], entry.volume.directory == volume.directory {
        return entry.volume
      }
      if state.volumes[volume.generation] == nil, state.volumes.count >= Self.volumesMax {
        let oldest = state.volumes.min { $0.value.lastUse < $1.value.lastUse }
        if let oldest { state.volumes[oldest.key] = nil }
      }
      state.useCount += 1
      state.volumes[volume.generation] = CachedVolume(volume: volume, lastUse: state.useCount)
      return volume
    }
  }

  // MARK: Copies of records

  /// Adds a certificate chain, if it leads to the domain's root.
  func add(signer chain: CertificateChain) { _ = try? self.signers.add(stored: chain) }

  /// The certificate chains of all principals that have signed or accepted these records; nil unless all are known.
  func signers(of records: [InodeRecord]) -> [CertificateChain]? {
    var chains: [Digest32: CertificateChain] = [:]
    for record in records {
      guard let acceptance = record.acceptance else { return nil }
      for digest in [
        acceptance.signerChainDigest, record.content.signerChainDigest, record.attributes.signerChainDigest,
        record.links.signerChainDigest,
      ]
      where chains[digest] == nil {
        guard let signer = self.signers.signer(digest) else { return nil }
        chains[digest] = signer.chain
      }
    }
    return chains.sorted { $0.key.bytes.lexicographicallyPrecedes($1.key.bytes) }.map(\.value)
  }

  /// Whether a record was accepted by a process of a directory, if that can be verified without a call.
  func hasValidSignatures(_ record: InodeRecord, servedBy directory: TreePath) -> Bool {
    RecordVerifier(record, signers: self.signers)
      .verify(as: .process(clusterDirectory: directory), signatures: self.signatures).faults.isEmpty
  }

  /// Runs the streams of the volumes, and detects processes that have stopped answering waiting calls. Runs until the
  /// task is cancelled. Call it once.
  package func run() async {
    await withDiscardingTaskGroup { tasks in
      tasks.addTask { await self.watchForSilence() }
      for await stream in self.newStreams {
        tasks.addTask { await stream.run() }
      }
      tasks.cancelAll()
    }
  }

  private func watchForSilence() async {
    await withDiscardingTaskGroup { tasks in
      await Worker("probing silent clusters", every: self.timing.watchInterval).run { _ in
        let clusters = self.state.withLock { $0.volumes.values.map(\.volume.cluster) }
        for cluster in clusters where cluster.checkForStall() {
          tasks.addTask { await cluster.probe() }
        }
      }
      tasks.cancelAll()
    }
  }
}
