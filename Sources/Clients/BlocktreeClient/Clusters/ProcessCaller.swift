// SPDX-License-Identifier: Apache-2.0

package import GRPCCore
private import Support
package import Transport
package import Trust

/// Calls the processes of one cluster: chooses one, connects to it, records failures, and retries.
///
/// All calls go to the last process that served one. Clients and processes use it, each with its own ``CallPolicy``.
package final class ProcessCaller: Sendable {
  package typealias WatchedConnection = (
    place: ClusterEndpoints.Endpoint, connection: NodeConnection, hasOtherAddress: Bool
  )

  private let pool: ConnectionPool
  private let memory: MemberMemory?
  private let onConnection: @Sendable () -> Void
  private let onFailure: @Sendable (_ process: TreePath) -> Void
  private let state: Mutex<State>

  private struct State {
    var home: TreePath
    /// Whether a process has confirmed `home`. Until then, it is only assumed.
    var isHomeConfirmed: Bool
    var registry: ClusterEndpoints
    /// The connection used last.
    var connection: (place: ClusterEndpoints.Endpoint, connection: NodeConnection)?
    /// The process asked last.
    var lastAskedEndpoint: ClusterEndpoints.Endpoint?
    /// Whether an address was marked as unresponsive since the last successful dial.
    var isAfterTimeout = false
    /// The leader that a member has named, until the next dial ends.
    var namedLeader: TreePath?
  }

  /// - Parameters:
  ///   - scope: the directory that contains the processes' credentials; nil if unknown.
  ///   - startingPoints: the processes from a profile.
  ///   - memory: learns the outcome of each attempt to connect.
  ///   - onConnection: called when ``openConnection`` may have changed.
  ///   - onFailure: learns of each process that could not serve a call. It must not use this caller.
  package init(
    _ scope: TreePath?, _ startingPoints: [ClusterEndpoints.Endpoint] = [], pool: ConnectionPool,
    memory: MemberMemory? = nil, onConnection: @escaping @Sendable () -> Void = {},
    onFailure: @escaping @Sendable (_ process: TreePath) -> Void = { _ in }
  ) {
    self.pool = pool
    self.memory = memory
    self.onConnection = onConnection
    self.onFailure = onFailure
    self.state = Mutex(
      State(home: scope ?? .root, isHomeConfirmed: scope != nil, registry: ClusterEndpoints(startingPoints)))
  }

  /// The directory that contains the processes' credentials. If it is unknown at first, this is the root directory
  /// until a process was reached.
  var home: TreePath { self.state.withLock { $0.home } }

  // MARK: Calls

  /// Runs `body` with a connection to a process, and retries it within this cluster.
  ///
  /// If a process cannot be reached, does not lead or is busy, the call goes to another process, or to the same one
  /// later, until the call's ``RetrySchedule`` ends the retries.
  ///
  /// - Parameters:
  ///   - isRepeatable: whether to retry after an attempt that may have been carried out.
  ///   - isReplayable: whether `body` can be called again at all. Asked after each failed attempt.
  /// - Throws: the last failure, an error of `policy`, or `CancellationError` during a pause.
  package func call<Result>(
    _ call: inout CallProgress, _ policy: inout some CallPolicy, isRepeatable: () -> Bool = { true },
    isReplayable: () -> Bool = { true }, _ body: (NodeConnection, CallOptions) async throws -> Result
  ) async throws -> Result {
    var random = SystemRandomNumberGenerator()
    var hasFailedToConnect: Bool = false
    // The latest reason from a node that knows the call. It explains a failure better than a storage-only node's error.
    var obstacle: (node: ClusterEndpoints.Endpoint?, error: BlocktreeError)?
    while true {
      var failure: BlocktreeError
      var hasRunBody: Bool = false
      let former = (policy: policy, schedule: call.schedule)
      do {
        let (place, connection) = try await self.connect(&call, policy)
        call.attempt.connection = connection
        var options = CallOptions.defaults
        options.timeout = call.schedule.remaining(.now)
        if let remaining = options.timeout, remaining <= .zero { throw self.timeoutErrorWithAddress }
        (call.attempt.wasSent, hasRunBody) = (true, true)
        policy.willSend(over: connection, &call.schedule)
        let result = try await body(connection, options)
        self.state.withLock { $0.registry.served(place, sentAt: call.attempt.selection) }
        return result
      } catch {
        if call.isAttemptVoid, !Task.isCancelled {
          // The dial has a more precise error, or may still succeed by another route.
          (policy, call.schedule, call.dials.isEarly) = (former.policy, former.schedule, false)
          call.attempt = CallProgress.Attempt()
          continue
        }
        // A refused node counts as unreachable, and must not prolong the wait for the others.
        if (try? BlocktreeError(thrown: error))?.reason == .nodeRefused {
          (policy, call.schedule, call.attempt.wasSent) = (former.policy, former.schedule, false)
        }
        failure = try policy.failure(from: error, call)
      }
      let wasSent = call.attempt.wasSent
      if !hasRunBody { hasFailedToConnect = true }
      // A node that names a leader has met no obstacle.
      if KnownProcess(leaderIn: failure) != nil {
        obstacle = nil
      } else if wasSent, failure.isTransient, failure.reason != nil {
        obstacle = (call.attempt.endpoint, failure)
      } else if obstacle?.node == call.attempt.endpoint {
        obstacle = nil
      }
      let pause = self.record(failure, of: call.attempt, &call.search)
      let isOutage = !wasSent && pause == .outage
      let hasFound = isOutage ? await policy.findProcesses(after: &failure, &call) : false
      if !hasFound {
        policy.review(&failure, &call)
        guard !hasRunBody || isReplayable() else { throw failure }
        if try await policy.leavesCluster(after: failure, pause: pause, call) {
          call.isUnreachable = true
          throw failure
        }
        let delay = call.schedule.delay(
          after: failure, wasSent: wasSent, isRepeatable: isRepeatable(), pause: pause, now: .now, using: &random)
        guard let delay else {
          // A node without the service, such as a storage-only node beside a dead gateway, does not count as reached.
          let isUnserved: Bool = failure.isUnknownCall ? hasFailedToConnect : !wasSent
          // The deadline can come in the middle of a round.
          call.isUnreachable = isUnserved && !call.search.anyDeclined && failure.code != .deadlineExceeded
          if failure.isUnknownCall || failure.reason == .nodeRefused, let obstacle { throw obstacle.error }
          guard failure.isUnknownCall, !failure.isKeylessNode, hasFailedToConnect else { throw failure }
          // The directory tells error texts that the nodes with the service could not be reached.
          throw BlocktreeError(
            code: failure.code, message: failure.message, metadata: ["directory": "\(self.home)"], retry: failure.retry)
        }
        if delay > .zero { try await Task.sleep(for: delay) }
      }
      call.attempt = CallProgress.Attempt()
    }
  }

  /// Chooses the process for an attempt, and connects to it if necessary.
  private func connect(
    _ call: inout CallProgress, _ policy: some CallPolicy
  ) async throws -> (ClusterEndpoints.Endpoint, NodeConnection) {
    let (next, last) = self.state.withLock { state in
      let place = call.search.nextCycling(in: state.registry)
      state.lastAskedEndpoint = place ?? state.lastAskedEndpoint
      call.attempt.selection = state.registry.selectionCount
      return (place, state.connection?.place == place ? state.connection?.connection : nil)
    }
    guard let place = next else {
      throw BlocktreeError(
        code: .unavailable, reason: .peerUnreachable, message: "no node of \(self.home) is known",
        metadata: ["directory": "\(self.home)"], retry: .elsewhere)
    }
    call.attempt.endpoint = place
    if let last, last.isUsable, last.isAccepted { return (place, last) }
    let (reached, connection): (ClusterEndpoints.Endpoint, NodeConnection) = try await self.dial(place, &call, policy)
    try self.adopt(connection, at: reached)
    call.attempt.selection = self.state.withLock { $0.registry.selectionCount }
    return (reached, connection)
  }

  /// Dials `first`, and further addresses if that takes long. The first dial that ends becomes the call's attempt.
  /// After the time limit, the pool continues to connect for later attempts.
  private func dial(
    _ first: ClusterEndpoints.Endpoint, _ call: inout CallProgress, _ policy: some CallPolicy
  ) async throws -> (ClusterEndpoints.Endpoint, NodeConnection) {
    let (registry, isAfterTimeout, leader) = self.state.withLock { ($0.registry, $0.isAfterTimeout, $0.namedLeader) }
    var places: [ClusterEndpoints.Endpoint] = [first] + call.search.candidates(in: registry).filter { $0 != first }
    // The member that has named the leader would overtake it, and then decline the call.
    if let leader, registry.processPath(of: first) == leader {
      places.removeAll { registry.processPath(of: $0) != leader }
    }
    let remaining: Duration? = call.schedule.remaining(.now)
    let limits: [(duration: Duration?, marksUnresponsive: Bool)] = places.map {
      policy.dialLimit(for: $0, in: registry, remaining: remaining, isAfterTimeout: isAfterTimeout)
    }
    let durations: [Duration] = limits.compactMap(\.duration)
    let sum: Duration = durations.reduce(.zero, +)
    call.dials.slow.formUnion(registry.unresponsiveEndpoints)
    let outcome: DialRace.Outcome? = try await call.dials.firstOutcome(
      of: places, in: self.pool, within: durations.count < limits.count ? remaining : min(sum, remaining ?? sum))
    if leader != nil { self.state.withLock { $0.namedLeader = nil } }
    guard let (place, result) = outcome else {
      for (place, limit) in zip(places, limits) {
        if limit.marksUnresponsive { self.noteSlowDial(place) }
        _ = call.search.connectionFailed(place, in: registry)
      }
      throw self.pool.timeoutError(at: first.address, expecting: first.path)
    }
    call.attempt.endpoint = place
    self.state.withLock { $0.lastAskedEndpoint = place }
    let connection: NodeConnection = try result.get()
    for overtaken in places.prefix(while: { $0 != place }) { self.noteSlowDial(overtaken) }
    return (place, connection)
  }

  private func noteSlowDial(_ place: ClusterEndpoints.Endpoint) {
    self.markUnresponsive(place)
    self.memory?.noteDial(place.address, in: self.home, reaching: nil)
  }

  /// Records a new connection. Throws if its process belongs to another cluster.
  private func adopt(_ connection: NodeConnection, at place: ClusterEndpoints.Endpoint) throws(BlocktreeError) {
    defer {
      self.memory?.noteDial(place.address, in: self.home, reaching: connection.peer.path)
      self.onConnection()
    }
    let home = connection.peer.path.parent ?? .root
    let belongs = self.state.withLock { state in
      if !state.isHomeConfirmed {
        state.home = home
        state.isHomeConfirmed = true
      }
      state.isAfterTimeout = false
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
  }

  /// Records what a failed attempt tells about the process, and returns the pause before the next one.
  private func record(
    _ error: BlocktreeError, of attempt: CallProgress.Attempt, _ search: inout LeaderSearch
  ) -> LeaderSearch.Pause {
    guard let place = attempt.endpoint else { return .outage }
    return self.state.withLock { state in
      if error.reason == .notLeader {
        let leader = KnownProcess(leaderIn: error)
        state.registry.declined(place, leader: leader)
        return search.declined(place, leader: leader, in: state.registry)
      }
      // Only the parent cluster is unreachable. The process can serve everything else, so do not mark it as failed.
      if error.reason == .parentUnreachable { return search.connectionFailed(place, in: state.registry) }
      if !attempt.wasSent || error.canTryOtherProcess {
        if let path = state.registry.processPath(of: place) { self.onFailure(path) }
        state.registry.failed(place)
        return error.reason == .credentialRefused
          ? search.refusedCredential(place, in: state.registry)
          : search.connectionFailed(place, in: state.registry)
      }
      if error.reason != nil { state.registry.served(place, sentAt: attempt.selection) }
      return .outage
    }
  }

  // MARK: Known processes

  /// A timeout error with the address that was asked last.
  var timeoutErrorWithAddress: BlocktreeError {
    let asked = self.state.withLock { $0.lastAskedEndpoint }
    return BlocktreeError(
      code: .deadlineExceeded, message: BlocktreeError.deadlineExceeded.message,
      metadata: asked.map { ["address": "\($0.address)"] } ?? [:])
  }

  /// The connection used last, and whether there is another address to try. It may belong to the same process: perhaps
  /// only the network to the first one has failed.
  package var connectionToWatch: WatchedConnection? {
    self.state.withLock { state in
      guard let (place, connection) = state.connection, connection.isUsable else { return nil }
      return (place, connection, state.registry.dialTimeout(for: place) != nil)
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
      state.namedLeader = leader.path
    }
  }

  /// Sends further calls to the leader, even reads that another process has been serving.
  package func preferLeader(_ process: TreePath) { self.state.withLock { $0.registry.preferLeader(process) } }

  /// Sends further calls to an address that has just answered.
  func prefer(_ place: ClusterEndpoints.Endpoint) { self.state.withLock { $0.registry.served(place) } }

  var spansMachines: Bool { self.state.withLock { $0.registry.spansMachines } }

  /// Whether a process was ever reached.
  var hasConnected: Bool { self.state.withLock { $0.connection != nil } }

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
      state.registry.replaceProcesses(
        hints.filter { ($0.path.parent ?? .root) == state.home }, remembered: self.memory?.remembered ?? [])
      // Do not use an open connection to a revoked process, either.
      if let place = state.connection?.place, !state.registry.endpointsInOrder.contains(place) {
        state.connection = nil
      }
    }
  }

  /// Replaces all known addresses, unless `registry` has no new one. Returns whether it has.
  package func replaceEndpointsIfNew(_ registry: ClusterEndpoints) -> Bool {
    self.state.withLock { state in
      guard !Set(registry.endpointsInOrder).isSubset(of: state.registry.endpointsInOrder) else { return false }
      state.registry = registry
      return true
    }
  }

  /// Adds addresses at which processes may be found.
  ///
  /// - Returns: whether one of the addresses is new.
  func addAddresses(_ addresses: [NetworkAddress]) -> Bool {
    self.state.withLock { $0.registry.addAddresses(addresses) }
  }

  /// Records that a process has stopped answering, although its connection is open.
  package func markUnresponsive(_ place: ClusterEndpoints.Endpoint) {
    self.state.withLock { state in
      state.isAfterTimeout = true
      state.registry.failed(place, wasSilent: true)
    }
  }

  /// Whether the next call goes to a process that has already served one.
  var hasCurrentProcessServed: Bool { self.state.withLock { $0.registry.hasCurrentServed } }
}
