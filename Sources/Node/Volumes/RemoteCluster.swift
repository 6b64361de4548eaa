// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import BlocktreeSchema
internal import GRPCCore
internal import Inodes
internal import Sectors
private import Synchronization
internal import Traces
internal import Transport
internal import Trust

/// The sector cluster of another directory. It chooses the process to call, and retries where that is safe.
///
/// All calls go to the last process that served one, which is the leader once something was committed. Another process
/// is used when that one cannot be reached, does not answer, or names another leader. When none of the known processes
/// can be reached, it searches for new ones.
final class RemoteCluster: Sendable {
  private typealias Place = ClusterEndpoints.Endpoint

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
    var processRegistry = ClusterEndpoints([])
    var hasProcesses = false
    /// The last connection, with its stream.
    var connection: (place: Place, stream: SectorStream)?
    /// Whether the last dial timed out, or the last connection stopped answering. Then the next call waits for less
    /// time to connect to the only known address.
    var lastDialTimedOut = false
    /// The number of answered calls at the last check.
    var answeredCountAtLastCheck: UInt64?
    var isProbing = false
  }

  /// How long a call waits for a connection to the only known address. The dial then continues for the next call.
  private static let dialTimeout = Duration.seconds(2)
  /// How long a call waits for a connection to the only known address if the last dial has timed out.
  private static let dialTimeoutAfterFailure = Duration.milliseconds(100)
  /// The timeout for finding processes.
  private static let processSearchTimeout = Duration.seconds(3)
  /// The maximum number of processes of one answer that are used.
  private static let processesMax = 16

  let generation: Generation
  let directory: TreePath
  private let pool: ConnectionPool
  private let timing: RemoteVolumes.Timing
  private let circuitBreaker: ClusterTimeoutCircuitBreaker
  private let processLookup: RemoteVolumes.ProcessLookup
  private let startStream: @Sendable (SectorStream) -> Void
  private let connectionState = Mutex(State())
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
    self.pool = pool
    self.timing = timing
    self.circuitBreaker = silence
    self.processLookup = processes
    self.startStream = start
  }

  deinit { self.connectionState.withLock { $0.connection?.stream }?.finish() }

  // MARK: Calls

  /// Makes a call on the event loop of a connection, and retries it if necessary. Only for idempotent calls: those that
  /// change nothing, and those with an id of their own.
  ///
  /// - Throws: `unreachable` when no process could be reached and nothing was done; for a change, `notServing` when the
  ///   result is unknown. Otherwise the error that the process answered.
  func call<Answer: Sendable>(
    _ effect: CallEffect, _ body: @concurrent @escaping @Sendable (CallContext) async throws -> Answer
  ) async throws(SectorError) -> Answer {
    guard let waiting = self.circuitBreaker.beginCall() else { throw .unreachable(self.generation) }
    var waited = Duration.zero
    // The span includes the search for a process that answers.
    let span = RecordedSpan.begin("forward")
    defer { span?.end() }
    do throws(SectorError) {
      let answer: Answer
      if let span {
        span.set("blocktree.generation", Int(clamping: self.generation.rawValue))
        answer = try await span.runAsCurrent { () async throws(SectorError) in
          try await self.callWithRetries(effect, &waited, body)
        }
      } else {
        answer = try await self.callWithRetries(effect, &waited, body)
      }
      self.circuitBreaker.end(waiting, hasAnswered: true, waited: waited)
      return answer
    } catch {
      span?.fail(error)
      let hasAnswered: Bool? =
        switch error {
        case .unreachable(self.generation), .notServing: Task.isCancelled ? nil : false
        default: true
        }
      self.circuitBreaker.end(waiting, hasAnswered: hasAnswered, waited: waited)
      throw error
    }
  }

  /// - Parameter waited: the longest time that it waited for one process without any answer.
  private func callWithRetries<Answer: Sendable>(
    _ effect: CallEffect, _ waited: inout Duration,
    _ body: @concurrent @escaping @Sendable (CallContext) async throws -> Answer
  ) async throws(SectorError) -> Answer {
    let timeout = effect == .read ? self.timing.readTimeout : self.timing.changeTimeout
    var schedule = RetrySchedule(timeout: timeout, patience: .zero, now: .now)
    var search = LeaderSearch()
    var random = SystemRandomNumberGenerator()
    var mayHaveTakenEffect = false
    var hasAskedAnew = false
    if !self.connectionState.withLock({ $0.hasProcesses }) {
      hasAskedAnew = true
      _ = await self.searchForNewProcesses()
    }
    while true {
      guard let place = self.connectionState.withLock({ search.nextCycling(in: $0.processRegistry) }) else {
        throw self.errorWithoutAnswer(effect, mayHaveTakenEffect)
      }
      var wasSent = false
      let begin = ContinuousClock.now
      let failure: BlocktreeError
      do {
        let stream = try await self.stream(to: place, remaining: schedule.remaining(.now))
        var options = CallOptions.defaults
        options.timeout = schedule.remaining(.now)
        let call = CallContext(stream: stream, options: options, deadline: schedule.deadline)
        wasSent = true
        schedule.extendUnreachableRetries(.now, patience: timeout)
        let answer = try await self.countingForStallCheck {
          try await stream.connection.onEventLoop { try await body(call) }
        }
        self.connectionState.withLock { $0.processRegistry.served(place) }
        return answer
      } catch let error as SectorError {
        // The answer is malformed. That is a fault of the process that sent it, so no other process is asked.
        throw error
      } catch {
        guard !Task.isCancelled, let error = try? BlocktreeError(thrown: error) else {
          throw self.errorWithoutAnswer(effect, mayHaveTakenEffect || wasSent)
        }
        failure = error.redirectedIfWrongGeneration
      }
      if wasSent, failure.isOutcomeUnknown { mayHaveTakenEffect = true }
      if failure.reason == nil || !wasSent { waited = max(waited, .now - begin) }
      let pause = self.recordFailure(place, failure, wasSent: wasSent, &search)
      // Search for the processes again, because this one may have another address now.
      if !wasSent, pause == .outage, !hasAskedAnew {
        hasAskedAnew = true
        if await self.searchForNewProcesses() {
          search = LeaderSearch()
          continue
        }
      }
      let delay = schedule.delay(
        after: failure, wasSent: wasSent, isRepeatable: true, pause: pause, now: .now, using: &random)
      if let delay {
        if delay > .zero, (try? await Task.sleep(for: delay)) == nil {
          throw self.errorWithoutAnswer(effect, mayHaveTakenEffect)
        }
        continue
      }
      throw self.finalError(failure, effect, wasSent: wasSent, mayHaveTakenEffect: mayHaveTakenEffect)
    }
  }

  /// The final error of a call.
  private func finalError(
    _ failure: BlocktreeError, _ effect: CallEffect, wasSent: Bool, mayHaveTakenEffect: Bool
  ) -> SectorError {
    // The last error is about the last attempt. If an earlier attempt may have made the change, only an error that
    // considers the operation's id covers both.
    guard wasSent, failure.reason != nil, !failure.canTryOtherProcess, failure.code != .deadlineExceeded else {
      return self.errorWithoutAnswer(effect, mayHaveTakenEffect)
    }
    let error = SectorError(remote: failure)
    switch error {
    // These errors do not show that the change was not made. For example, it may have removed this process's own
    // credential, so that the retry was refused.
    case .sessionUnknown, .operationTooOld, .permissionDenied:
      return mayHaveTakenEffect ? self.errorWithoutAnswer(effect, true) : error
    default: return error
    }
  }

  private func errorWithoutAnswer(_ effect: CallEffect, _ mayHaveTakenEffect: Bool) -> SectorError {
    effect == .change && mayHaveTakenEffect ? .notServing : .unreachable(self.generation)
  }

  /// The stream to a process. Opens the connection if necessary.
  private func stream(to place: Place, remaining: Duration?) async throws -> SectorStream {
    let (open, patience) = self.connectionState.withLock { state in
      let current = state.connection.flatMap { $0.place == place ? $0.stream : nil }
      let isOpen = current?.isOver == false && current?.connection.isUsable == true
      let own = state.lastDialTimedOut ? Self.dialTimeoutAfterFailure : Self.dialTimeout
      return (isOpen ? current : nil, state.processRegistry.dialTimeout(for: place) ?? own)
    }
    if let open { return open }
    let pool = self.pool
    let dialled = try await nilOnTimeout(min(patience, max(remaining ?? patience, .zero))) {
      try await pool.connection(to: place.address, expecting: place.path)
    }
    guard let connection = dialled else {
      self.connectionState.withLock { state in
        state.lastDialTimedOut = true
        state.processRegistry.failed(place, wasSilent: true)
      }
      throw BlocktreeError(
        code: .unavailable, reason: .peerUnreachable, message: "cannot reach \(place.address): no answer in time",
        retry: .elsewhere)
    }
    let new = SectorStream(connection)
    let (stream, former) = self.connectionState.withLock { state -> (SectorStream, SectorStream?) in
      state.lastDialTimedOut = false
      state.processRegistry.reached(place, process: connection.peer.path)
      let former = state.connection?.stream
      // Another call may have made a stream already.
      if let former, former.connection === connection, !former.isOver { return (former, nil) }
      state.connection = (place, new)
      return (new, former)
    }
    former?.finish()
    if stream === new { self.startStream(new) }
    return stream
  }

  /// Records the result of a failed attempt for the process. Returns the pause that the search needs before the next
  /// attempt.
  private func recordFailure(
    _ place: Place, _ error: BlocktreeError, wasSent: Bool, _ search: inout LeaderSearch
  ) -> LeaderSearch.Pause {
    self.connectionState.withLock { state in
      if error.reason == .notLeader {
        // A process in another directory is not a member, even if the answer says so.
        let leader = KnownProcess(leaderIn: error).flatMap { $0.path.parent == self.directory ? $0 : nil }
        state.processRegistry.declined(place, leader: leader)
        return search.declined(place, leader: leader, in: state.processRegistry)
      }
      if !wasSent || error.canTryOtherProcess {
        state.processRegistry.failed(place)
        return search.connectionFailed(place, in: state.processRegistry)
      }
      if error.reason != nil { state.processRegistry.served(place) }
      return .outage
    }
  }

  // MARK: Finding processes

  /// Searches for the processes of the cluster. Returns whether there is a new one. If not, the known ones stay.
  private func searchForNewProcesses() async -> Bool {
    let (processes, directory) = (self.processLookup, self.directory)
    let found = try? await nilOnTimeout(Self.processSearchTimeout) { await processes(directory) }
    guard let found, !found.isEmpty else { return false }
    var places = ClusterEndpoints([])
    for process in found.prefix(Self.processesMax) where process.path.parent == directory {
      places.learn(process)
    }
    return self.connectionState.withLock { state in
      guard !Set(places.endpointsInOrder).isSubset(of: state.processRegistry.endpointsInOrder) else { return false }
      state.processRegistry = places
      state.hasProcesses = true
      return true
    }
  }

  // MARK: Unresponsive processes

  /// Whether calls are waiting, and none has been answered since the last check. Call it periodically.
  func checkForStall() -> Bool {
    let (isWaiting, answered) = (
      self.openCallCount.load(ordering: .relaxed) > 0, self.answeredCallCount.load(ordering: .relaxed)
    )
    return self.connectionState.withLock { state in
      defer { state.answeredCountAtLastCheck = answered }
      guard isWaiting, state.answeredCountAtLastCheck == answered, !state.isProbing,
        state.connection?.stream.connection.isUsable == true
      else { return false }
      state.isProbing = true
      return true
    }
  }

  /// Checks whether the process is alive, and closes its connection if it does not answer. The waiting calls are then
  /// retried, at another process if there is one. Otherwise they would wait until they time out.
  func probe() async {
    defer { self.connectionState.withLock { $0.isProbing = false } }
    guard let (place, stream) = self.connectionState.withLock({ $0.connection }) else { return }
    let connection = stream.connection
    var options = CallOptions.defaults
    options.timeout = self.timing.probeTimeout
    do {
      _ = try await Grpc_Health_V1_Health.Client(wrapping: connection.client).check(.init(), options: options)
      self.circuitBreaker.recordResponse()
    } catch {
      // Only a timeout means that the process does not answer. Any other error is an answer.
      guard (error as? RPCError)?.code == .deadlineExceeded else { return }
      self.connectionState.withLock { state in
        state.lastDialTimedOut = true
        state.processRegistry.failed(place, wasSilent: true)
      }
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

/// Runs `body`; returns nil when it takes longer than `limit`. `body` is then cancelled, and must end soon.
private func nilOnTimeout<Result: Sendable>(
  _ limit: Duration, _ body: @concurrent @escaping @Sendable () async throws -> Result
) async throws -> Result? {
  try await withThrowingTaskGroup(of: Result?.self) { group in
    group.addTask { try await body() }
    group.addTask {
      try await Task.sleep(for: limit)
      return nil
    }
    defer { group.cancelAll() }
    return try await group.next() ?? nil
  }
}

extension BlocktreeError {
  /// Whether a call with this error may have made a change.
  fileprivate var isOutcomeUnknown: Bool {
    if self.hadNoEffect { return false }
    return self.reason == nil || self.canTryOtherProcess || self.code == .deadlineExceeded
      || self.code == .internalError
  }

  /// Converts the error of a process that serves another generation, or none, so that another process is used.
  fileprivate var redirectedIfWrongGeneration: BlocktreeError {
    let servesAnother = self.reason == BlocktreeError.Reason(rawValue: "WRONG_GENERATION")
    guard servesAnother || self.reason == nil && self.code == .unimplemented else { return self }
    return BlocktreeError(
      code: .unavailable, reason: .notLeader, message: "The process does not serve this generation.",
      retry: .elsewhere)
  }
}
