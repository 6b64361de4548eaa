// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import BlocktreeSchema
internal import GRPCCore
internal import Inodes
internal import Pacing
internal import Raft
internal import Replication
internal import Sectors
internal import Support
internal import Traces
internal import Transport
internal import Trust

private import struct Synchronization.Atomic

/// The sector cluster of another directory. Its `ProcessCaller` chooses the process to call, and retries as
/// ``RemoteCallPolicy`` says. This type adds the stream for small operations, and stops calling a cluster that does not
/// answer.
final class RemoteCluster: Sendable {
  /// Whether a call changes something. This decides its timeout, and the error when no answer comes.
  enum CallEffect: Sendable {
    /// The call only reads, so nothing can have changed.
    case read
    /// The call changes something. Without an answer, the change may have been made.
    case change
  }

  /// The resources for one attempt of a call.
  struct CallContext: Sendable {
    /// For small operations of the sector service, many at a time.
    let stream: SectorStream
    let options: CallOptions
    /// The end of the timeout for the whole call, including its retries.
    let deadline: AwakeInstant?

    var sectors: some Blocktree_V1_SectorService.ClientProtocol {
      Blocktree_V1_SectorService.Client(wrapping: self.stream.connection.client)
    }

    var discovery: some Blocktree_V1_DiscoveryService.ClientProtocol {
      Blocktree_V1_DiscoveryService.Client(wrapping: self.stream.connection.client)
    }
  }

  private struct State {
    /// The stream over the connection used last.
    var stream: SectorStream?
    /// The number of answered calls at the last check.
    var answeredCountAtLastCheck: UInt64?
    var isProbing = false
    var link: LinkEstimate = LinkEstimate()
  }

  /// The timeout for finding processes.
  private static let processSearchTimeout = Duration.seconds(3)
  /// The maximum number of processes of one answer that are used.
  private static let processesMax = 16

  let generation: Generation
  let directory: TreePath
  private let processes: ProcessCaller
  private let timing: RemoteVolumes.Timing
  private let circuitBreaker: ClusterTimeoutCircuitBreaker
  private let processLookup: RemoteVolumes.ProcessLookup
  private let startStream: @Sendable (SectorStream) -> Void
  private let state = Mutex(State())
  private let openCallCount = Atomic<Int>(0)
  private let answeredCallCount = Atomic<UInt64>(0)

  init(
    _ generation: Generation, serving directory: TreePath, pool: ConnectionPool, timing: RemoteVolumes.Timing,
    silence: ClusterTimeoutCircuitBreaker = ClusterTimeoutCircuitBreaker(),
    processes: @escaping RemoteVolumes.ProcessLookup,
    start: @escaping @Sendable (SectorStream) -> Void
  ) {
    self.generation = generation
    self.directory = directory
    self.processes = ProcessCaller(directory, pool: pool)
    self.timing = timing
    self.circuitBreaker = silence
    self.processLookup = processes
    self.startStream = start
  }

  deinit { self.state.withLock { $0.stream }?.finish() }

  var link: LinkEstimate { self.state.withLock { $0.link } }

  func measuringRoundTrip<Answer>(_ body: () async throws -> Answer) async throws -> Answer {
    let start: UInt64 = MonotonicClock.now.nanoseconds
    let answer: Answer = try await body()
    self.state.withLock { $0.link.roundTrips.record(sentAt: start, at: MonotonicClock.now.nanoseconds) }
    return answer
  }

  // MARK: Calls

  /// Makes a call on the event loop of a connection, and retries it if necessary. Only for idempotent calls: those that
  /// change nothing, and those with an id of their own.
  ///
  /// - Parameters:
  ///   - byteCount: the bulk data in the request or its answer.
  ///   - workTime: extends the timeout, for work that grows with the other cluster's store.
  /// - Throws: `unreachable` when no process could be reached and nothing was done; for a change, `notServing` when the
  ///   result is unknown. Otherwise the error that the process answered.
  func call<Answer: Sendable>(
    _ effect: CallEffect, byteCount: Int = 0, workTime: Duration = .zero,
    _ body: @concurrent @escaping @Sendable (CallContext) async throws -> Answer
  ) async throws(SectorError) -> Answer {
    guard let waiting = self.circuitBreaker.beginCall() else { throw .unreachable(self.generation) }
    let allowance: Duration = .nanoseconds(self.link.transferAllowance(byteCount: byteCount)) + workTime
    var policy = RemoteCallPolicy(self, effect, timing: self.timing, allowance: allowance)
    // The span includes the search for a process that answers.
    let span = RecordedSpan.begin("forward")
    defer { span?.end() }
    do throws(SectorError) {
      let answer: Answer
      if let span {
        span.set("blocktree.generation", Int(clamping: self.generation.rawValue))
        answer = try await span.runAsCurrent { () async throws(SectorError) in
          try await self.callWithRetries(&policy, body)
        }
      } else {
        answer = try await self.callWithRetries(&policy, body)
      }
      self.circuitBreaker.end(waiting, hasAnswered: true, waited: policy.waited)
      return answer
    } catch {
      span?.fail(error)
      let hasAnswered: Bool? =
        switch error {
        case .unreachable(self.generation), .notServing: Task.isCancelled ? nil : false
        default: true
        }
      self.circuitBreaker.end(waiting, hasAnswered: hasAnswered, waited: policy.waited)
      throw error
    }
  }

  private func callWithRetries<Answer: Sendable>(
    _ policy: inout RemoteCallPolicy, _ body: @concurrent @escaping @Sendable (CallContext) async throws -> Answer
  ) async throws(SectorError) -> Answer {
    var call = CallProgress(RetrySchedule(timeout: policy.timeout, patience: .zero, now: .now))
    let deadline = call.schedule.deadline
    do {
      return try await self.processes.call(&call, &policy) { connection, options in
        let context = CallContext(stream: self.stream(over: connection), options: options, deadline: deadline)
        return try await self.countingForStallCheck { try await connection.onEventLoop { try await body(context) } }
      }
    } catch {
      throw policy.finalError(error, wasSent: call.attempt.wasSent)
    }
  }

  /// The stream over a connection. Starts it if necessary, and then finishes the former one.
  private func stream(over connection: NodeConnection) -> SectorStream {
    let (stream, former) = self.state.withLock { state in
      let former = state.stream
      if let former, former.connection === connection, !former.isOver { return (former, state.stream) }
      let new = SectorStream(connection)
      state.stream = new
      return (new, former)
    }
    if stream !== former {
      former?.finish()
      self.startStream(stream)
    }
    return stream
  }

  // MARK: Finding processes

  /// Searches for the processes of the cluster. Returns whether there is a new one. If not, the known ones stay.
  func searchForNewProcesses() async -> Bool {
    let (processes, directory) = (self.processLookup, self.directory)
    let found = try? await withTimeout(Self.processSearchTimeout) { await processes(directory) }
    guard let found, !found.isEmpty else { return false }
    var places = ClusterEndpoints([])
    for process in found.prefix(Self.processesMax) where process.path.parent == directory {
      places.learn(process)
    }
    return self.processes.replaceEndpointsIfNew(places)
  }

  // MARK: Unresponsive processes

  /// Whether calls are waiting, and none has been answered since the last check. Call it periodically.
  func checkForStall() -> Bool {
    let (isWaiting, answered) = (
      self.openCallCount.load(ordering: .relaxed) > 0, self.answeredCallCount.load(ordering: .relaxed)
    )
    return self.state.withLock { state in
      defer { state.answeredCountAtLastCheck = answered }
      guard isWaiting, state.answeredCountAtLastCheck == answered, !state.isProbing,
        state.stream?.connection.isUsable == true
      else { return false }
      state.isProbing = true
      return true
    }
  }

  /// Checks whether the process is alive, and closes its connection if it does not answer. The waiting calls are then
  /// retried, at another process if there is one. Otherwise they would wait until they time out.
  func probe() async {
    defer { self.state.withLock { $0.isProbing = false } }
    if let (place, connection, _) = self.processes.connectionToWatch { await self.probe(connection, at: place) }
  }

  func preferLeader(_ leader: TreePath) {
    // The periodic check covers only the newest connection, but calls may still wait on this one.
    if let (place, connection, _) = self.processes.connectionToWatch, connection.peer.path != leader,
      self.openCallCount.load(ordering: .relaxed) > 0
    {
      Task { await self.probe(connection, at: place) }
    }
    self.processes.preferLeader(leader)
  }

  private func probe(_ connection: NodeConnection, at place: ClusterEndpoints.Endpoint) async {
    switch await connection.checkHealth(timeout: self.timing.probeTimeout + .nanoseconds(self.link.silenceAllowance)) {
    case .answered: self.circuitBreaker.recordResponse()
    case .inconclusive: break
    case .silent:
      self.processes.markUnresponsive(place)
      connection.close()
    }
  }

  private func countingForStallCheck<Result>(_ body: () async throws -> Result) async throws -> Result {
    self.openCallCount.add(1, ordering: .relaxed)
    defer { self.openCallCount.subtract(1, ordering: .relaxed) }
    let result = try await body()
    // Calls that were cancelled or timed out show no progress. Those that failed may have had an answer, but then
    // another probe does no harm.
    self.answeredCallCount.add(1, ordering: .relaxed)
    self.circuitBreaker.recordResponse()
    return result
  }
}
