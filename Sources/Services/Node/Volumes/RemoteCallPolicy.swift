// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Pacing
internal import Sectors
internal import Transport
internal import Trust

/// How a call of a ``RemoteCluster`` waits for processes, finds further ones, and chooses the error to report.
struct RemoteCallPolicy: CallPolicy {
  /// How long a call waits for a connection to the only known address. The dial then continues for the next call.
  private static let dialTimeout = Duration.seconds(2)

  private let cluster: RemoteCluster
  private let effect: RemoteCluster.CallEffect
  let timeout: Duration
  private var mayHaveTakenEffect = false
  private var hasSearched = false
  /// The longest time that the call has waited for one process without any answer.
  private(set) var waited = Duration.zero

  /// - Parameter allowance: the time that the link adds to the timeout.
  init(_ cluster: RemoteCluster, _ effect: RemoteCluster.CallEffect, timing: RemoteVolumes.Timing, allowance: Duration)
  {
    self.cluster = cluster
    self.effect = effect
    self.timeout = (effect == .read ? timing.readTimeout : timing.changeTimeout) + allowance
  }

  func dialLimit(
    for endpoint: ClusterEndpoints.Endpoint, in registry: ClusterEndpoints, remaining: Duration?, isAfterTimeout: Bool
  ) -> (duration: Duration?, marksUnresponsive: Bool) {
    let atOnlyAddress =
      isAfterTimeout
      ? ClusterEndpoints.unresponsiveDialTimeout : Self.dialTimeout + .nanoseconds(self.cluster.link.replyAllowance)
    let patience = registry.dialTimeout(for: endpoint) ?? atOnlyAddress
    return (min(patience, max(remaining ?? patience, .zero)), true)
  }

  func willSend(over connection: NodeConnection, _ schedule: inout RetrySchedule) {
    schedule.extendUnreachableRetries(.now, patience: self.timeout)
  }

  mutating func failure(from error: any Error, _ call: CallProgress) throws -> BlocktreeError {
    // The answer is malformed. That is a fault of the process that sent it, so no other process is asked.
    if error is SectorError { throw error }
    let wasSent = call.attempt.wasSent
    guard !Task.isCancelled, let error = try? BlocktreeError(thrown: error) else {
      if wasSent { self.mayHaveTakenEffect = true }
      throw CancellationError()
    }
    let failure = error.redirected(within: self.cluster.directory)
    // A drained cluster stays frozen. Only the client's retry resolves the path again, and finds the new cluster.
    if failure.reason == .generationFrozen { throw SectorError(remote: failure) }
    if wasSent, failure.isOutcomeUnknown { self.mayHaveTakenEffect = true }
    if failure.reason == nil || !wasSent { self.waited = max(self.waited, .now - call.attempt.start) }
    return failure
  }

  /// Searches once per call: no process is known yet, or the processes may have other addresses now.
  mutating func findProcesses(after failure: inout BlocktreeError, _ call: inout CallProgress) async -> Bool {
    guard !self.hasSearched else { return false }
    self.hasSearched = true
    // If no process was known, a concurrent call may have found the same processes first.
    guard await self.cluster.searchForNewProcesses() || call.attempt.endpoint == nil else { return false }
    call.search = LeaderSearch()
    return true
  }

  func review(_ failure: inout BlocktreeError, _ call: inout CallProgress) {}

  /// Converts the error that has ended the call.
  ///
  /// - Parameter wasSent: whether the last attempt was sent.
  func finalError(_ thrown: any Error, wasSent: Bool) -> SectorError {
    if let error = thrown as? SectorError { return error }
    let withoutAnswer: SectorError =
      self.effect == .change && self.mayHaveTakenEffect ? .notServing : .unreachable(self.cluster.generation)
    // The last error is about the last attempt. If an earlier attempt may have made the change, only an error that
    // considers the operation's id covers both.
    guard let failure = thrown as? BlocktreeError, wasSent, failure.reason != nil, !failure.canTryOtherProcess,
      failure.code != .deadlineExceeded
    else {
      return withoutAnswer
    }
    let error = SectorError(remote: failure)
    switch error {
    // These errors do not show that the change was not made. For example, it may have removed this process's own
    // credential, so that the retry was refused.
    case .sessionUnknown, .operationTooOld, .permissionDenied:
      return self.mayHaveTakenEffect ? withoutAnswer : error
    default: return error
    }
  }
}

extension BlocktreeError {
  /// Whether a call with this error may have made a change.
  fileprivate var isOutcomeUnknown: Bool {
    if self.hadNoEffect { return false }
    return self.reason == nil || self.canTryOtherProcess || self.code == .deadlineExceeded
      || self.code == .internalError
  }

  /// Converts the error of a process that serves another generation, or none, so that another process is used. Also
  /// drops a hint at a leader outside of `directory`: such a process is not a member, even if the answer says so.
  fileprivate func redirected(within directory: TreePath) -> BlocktreeError {
    let servesAnother = self.reason == BlocktreeError.Reason(rawValue: "WRONG_GENERATION")
    let namesOutsider = KnownProcess(leaderIn: self).map { $0.path.parent != directory } ?? false
    guard servesAnother || namesOutsider || self.isUnknownCall else { return self }
    return BlocktreeError(
      code: .unavailable, reason: .notLeader, message: "The node does not serve this generation.",
      retry: .elsewhere)
  }
}
