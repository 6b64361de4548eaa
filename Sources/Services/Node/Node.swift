// SPDX-License-Identifier: Apache-2.0

private import Glibc
internal import Inodes
package import Logging
internal import NIOCore
internal import NIOPosix
package import SectorStore
internal import Sectors
internal import Signals
internal import Support
internal import Traces
internal import Transport
package import Trust

private import struct Synchronization.Atomic

/// A running node. It opens the store, runs the sector service over the store and the filesystem service over that, and
/// serves both, with health and reflection, until it is told to stop.
package struct Node: Sendable {
  let directory: NodeDirectory
  let configuration: NodeConfiguration
  let logger: Logger
  /// Accesses the store's files; tests use another implementation.
  let files: any FileLayer
  /// Notified when the process is ready, alive or stopping; nil without a service manager.
  let systemdNotifier: SystemdNotifier?
  /// Nil when tracing is off.
  let traces: TraceRecorder?
  private let healthSocket: HealthSocket = HealthSocket()

  /// The identity and addresses of a node that serves.
  package struct ReadinessReport: Sendable {
    package let domain: DomainID
    package let process: TreePath
    package let addresses: [NetworkAddress]
  }

  package init(
    _ directory: NodeDirectory, _ configuration: NodeConfiguration, logger: Logger, files: any FileLayer = HostFiles(),
    manager: SystemdNotifier? = nil
  ) {
    self.directory = directory
    self.configuration = configuration
    self.logger = logger
    self.files = files
    self.systemdNotifier = manager
    self.traces = configuration.traces.map { TraceRecorder(ratio: $0.samplingRatio, showsPaths: $0.showsPaths) }
  }

  /// Serves until SIGTERM or SIGINT. Then it accepts no new calls, lets running ones finish within the grace time,
  /// writes a checkpoint, closes the store, and returns. A signal during the start has the same effect. SIGHUP only
  /// leaves a line in the log. After a failure, such as one of the store, everything is stopped in the same order, and
  /// the error is thrown.
  ///
  /// - Parameters:
  ///   - trapsSignals: whether to handle these signals for the whole process. If not, cancelling the task ends the
  ///     node.
  ///   - whenReady: called once, when the node answers calls for the first time.
  package func run(
    trapsSignals: Bool = true, whenReady: @escaping @Sendable (ReadinessReport) -> Void
  ) async throws {
    // Handle signals before anything else, because opening a store can take a while.
    let signals = trapsSignals ? Signals.receivedNumbers([SIGTERM, SIGINT, SIGHUP]) : nil
    let end = StopOrRestartRequest()
    try await withThrowingTaskGroup(of: Void.self) { group in
      if let signals {
        group.addTask {
          for await number in signals {
            guard number == SIGHUP else {
              end.request(.stop)
              self.systemdNotifier?.notify(.stopping)
              continue
            }
            self.logger.notice("ignored SIGHUP, as settings are only read when the node starts")
          }
        }
      }
      defer { group.cancelAll() }
      try await self.run(until: end, whenReady)
    }
  }

  /// Serves until `end` requests a stop, and then stops as after SIGTERM. Handles no signals.
  package func run(
    until end: StopOrRestartRequest, _ whenReady: @escaping @Sendable (ReadinessReport) -> Void
  ) async throws {
    let listen = try LocalAddress.withChosenPort(self.configuration.listen)
    let run = ProcessRun(startedAt: WallClock.milliseconds())
    let wasReady = Atomic(false)
    let tellReady: @Sendable (ReadinessReport) -> Void = { ready in
      let addresses = ready.addresses.map(\.description).joined(separator: " ")
      self.reportStarted("serving \(ready.process) at \(addresses)")
      if !wasReady.exchange(true, ordering: .relaxed) { whenReady(ready) }
    }
    // Run once for each credential, because a renewed one needs a restart.
    repeat {
      try await self.run(run, until: end, listen, tellReady)
    } while end.reason == .credentialRenewed && !Task.isCancelled && end.resetForRestart()
  }

  func run(
    _ run: ProcessRun, until end: StopOrRestartRequest, _ listen: ListenAddress,
    _ whenReady: @escaping @Sendable (ReadinessReport) -> Void
  ) async throws {
    let identity = try self.directory.identity(at: WallClock.date())
    // Lock the whole directory: while this process waits for a store, 'btnode restore' must not make one.
    let lock = try OwnerOnlyFiles.lock(directory: self.directory.path)
    defer { OwnerOnlyFiles.unlock(lock) }
    let storedState = try StoredNodeState(readingFrom: self.directory.stateFile)
    let services = identity.file.services
    guard services.contains(.sector) || services.contains(.filesystem) else {
      throw NodeError.servesNothing(identity.credential.path)
    }
    let home = try DelegatedHome(storedState, of: identity.credential.path)
    let pool = NIOThreadPool(numberOfThreads: ThreadCounts.thisMachine.workers)
    pool.start()
    let eventLoops = MultiThreadedEventLoopGroup(numberOfThreads: self.configuration.eventLoopCount)
    let result: Result<Void, any Error>
    let (metrics, start) = (NodeMetrics.makeRegistry(), NodeMetrics.StartTime())
    let life = Task { await self.systemdNotifier?.notifyWatchdog(of: eventLoops) }
    let health: Task<Void, Never>? = self.healthSocket.start(in: self.directory, eventLoops, end, logger: self.logger)
    let export = Task { await self.exportTraces(of: identity.credential.domainPath, over: eventLoops) }
    do {
      let known = KnownProcesses(storedState, members: MemberListFile.read(self.directory))
      let network = try NodeNetwork(
        identity, knowing: known, group: eventLoops.next(),
        limits: MemberLimits.transport(self.configuration.limits), isTraced: self.traces != nil)
      network.links.registry.outdatedNodes.observe { [logger = self.logger] node in
        logger.warning("refusing a node that runs an older release; upgrade it", metadata: ["process": "\(node)"])
      }
      let context = NodeContext(
        identity: identity, home: home, network: network, listen: listen, pool: pool, eventLoops: eventLoops, end: end,
        run: run, jobs: JobMonitor(logger: self.logger), metrics: metrics, start: start, whenReady: whenReady)
      let trustWatch: TrustWatch = TrustWatch(self.directory, context, logger: self.logger)
      try await network.withRunningConnections {
        // Start before the services, which may wait for another cluster.
        async let _: Void = trustWatch.run()
        async let _: Void = SeedAdoption(self.configuration.seeds, context, logger: self.logger).run()
        guard services.contains(.sector) else { return try await self.serveAsGateway(context) }
        guard let claim = try await self.awaitGenerationUnlessStopped(context, storedState) else { return }
        let storage = MemberStorage(self.directory, claim.generation, root: identity.root, files: self.files)
        var context = context
        context.socketOfWonClaim = claim.socket
        try await self.serveOrJoinUntilStopped(again: context, storage)
      }
      result = .success(())
    } catch {
      result = .failure(error)
    }
    life.cancel()
    health?.cancel()
    export.cancel()
    await life.value
    await health?.value
    await export.value
    try? await eventLoops.shutdownGracefully()
    try? await pool.shutdownGracefully()
    try result.get()
  }

  /// Serves, or joins a cluster, repeatedly until the node must end.
  func serveOrJoinUntilStopped(again context: NodeContext, _ storage: MemberStorage) async throws {
    let (place, end) = (storage.storeLocation, context.end)
    var context = context
    while end.resetForRestart() {
      try place.installIncomingStore()
      do {
        if place.hasStore {
          try await self.serveAsMember(context, storage)
        } else {
          try await self.serveWithoutStore(context, storage)
        }
        await context.closeSocketOfWonClaim()
      } catch {
        await context.closeSocketOfWonClaim()
        if !end.hasStoreDiverged { try await self.replaceDamagedStore(error, context, storage) }
      }
      // This comes before a snapshot that has arrived meanwhile can replace the store.
      if end.hasStoreDiverged { try self.setDivergedStoreAside(place) }
      if end.reason == .storeReplacementGranted { try self.setDamagedStoreAside(place) }
      if end.reason == .outdatedStoreReplacementGranted { try self.setRolledBackStoreAside(place) }
      if end.reason == .storeRolledBack {
        throw NodeError.inconsistent(
          "\(place.path) is older than the recovery that began with it, so its disk was rolled back; the other "
            + "nodes of the cluster have newer data: run 'btnode rejoin', and start the node again")
      }
      if end.mustNotReuseContext || Task.isCancelled { break }
    }
  }

  /// Waits until the generation that this process belongs to is known. Returns nil if the node must stop before.
  func awaitGenerationUnlessStopped(
    _ context: NodeContext, _ storedState: StoredNodeState
  ) async throws -> GenerationClaim.Outcome? {
    if let generation = storedState.ownGeneration(in: context.home) { return .init(generation: generation) }
    // A process of the root directory belongs to generation 1.
    guard let parent = context.parent else { return .init(generation: .root) }
    let claim = GenerationClaim(
      directory: self.directory, identity: context.identity, parent: parent, pool: context.pool, files: self.files,
      listen: { try await ListeningSocket(context.listen, group: context.eventLoops) }, logger: self.logger)
    return try await context.end.runUntilRequested {
      var lastError = ""
      while true {
        do { return try await claim.determineGeneration() } catch let error as SectorError {
          // The directory, or this process's own credential, may not exist yet.
          if lastError != "\(error)" {
            lastError = "\(error)"
            self.reportWaiting(
              "waiting for the parent cluster to tell which cluster serves this directory",
              metadata: ["directory": "\(parent.home.path)", "error": "\(error)"])
          }
        }
        self.restartIfCredentialWasRenewed(context)
        try await Task.sleep(for: Self.generationClaimRetryInterval)
      }
    }
  }

  private static let generationClaimRetryInterval = Duration.seconds(1)

  /// Reports that the process waits for other processes before it can serve, which may take any time.
  func reportWaiting(_ message: Logger.Message, level: Logger.Level = .notice, metadata: Logger.Metadata) {
    self.logger.log(level: level, message, metadata: metadata)
    self.reportStarted(message.description)
  }

  /// Tells the service manager and `btnode health` that the start is complete, and what the node is doing.
  private func reportStarted(_ status: String) {
    self.healthSocket.setStatus(status)
    self.systemdNotifier?.notify(.ready(status))
  }
}
