// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import FoundationEssentials
internal import GRPCCore
private import Synchronization
internal import Transport
internal import Trust

/// The client's view of one cluster: its known processes, the connection to the one that serves the client, and the
/// client's operation ids.
final class ClusterCaller: Sendable {
  let shared: SharedClientState
  private let smallOperationIDs = OperationIDs()
  /// Transfers of whole files take long. With ids of their own, a thousand small operations cannot overtake them: after
  /// that the process could no longer tell whether a transfer was done.
  private let fileTransferIDs = OperationIDs()
  /// Open files can be written a thousand times in a moment, which would overtake retries of other operations. Their
  /// own changes may be retried late, when another process takes over the file.
  private let openFileIDs = OperationIDs()
  /// Changes to open files with much data take long, too, and wait for each other before they are sent.
  private let largeChangeIDs = OperationIDs()
  private let state: Mutex<State>
  /// Calls and session operations that wait for an answer, and the number of answers so far.
  let pendingCalls = PendingCallCounter()

  private struct State {
    var home: TreePath
    /// Whether a process has confirmed `home`. Until then, it is only assumed.
    var isHomeConfirmed: Bool
    var registry: ClusterEndpoints
    /// The connection used last.
    var connection: (place: ClusterEndpoints.Endpoint, connection: NodeConnection)?
    /// The process asked last.
    var lastAskedEndpoint: ClusterEndpoints.Endpoint?
    /// When the process at the only known address stopped answering; nil while it answers. Time in which this program
    /// is suspended does not count.
    var silentSince: AwakeInstant?
  }

  /// - Parameters:
  ///   - scope: the directory that contains the processes' credentials; nil if unknown.
  ///   - startingPoints: the processes from the profile.
  init(_ scope: TreePath?, _ startingPoints: [ClusterEndpoints.Endpoint] = [], _ shared: SharedClientState) {
    self.shared = shared
    self.state = Mutex(
      State(
        home: scope ?? .root, isHomeConfirmed: scope != nil, registry: ClusterEndpoints(startingPoints)))
  }

  /// The directory that contains the processes' credentials. If it is unknown at first, this is the root directory
  /// until a process was reached.
  var home: TreePath { self.state.withLock { $0.home } }

  var configuration: ClientConfiguration { self.shared.configuration }

  // MARK: Calls

  /// Connects to the next process to try for a call.
  ///
  /// - Parameters:
  ///   - remaining: the time left for the call. If nil, the configured timeout still limits connecting.
  ///   - isPatient: whether the call cannot go to another cluster if this process is unreachable.
  func connection(
    for route: inout CallRoutingState, remaining: Duration?, isPatient: Bool = true
  ) async throws -> NodeConnection {
    route.currentEndpoint = nil
    let (next, open, patience) = self.state.withLock { state in
      let place = route.search.nextCycling(in: state.registry)
      let isOpen = place != nil && state.connection?.place == place && state.connection?.connection.isUsable == true
      let patience = place.flatMap { state.registry.dialTimeout(for: $0, isPatient: isPatient) }
      state.lastAskedEndpoint = place ?? state.lastAskedEndpoint
      return (place, isOpen ? state.connection?.connection : nil, patience)
    }
    guard let place = next else {
      throw BlocktreeError(
        code: .unavailable, reason: .peerUnreachable, message: "no process of \(self.home) is known",
        metadata: ["directory": "\(self.home)"], retry: .elsewhere)
    }
    route.currentEndpoint = place
    if let open { return open }
    let limit = [patience, remaining ?? self.configuration.timeout].compactMap { $0 }.min()
    let connection = try await self.connectThroughPool(
      place, limit: limit, timeoutMarksUnresponsive: patience.map { $0 == limit } ?? false)
    let home = connection.peer.path.parent ?? .root
    let belongs = self.state.withLock { state in
      if !state.isHomeConfirmed {
        state.home = home
        state.isHomeConfirmed = true
      }
      guard home == state.home else {
        state.registry.forget(place)
        return false
      }
      state.registry.reached(place, process: connection.peer.path)
      state.connection = (place, connection)
      return true
    }
    guard belongs else {
      throw BlocktreeError(
        code: .unavailable, reason: .peerUnreachable,
        message: "\(place.address) is \(connection.peer.path), which is not in \(self.home)",
        metadata: ["address": "\(place.address)"], retry: .elsewhere)
    }
    return connection
  }

  /// Gets a connection from the pool, within a time limit. After that, the pool continues to connect for later calls.
  ///
  /// - Parameter timeoutMarksUnresponsive: whether exceeding the limit marks the address as not answering.
  private func connectThroughPool(
    _ place: ClusterEndpoints.Endpoint, limit: Duration?, timeoutMarksUnresponsive: Bool
  ) async throws -> NodeConnection {
    guard let limit else { return try await self.shared.pool.connection(to: place.address, expecting: place.path) }
    let connection = try await withThrowingTaskGroup(of: NodeConnection?.self) { group in
      group.addTask { try await self.shared.pool.connection(to: place.address, expecting: place.path) }
      group.addTask {
        try await Task.sleep(for: limit)
        return nil
      }
      defer { group.cancelAll() }
      return try await group.next() ?? nil
    }
    if let connection { return connection }
    if timeoutMarksUnresponsive { self.state.withLock { $0.registry.failed(place, wasSilent: true) } }
    throw BlocktreeError(
      code: .unavailable, reason: .peerUnreachable, message: "cannot reach \(place.address): no answer in time",
      metadata: ["address": "\(place.address)"], retry: .elsewhere)
  }

  /// Notes that a process has answered the call, with a result or an error of its own.
  func served(_ route: CallRoutingState) {
    guard let place = route.currentEndpoint else { return }
    self.state.withLock { $0.registry.served(place) }
  }

  /// Records what a failed attempt tells about the process, and returns the pause before the next one.
  func failed(_ route: inout CallRoutingState, _ error: BlocktreeError, wasSent: Bool) -> LeaderSearch.Pause {
    guard let place = route.currentEndpoint else { return .outage }
    route.noteNonRefusalError(error)
    return self.state.withLock { state in
      if error.reason == .notLeader {
        let leader = KnownProcess(leaderIn: error)
        state.registry.declined(place, leader: leader)
        return route.search.declined(place, leader: leader, in: state.registry)
      }
      // Only the parent cluster is unreachable. The process can serve everything else, so do not mark it as failed.
      if error.reason == .parentUnreachable { return route.search.connectionFailed(place, in: state.registry) }
      if !wasSent || error.canTryOtherProcess {
        if let path = state.registry.processPath(of: place) { self.shared.processSearchCache.drop(process: path) }
        state.registry.failed(place)
        return error.reason == .credentialRefused
          ? route.search.refusedCredential(place, in: state.registry)
          : route.search.connectionFailed(place, in: state.registry)
      }
      if error.reason != nil { state.registry.served(place) }
      return .outage
    }
  }

  /// Makes a call on the event loop of a connection, and retries it within this cluster.
  ///
  /// If a process cannot be reached, does not lead or is busy, the call goes to another process of the cluster, or to
  /// the same one later. Retries end at the timeout; without one, ``RetrySchedule`` decides. Only this layer knows the
  /// cluster's processes, and whether one may have received the call.
  ///
  /// - Parameters:
  ///   - timeout: for all attempts together; nil for no limit.
  ///   - isRepeatable: whether to retry after an attempt that may have been carried out.
  ///   - isReplayable: whether `body` can be called again at all. Asked after each failed attempt.
  func call<Result>(
    timeout: Duration?, isRepeatable: () -> Bool = { true }, isReplayable: () -> Bool = { true },
    _ body: (NodeConnection, CallOptions) async throws -> Result
  ) async throws -> Result {
    var clusterCallState = ClusterCallState()
    return try await self.call(
      timeout: timeout, &clusterCallState, isRepeatable: isRepeatable, isReplayable: isReplayable, body)
  }

  /// Makes a call, and reports details of its outcome in `clusterCallState`.
  ///
  /// - Parameter clusterCallState: says whether to wait for unreachable processes, and receives the outcome.
  func call<Result>(
    timeout: Duration?, _ clusterCallState: inout ClusterCallState, isRepeatable: () -> Bool = { true },
    isReplayable: () -> Bool = { true }, _ body: (NodeConnection, CallOptions) async throws -> Result
  ) async throws -> Result {
    var route = CallRoutingState()
    let patience = clusterCallState.waitsForProcesses ? self.configuration.connectionPatience : .zero
    var schedule = RetrySchedule(
      timeout: timeout, patience: patience,
      electionPatience: self.configuration.timeout ?? RetrySchedule.defaultLeaderWaitTimeout, now: .now)
    var random = SystemRandomNumberGenerator()
    clusterCallState.isUnreachable = false
    // Use DNS once per call. Processes that are not in the root directory are dropped, and DNS would return them again.
    var hasFound = false
    while true {
      var wasSent = false
      var asked: NodeConnection?
      let attempt = AwakeTimeout()
      do {
        let connection = try await self.connection(
          for: &route, remaining: schedule.remaining(.now), isPatient: clusterCallState.waitsForProcesses)
        asked = connection
        var options = CallOptions.defaults
        if let remaining = schedule.remaining(.now) {
          guard remaining > .zero else { throw self.timeoutErrorWithAddress }
          options.timeout = remaining
        }
        wasSent = true
        clusterCallState.lastAskedProcess = connection.peer.path
        if clusterCallState.waitsForProcesses {
          schedule.extendUnreachableRetries(.now, patience: self.configuration.reconnectionPatience)
        }
        let wait = AwaitedTransferProgress.beginWaitingIfMeasured(connection)
        defer { wait?.end() }
        let result = try await self.pendingCalls.counting {
          try await connection.onEventLoop { try await body(connection, options) }
        }
        self.served(route)
        return result
      } catch {
        // After cancellation the attempt can fail with any error.
        try Task.checkCancellation()
        var error = attempt.adjustedForSuspension(try BlocktreeError(thrown: error))
        if error.code == .deadlineExceeded, error.reason == nil, error.metadata.isEmpty {
          error = self.timeoutErrorWithAddress
        }
        // A transfer has no time limit of its own, but the client has given up this connection.
        if schedule.deadline == nil, asked?.wasUnresponsive == true { throw self.timeoutErrorWithAddress }
        if error.isUnknownCall, let asked { route.noteUnknownCall(at: asked.peer.path, error) }
        if let verdict = route.unsupportedByLeader(error) { throw verdict }
        let pause = self.failed(&route, error, wasSent: wasSent)
        error = route.errorToReport(error)
        if !wasSent, pause == .outage, !hasFound {
          switch await self.findProcessesByDNS(within: schedule.remaining(.now)) {
          case .found:
            hasFound = true
            continue
          case .failed(let reason) where route.currentEndpoint == nil: error = reason
          case .failed, .nothing: break
          }
        }
        if wasSent, error.isTransient, !error.hadNoEffect, !clusterCallState.mayHaveTakenEffect {
          clusterCallState.mayHaveTakenEffect = true
          // Only this cluster knows whether the change was made, so wait for its processes.
          clusterCallState.waitsForProcesses = clusterCallState.waitsForProcesses || clusterCallState.isMutation
          if clusterCallState.waitsForProcesses {
            schedule.extendUnreachableRetries(.now, patience: self.configuration.reconnectionPatience)
          }
        }
        guard !wasSent || isReplayable() else { throw error }
        let delay = schedule.delay(
          after: error, wasSent: wasSent, isRepeatable: isRepeatable(), pause: pause, now: .now, using: &random)
        guard let delay else {
          clusterCallState.isUnreachable = !wasSent && pause == .outage && error.code != .deadlineExceeded
          throw error
        }
        if delay > .zero { try await Task.sleep(for: delay) }
      }
    }
  }

  /// A timeout error with the address that was asked last.
  var timeoutErrorWithAddress: BlocktreeError {
    let asked = self.state.withLock { $0.lastAskedEndpoint }
    return BlocktreeError(
      code: .deadlineExceeded, message: BlocktreeError.deadlineExceeded.message,
      metadata: asked.map { ["address": "\($0.address)"] } ?? [:])
  }

  /// The connection used last, and whether there is another address to try. It may belong to the same process: perhaps
  /// only the network to the first one has failed.
  var connectionToWatch: (place: ClusterEndpoints.Endpoint, connection: NodeConnection, hasOtherAddress: Bool)? {
    self.state.withLock { state in
      guard let (place, connection) = state.connection, connection.isUsable else { return nil }
      return (place, connection, state.registry.dialTimeout(for: place) != nil)
    }
  }

  /// Records whether the process at the only known address answers.
  ///
  /// - Returns: how long it has not answered.
  func noteSilence(_ isSilent: Bool, since start: AwakeInstant = .now) -> Duration {
    self.state.withLock { state in
      state.silentSince = isSilent ? state.silentSince ?? start : nil
      return state.silentSince.map { .now - $0 } ?? .zero
    }
  }

  /// The known processes, in the order in which they are tried.
  var endpoints: [ClusterEndpoints.Endpoint] {
    self.state.withLock { state in
      state.registry.endpointsInOrder.map { .init(path: state.registry.processPath(of: $0), address: $0.address) }
    }
  }

  /// The connection used last, if it is still usable.
  var openConnection: NodeConnection? {
    self.state.withLock { state in
      state.connection.flatMap { $0.connection.isUsable ? $0.connection : nil }
    }
  }

  /// Records that another process leads than the one at the other end of `connection`.
  func followLeaderChange(from connection: NodeConnection, to leader: KnownProcess) {
    self.state.withLock { state in
      guard let (place, known) = state.connection, known === connection,
        (leader.path.parent ?? .root) == state.home
      else { return }
      state.registry.declined(place, leader: leader)
    }
  }

  /// Adds a process, if it belongs to this directory.
  func learn(_ hint: KnownProcess) {
    self.state.withLock { state in
      guard (hint.path.parent ?? .root) == state.home else { return }
      state.registry.learn(hint)
    }
  }

  /// Replaces the list of processes with the one from the parent cluster. Processes that are missing from it were
  /// revoked, and are no longer asked, except those from the profile.
  func replaceProcesses(_ hints: [KnownProcess]) {
    self.state.withLock { state in
      state.registry.replaceProcesses(hints.filter { ($0.path.parent ?? .root) == state.home })
      // Do not use an open connection to a revoked process, either.
      if let place = state.connection?.place, !state.registry.endpointsInOrder.contains(place) {
        state.connection = nil
      }
    }
  }

  /// Adds addresses at which processes may be found.
  ///
  /// - Returns: whether one of the addresses is new.
  func addAddresses(_ addresses: [NetworkAddress]) -> Bool {
    self.state.withLock { $0.registry.addAddresses(addresses) }
  }

  /// Records that a process has stopped answering, although its connection is open.
  func markUnresponsive(_ place: ClusterEndpoints.Endpoint) {
    self.state.withLock { $0.registry.failed(place, wasSilent: true) }
  }

  /// Whether the next call goes to a process that has already served one.
  var hasCurrentProcessServed: Bool { self.state.withLock { $0.registry.hasCurrentServed } }

  /// An id for an operation that changes something; nil for anonymous callers, which may not change anything.
  private func operationID(
    from ids: OperationIDs, timeout: Duration?, _ clusterCallState: inout ClusterCallState
  ) async throws -> Blocktree_V1_OperationId? {
    if self.shared.isAnonymous { return nil }
    // Opening a session changes no files, so record its outcome separately from that of the change.
    var own = ClusterCallState(waitsForProcesses: clusterCallState.waitsForProcesses)
    defer { clusterCallState.isUnreachable = own.isUnreachable }
    return try await ids.next {
      let session = try await self.call(timeout: timeout, &own) { connection, options in
        try await connection.filesystem.openSession(.init(), options: options).session
      }
      guard session.count == 16 else { throw BlocktreeError.malformedAnswer("session") }
      return session
    }
  }

  /// Performs an operation with a new id, which `attempt` sends.
  ///
  /// Forgets a session that the process does not know. ``ClientRouter`` decides whether to retry with a new id;
  /// `clusterCallState` says whether that is safe.
  func withOperationID<Result>(
    timeout: Duration?, _ clusterCallState: inout ClusterCallState, for kind: OperationIDSequence = .small,
    _ attempt: (Blocktree_V1_OperationId?, inout ClusterCallState, _ wasRepeated: inout Bool) async throws -> Result
  ) async throws -> Result {
    let ids =
      switch kind {
      case .small: self.smallOperationIDs
      case .transfer: self.fileTransferIDs
      case .openFile: self.openFileIDs
      case .largeChange: self.largeChangeIDs
      }
    let id = try await self.operationID(from: ids, timeout: timeout, &clusterCallState)
    var wasRepeated = false
    do {
      return try await attempt(id, &clusterCallState, &wasRepeated)
    } catch let error as BlocktreeError where error.reason == .sessionUnknown || error.reason == .operationTooOld {
      if error.reason == .sessionUnknown, let id { ids.forgetSession(id) }
      // Do not retry with a new id if an earlier attempt may have made the change. Only the former id could tell.
      clusterCallState.canRetryWithNewID = !(wasRepeated && clusterCallState.mayHaveTakenEffect)
      throw error
    }
  }
}

/// Kinds of operations that have separate sequences of ids.
enum OperationIDSequence {
  case small
  /// A transfer of a whole file.
  case transfer
  /// A change to an open file.
  case openFile
  /// A change to an open file with much data.
  case largeChange
}

/// The options of a call to one cluster, and its outcome. An operation that is redirected gets a new value for the next
/// cluster.
struct ClusterCallState {
  /// Whether to wait for unreachable processes, because the call cannot go to another cluster.
  var waitsForProcesses = true
  /// Whether the call changes something.
  var isMutation = false
  /// Whether the call may have been carried out although it failed.
  var mayHaveTakenEffect = false
  /// Whether the call failed because no process could be reached.
  var isUnreachable = false
  /// Whether the call failed only because of its operation id, and certainly changed nothing: its session was lost, or
  /// a thousand later operations have overtaken it. Then it can be retried with a new id.
  var canRetryWithNewID = false
  /// The process asked last.
  var lastAskedProcess: TreePath?
}

/// The state of one call's search for the process that serves it.
struct CallRoutingState {
  var search = LeaderSearch()
  /// The process that is currently asked.
  var currentEndpoint: ClusterEndpoints.Endpoint?
  /// The last error that did not refuse the caller's credential.
  private var lastNonRefusalError: BlocktreeError?
  /// Processes that do not know the call: how often each said so, and its last error.
  private var unknownCallErrors: [TreePath: (count: Int, error: BlocktreeError)] = [:]

  mutating func noteUnknownCall(at process: TreePath, _ error: BlocktreeError) {
    self.unknownCallErrors[process] = ((self.unknownCallErrors[process]?.count ?? 0) + 1, error)
  }

  /// The final error if the leader runs an earlier release that does not know the call; nil otherwise. The leader must
  /// say so twice, because other processes may still redirect to a former leader.
  func unsupportedByLeader(_ error: BlocktreeError) -> BlocktreeError? {
    guard error.reason == .notLeader, let leader = KnownProcess(leaderIn: error),
      let (count, error) = self.unknownCallErrors[leader.path], count > 1
    else { return nil }
    return error
  }

  mutating func noteNonRefusalError(_ error: BlocktreeError) {
    if error.reason != .credentialRefused { self.lastNonRefusalError = error }
  }

  /// The error to report for a failed attempt. If only some processes refuse the caller's credential, reports the error
  /// of the others, which may know the credential but cannot be reached.
  func errorToReport(_ error: BlocktreeError) -> BlocktreeError {
    guard error.reason == .credentialRefused, !self.search.isCredentialRefused else { return error }
    return self.lastNonRefusalError ?? error
  }
}

extension NodeConnection {
  var filesystem: some Blocktree_V1_FilesystemService.ClientProtocol {
    Blocktree_V1_FilesystemService.Client(wrapping: self.client)
  }

  var sectors: some Blocktree_V1_SectorService.ClientProtocol {
    Blocktree_V1_SectorService.Client(wrapping: self.client)
  }
}
