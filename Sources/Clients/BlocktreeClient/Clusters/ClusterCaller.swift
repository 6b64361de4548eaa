// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import FoundationEssentials
internal import GRPCCore
internal import NIOCore
private import Support
internal import SwiftProtobuf
internal import Transport
internal import Trust

/// The client's view of one cluster: the caller of its processes, and the client's operation ids.
final class ClusterCaller: Sendable {
  let shared: SharedClientState
  let processes: ProcessCaller
  let nearest: NearestMember
  let lag: LagDetector
  private let smallOperationIDs = OperationIDs()
  /// Transfers of whole files take long. With ids of their own, a thousand small operations cannot overtake them: after
  /// that the process could no longer tell whether a transfer was done.
  private let fileTransferIDs = OperationIDs()
  /// Open files can be written a thousand times in a moment, which would overtake retries of other operations. Their
  /// own changes may be retried late, when another process takes over the file.
  private let openFileIDs = OperationIDs()
  /// Changes to open files with much data take long, too, and wait for each other before they are sent.
  private let largeChangeIDs = OperationIDs()
  /// When the process at the only known address stopped answering; nil while it answers. Time in which this program is
  /// suspended does not count.
  private let silentSince = Mutex<AwakeInstant?>(nil)
  /// Calls and session operations that wait for an answer, and the number of answers so far.
  let pendingCalls = PendingCallCounter()

  /// - Parameters:
  ///   - scope: the directory that contains the processes' credentials; nil if unknown.
  ///   - startingPoints: the processes from the profile.
  init(_ scope: TreePath?, _ startingPoints: [ClusterEndpoints.Endpoint] = [], _ shared: SharedClientState) {
    self.shared = shared
    self.processes = ProcessCaller(
      scope, startingPoints, pool: shared.pool, memory: shared.memory,
      onConnection: { shared.newConnections.continuation.yield() },
      onFailure: { shared.processSearchCache.drop(process: $0) })
    self.lag = LagDetector(self.processes, pool: shared.pool)
    self.nearest = NearestMember(
      pool: shared.pool,
      probe: DistanceProbe { address in
        let channel: (any Channel)? = try? await shared.dialer.connectSocket(to: address)
        channel?.close(promise: nil)
        return channel != nil
      })
  }

  var configuration: ClientConfiguration { self.shared.configuration }

  // MARK: Processes

  var home: TreePath { self.processes.home }
  var endpoints: [ClusterEndpoints.Endpoint] { self.processes.endpoints }
  var openConnection: NodeConnection? { self.processes.openConnection ?? self.nearest.openConnection }
  /// Whether members can be at different distances, and the user has not chosen one.
  var choosesByDistance: Bool { self.processes.spansMachines && !self.shared.profile.hasExplicitAddresses }
  var hasConnected: Bool { self.processes.hasConnected || self.nearest.hasConnected }
  var connectionToWatch: ProcessCaller.WatchedConnection? { self.processes.connectionToWatch }
  var hasCurrentProcessServed: Bool { self.processes.hasCurrentProcessServed }
  var timeoutErrorWithAddress: BlocktreeError { self.processes.timeoutErrorWithAddress }
  func learn(_ hint: KnownProcess) { self.processes.learn(hint) }
  func replaceProcesses(_ hints: [KnownProcess]) { self.processes.replaceProcesses(hints) }
  func addAddresses(_ addresses: [NetworkAddress]) -> Bool { self.processes.addAddresses(addresses) }
  func markUnresponsive(_ place: ClusterEndpoints.Endpoint) { self.processes.markUnresponsive(place) }

  /// Sends further calls to another node, if there is one.
  func avoid(_ node: NodeConnection) {
    if let watched = self.connectionToWatch, watched.connection.peer.path == node.peer.path, watched.hasOtherAddress {
      self.markUnresponsive(watched.place)
    }
  }

  /// Records whether the process at the only known address answers.
  ///
  /// - Returns: how long it has not answered.
  func noteSilence(_ isSilent: Bool, since start: AwakeInstant = .now) -> Duration {
    self.silentSince.withLock { since in
      since = isSilent ? since ?? start : nil
      return since.map { .now - $0 } ?? .zero
    }
  }

  // MARK: Calls

  /// Makes a call on the event loop of a connection. ``ProcessCaller`` retries it within this cluster.
  ///
  /// Only this layer knows whether a process may have received the call.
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
    var call = CallProgress(
      RetrySchedule(
        timeout: timeout, patience: clusterCallState.waitsForProcesses ? self.configuration.connectionPatience : .zero,
        electionPatience: self.configuration.timeout ?? RetrySchedule.defaultLeaderWaitTimeout, now: .now))
    (call.dials.isEarly, call.isMutation) = (clusterCallState.sendsEarly, clusterCallState.isMutation)
    if clusterCallState.resumesTransfer, clusterCallState.waitsForProcesses {
      call.schedule.extendUnreachableRetries(.now, patience: self.configuration.reconnectionPatience)
    }
    var policy = ClientCallPolicy(self, clusterCallState)
    defer {
      clusterCallState = policy.state
      clusterCallState.isUnreachable = call.isUnreachable
    }
    let privatePath: TreePath? = clusterCallState.privatePath
    self.shared.news.beginIfDue(for: self.home)
    do {
      return try await self.processes.call(&call, &policy, isRepeatable: isRepeatable, isReplayable: isReplayable) {
        connection, options in
        let wait = AwaitedTransferProgress.beginWaitingIfMeasured(connection)
        defer { wait?.end() }
        return try await self.pendingCalls.counting {
          if let privatePath { try await connection.requireInDirectory(privatePath, self.shared.trust, options) }
          return try await connection.onEventLoop { try await body(connection, options) }
        }
      }
    } catch let error as BlocktreeError {
      throw policy.finalError(error)
    }
  }

  /// An id for an operation that changes something; nil for anonymous callers, which may not change anything.
  private func operationID(
    from ids: OperationIDs, timeout: Duration?, _ clusterCallState: inout ClusterCallState, _ first: FirstChange?
  ) async throws -> Blocktree_V1_OperationId? {
    if self.shared.isAnonymous { return nil }
    // Opening a session changes no files, so record its outcome separately from that of the change.
    var own = ClusterCallState(waitsForProcesses: clusterCallState.waitsForProcesses, sendsEarly: true)
    own.routeCheck = clusterCallState.routeCheck
    own.privatePath = clusterCallState.privatePath
    defer { clusterCallState.isUnreachable = own.isUnreachable }
    return try await ids.next {
      let session = try await self.call(timeout: timeout, &own) { connection, options in
        guard let first else { return try await connection.openSession(options) }
        return try await first.openSession(over: connection, options)
      }
      guard session.count == 16 else { throw BlocktreeError.malformedAnswer("session") }
      return session
    }
  }

  /// Performs an operation with a new id, which `attempt` sends.
  ///
  /// Forgets a session that the process does not know. ``ClientRouter`` decides whether to retry with a new id;
  /// `clusterCallState` says whether that is safe. Cancels an operation whose retry was refused, because an earlier
  /// attempt could still succeed.
  func withOperationID<Result>(
    timeout: Duration?, _ clusterCallState: inout ClusterCallState, for kind: OperationIDSequence = .small,
    asFirst first: FirstChange? = nil,
    _ attempt: (Blocktree_V1_OperationId?, inout ClusterCallState, _ wasRepeated: inout Bool) async throws -> Result
  ) async throws -> Result {
    let ids =
      switch kind {
      case .small: self.smallOperationIDs
      case .transfer: self.fileTransferIDs
      case .openFile: self.openFileIDs
      case .largeChange: self.largeChangeIDs
      }
    var id = try await self.operationID(from: ids, timeout: timeout, &clusterCallState, first)
    if let holder = LeaseHolder.idForOwnChange { id?.leaseHolder = holder }
    id?.forgottenFiles = LeaseHolder.forgottenFiles.map(\.message)
    var wasRepeated = false
    do {
      return try await attempt(id, &clusterCallState, &wasRepeated)
    } catch let error as BlocktreeError where error.reason == .sessionUnknown || error.reason == .operationTooOld {
      if error.reason == .sessionUnknown, let id { ids.forgetSession(id) }
      // Do not retry with a new id if an earlier attempt may have made the change. Only the former id could tell.
      clusterCallState.canRetryWithNewID = !(wasRepeated && clusterCallState.mayHaveTakenEffect)
      throw error
    } catch let refusal as BlocktreeError
      where wasRepeated && clusterCallState.mayHaveTakenEffect && refusal.isRefusal && kind.endsAtRefusal
    {
      guard let id, let wasApplied = try await self.cancel(id, timeout: timeout) else { throw refusal }
      clusterCallState.wasCancelled = !wasApplied
      guard wasApplied else { throw refusal }
      return try await attempt(id, &clusterCallState, &wasRepeated)
    }
  }

  /// - Returns: whether the operation was applied before it could be cancelled; nil if it cannot be cancelled.
  /// - Throws: if no process answers. Then the outcome of the operation is unknown.
  private func cancel(_ id: Blocktree_V1_OperationId, timeout: Duration?) async throws -> Bool? {
    do {
      return try await self.call(timeout: timeout ?? self.configuration.timeout) { connection, options in
        try await connection.filesystem.cancelOperation(.with { $0.cancelled = id }, options: options).wasApplied
      }
    } catch let error as BlocktreeError where error.isRefusal {
      // The caller has lost its session or its credential.
      return nil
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

  /// Whether a refused operation is never sent again with its id. A change to an open file that came out of order is.
  var endsAtRefusal: Bool { self == .small || self == .transfer }
}

/// The options of a call to one cluster, and its outcome. An operation that is redirected gets a new value for the next
/// cluster.
struct ClusterCallState {
  /// Whether to wait for unreachable processes, because the call cannot go to another cluster.
  var waitsForProcesses = true
  /// Whether the request may go with the last message of a handshake. It must be safe to send twice.
  var sendsEarly: Bool = false
  /// Whether the call continues a transfer that has lost its process, which may be restarting.
  var resumesTransfer: Bool = false
  /// Whether the caller has another way if all nodes answer `NOT_SERVING`. Then the call does not wait for them.
  var endsIfNotServing: Bool = false
  /// Runs when all nodes have declined the call; nil if the call cannot go to a cluster above.
  var routeCheck: RouteCheck?
  /// The path that the call reveals, or one above all such paths. A node of another directory does not get the call.
  var privatePath: TreePath?
  /// Whether the call changes something.
  var isMutation = false
  /// Whether the call may have been carried out although it failed.
  var mayHaveTakenEffect = false
  /// Whether the cluster has confirmed that no attempt has made the change, and that none will.
  var wasCancelled: Bool = false
  /// Whether the call failed because no process could be reached, or another cluster has taken over.
  var isUnreachable = false
  /// Whether the call failed only because of its operation id, and certainly changed nothing: its session was lost, or
  /// a thousand later operations have overtaken it. Then it can be retried with a new id.
  var canRetryWithNewID = false
  /// The process asked last.
  var lastAskedProcess: TreePath?

  /// The error for the caller. The last attempt's error says nothing about an earlier attempt without an answer.
  func finalError(_ last: BlocktreeError) -> BlocktreeError {
    self.isMutation && self.mayHaveTakenEffect && !self.wasCancelled ? last.afterLostAnswer : last
  }
}

extension NodeConnection {
  func openSession(_ options: CallOptions) async throws -> Data {
    try await self.filesystem.openSession(.init(), options: options).session
  }

  var filesystem: some Blocktree_V1_FilesystemService.ClientProtocol {
    Blocktree_V1_FilesystemService.Client(wrapping: self.client)
  }

  var sectors: some Blocktree_V1_SectorService.ClientProtocol {
    Blocktree_V1_SectorService.Client(wrapping: self.client)
  }
}
