// SPDX-License-Identifier: Apache-2.0

internal import Transport
internal import Trust

/// How a client's call waits for processes, finds further ones, and chooses the error to report.
struct ClientCallPolicy: CallPolicy {
  /// How long a client without any patience waits for a slow connection.
  private static let impatientNetworkWait: Duration = .seconds(3)
  /// The time limit of a ``RouteCheck``, which delays the call while the cluster above is unreachable.
  private static let routeCheckTimeout: Duration = .seconds(2)
  /// The pause between two route checks of one call.
  private static let routeCheckPause: Duration = .seconds(1)
  /// The rounds without a leader before a route check. An ordinary election ends sooner.
  private static let leaderlessRoundsMin: Int = 8

  private let cluster: ClusterCaller
  private(set) var state: ClusterCallState
  /// Use DNS once per call. Processes that are not in the root directory are dropped, and DNS would return them again.
  private var hasFoundByDNS = false
  /// When the call began to look for a connection; nil while it has one.
  private var unconnectedSince: AwakeInstant?
  /// Whether an address of this round may only be slow or cut off.
  private var suspectsNetwork: Bool = false
  /// Whether the last round has reached no process. Then there is no reason to leave a slow address early.
  private var isInOutage: Bool = false
  /// The last refusal by a full relay since the call had a connection.
  private var relayRefusal: BlocktreeError?
  /// The last error that did not refuse the caller's credential.
  private var lastNonRefusalError: BlocktreeError?
  /// The last refusal of a node with an older protocol.
  private var releaseRefusal: BlocktreeError?
  /// The failure of the last request that was sent since the last pause.
  private var lastAnswer: BlocktreeError?
  /// When the last route check ended.
  private var lastRouteCheck: AwakeInstant?

  init(_ cluster: ClusterCaller, _ state: ClusterCallState) {
    self.cluster = cluster
    self.state = state
  }

  func dialLimit(
    for endpoint: ClusterEndpoints.Endpoint, in registry: ClusterEndpoints, remaining: Duration?, isAfterTimeout: Bool
  ) -> (duration: Duration?, marksUnresponsive: Bool) {
    let patience: Duration? = registry.dialTimeout(for: endpoint, isPatient: self.state.waitsForProcesses).map {
      self.isInOutage ? ClusterEndpoints.dialTimeout : $0
    }
    // The configured timeout also limits connecting for a transfer, which has no timeout of its own.
    let limit = [patience, remaining ?? self.cluster.configuration.timeout].compactMap { $0 }.min()
    return (limit, patience == limit)
  }

  mutating func willSend(over connection: NodeConnection, _ schedule: inout RetrySchedule) {
    self.state.lastAskedProcess = connection.peer.path
    (self.unconnectedSince, self.isInOutage, self.relayRefusal) = (nil, false, nil)
    self.allowReconnection(&schedule)
  }

  mutating func failure(from error: any Error, _ call: CallProgress) throws -> BlocktreeError {
    // After cancellation the attempt can fail with any error.
    try Task.checkCancellation()
    if !call.attempt.wasSent { self.noteDialFailure(error, of: call.attempt) }
    var error = call.attempt.suspension.adjustedForSuspension(try BlocktreeError(thrown: error))
    if error.code == .deadlineExceeded, error.reason == nil, error.metadata.isEmpty {
      error = self.cluster.timeoutErrorWithAddress
    }
    if let asked = call.attempt.connection {
      // A transfer has no time limit of its own, but the client has given up this connection.
      if call.schedule.deadline == nil, asked.wasUnresponsive { throw self.cluster.timeoutErrorWithAddress }
    }
    if error.isOlderRelease { self.releaseRefusal = error }
    if call.attempt.endpoint != nil, error.reason != .credentialRefused { self.lastNonRefusalError = error }
    return error
  }

  /// The error for the caller. During an upgrade, the nodes that this client accepts can lack a quorum, or be down.
  func finalError(_ last: BlocktreeError) -> BlocktreeError {
    let lacksNodes: Bool = [.notLeader, .peerUnreachable, .nodeRefused].contains(last.reason) || last.isUnknownCall
    return lacksNodes && !self.state.mayHaveTakenEffect ? self.releaseRefusal ?? last : last
  }

  private mutating func noteDialFailure(_ error: any Error, of attempt: CallProgress.Attempt) {
    self.unconnectedSince = self.unconnectedSince ?? attempt.awakeStart
    guard let error = error as? ConnectionError else { return }
    // Homes use the same private addresses. Accept only a known member: an unknown process may have been removed.
    if let place = attempt.endpoint {
      for path in self.cluster.endpoints.compactMap(\.path) where error.wasAnswered(by: path, insteadOf: place.path) {
        self.cluster.learn(KnownProcess(path: path, addresses: [place.address]))
      }
    }
    // Wait for room, as for a network that is down. Callers that race for the last tunnel get other errors, too.
    if error.dialFailure?.isRelayFull == true { self.relayRefusal = BlocktreeError(error) }
    if self.relayRefusal != nil { self.suspectsNetwork = true }
    // A program that starts without a network learns of that at once.
    if error.isTimeout || error.isNetworkDown && self.cluster.hasConnected { self.suspectsNetwork = true }
  }

  /// Lets the call continue after a round without a connection, unless all addresses have refused it.
  private mutating func waitForNetworkIfSuspected(_ call: inout CallProgress) {
    defer { self.suspectsNetwork = false }
    guard self.suspectsNetwork, self.state.waitsForProcesses, !call.search.isCredentialRefused,
      let start = self.unconnectedSince
    else { return }
    self.isInOutage = true
    let configuration: ClientConfiguration = self.cluster.configuration
    let end: AwakeInstant =
      call.schedule.deadline ?? start + (configuration.timeout ?? RetrySchedule.defaultLeaderWaitTimeout)
    call.schedule.waitForNetwork(
      until: configuration.reconnectionPatience > .zero ? end : min(end, start + Self.impatientNetworkWait))
  }

  mutating func findProcesses(after failure: inout BlocktreeError, _ call: inout CallProgress) async -> Bool {
    for process in self.cluster.shared.profileReloader?.addedProcesses ?? [] { self.cluster.learn(process) }
    if await self.findByDNS(after: &failure, call) { return true }
    self.waitForNetworkIfSuspected(&call)
    return false
  }

  private mutating func findByDNS(after failure: inout BlocktreeError, _ call: CallProgress) async -> Bool {
    guard !self.hasFoundByDNS else { return false }
    switch await self.cluster.findProcessesByDNS(within: call.schedule.remaining(.now)) {
    case .found: self.hasFoundByDNS = true
    case .failed(let reason) where call.attempt.endpoint == nil: failure = reason
    case .failed, .nothing: break
    }
    return self.hasFoundByDNS
  }

  mutating func review(_ failure: inout BlocktreeError, _ call: inout CallProgress) {
    if failure.reason == .peerUnreachable, let relayRefusal { failure = relayRefusal }
    // If only some processes refuse the caller's credential, report the error of the others, which may know the
    // credential but cannot be reached.
    if failure.reason == .credentialRefused, !call.search.isCredentialRefused {
      failure = self.lastNonRefusalError ?? failure
    }
    if failure.reason == .credentialRefused, let warrant = self.cluster.shared.incarnations.warrant(of: .root) {
      failure = BlocktreeError(
        code: failure.code, reason: failure.reason, message: failure.message,
        metadata: failure.metadata.merging(["restored": "\(warrant.process)"]) { $1 }, retry: failure.retry)
    }
    guard call.attempt.wasSent, failure.isTransient, !failure.hadNoEffect else { return }
    self.state.mayHaveTakenEffect = true
    // Only this cluster knows whether the change was made, so wait for its processes.
    if self.state.isMutation { self.state.waitsForProcesses = true }
    self.allowReconnection(&call.schedule)
  }

  mutating func leavesCluster(
    after failure: BlocktreeError, pause: LeaderSearch.Pause, _ call: CallProgress
  ) async throws -> Bool {
    if call.attempt.wasSent || failure.reason == .nodeRefused { self.lastAnswer = failure }
    guard pause != .none, let answer = self.lastAnswer.take(), Self.haveAllDeclined(answer, pause) else { return false }
    if await self.isServedAbove(within: call.schedule.remaining(.now)) {
      // Only this cluster can tell whether it has made the change. Later calls start above nevertheless.
      return !(self.state.isMutation && self.state.mayHaveTakenEffect)
    }
    if self.state.endsIfNotServing, answer.reason == .notServing || answer.isKeylessNode { throw answer }
    return false
  }

  /// Whether all reachable nodes have declined the call, judged by the last answer before a pause.
  private static func haveAllDeclined(_ answer: BlocktreeError, _ pause: LeaderSearch.Pause) -> Bool {
    if case .election(let round) = pause { return round >= Self.leaderlessRoundsMin }
    // A removed node that has not learned of its removal reports that it cannot reach its parent.
    let reasons: [BlocktreeError.Reason?] = [.notServing, .peerUnreachable, .parentUnreachable, .nodeRefused]
    return answer.isUnknownCall || reasons.contains(answer.reason)
  }

  private mutating func isServedAbove(within remaining: Duration?) async -> Bool {
    guard let check = self.state.routeCheck else { return false }
    if let last = self.lastRouteCheck, AwakeInstant.now - last < Self.routeCheckPause { return false }
    defer { self.lastRouteCheck = .now }
    // Leave time for the call itself.
    return await check.run(within: min(Self.routeCheckTimeout, remaining.map { $0 / 2 } ?? Self.routeCheckTimeout))
  }

  private func allowReconnection(_ schedule: inout RetrySchedule) {
    guard self.state.waitsForProcesses else { return }
    schedule.extendUnreachableRetries(.now, patience: self.cluster.configuration.reconnectionPatience)
  }
}
