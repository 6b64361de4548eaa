// SPDX-License-Identifier: Apache-2.0

package import Transport

/// The decisions that ``ProcessCaller`` leaves to its user. A value belongs to one call. The methods are listed in the
/// order in which an attempt uses them.
package protocol CallPolicy {
  /// How long to wait for a new connection (nil for no limit), and whether a timeout marks the address as unresponsive.
  /// Addresses that are dialled together share the sum of their limits.
  ///
  /// - Parameters:
  ///   - remaining: the time left for the call; nil for no limit.
  ///   - isAfterTimeout: whether an address was marked as unresponsive since the last successful dial.
  func dialLimit(
    for endpoint: ClusterEndpoints.Endpoint, in registry: ClusterEndpoints, remaining: Duration?, isAfterTimeout: Bool
  ) -> (duration: Duration?, marksUnresponsive: Bool)

  /// Notes that the request is sent now.
  mutating func willSend(over connection: NodeConnection, _ schedule: inout RetrySchedule)

  /// Converts the error of an attempt to the failure that is recorded for the process. Throws to end the call at once.
  mutating func failure(from error: any Error, _ call: CallProgress) throws -> BlocktreeError

  /// Searches for further processes, because no known one can be reached. Returns whether to retry at once.
  mutating func findProcesses(after failure: inout BlocktreeError, _ call: inout CallProgress) async -> Bool

  /// Can replace the failure, or extend the schedule, before the schedule decides on a retry.
  mutating func review(_ failure: inout BlocktreeError, _ call: inout CallProgress)

  /// Whether to give this cluster up as unreachable instead of retrying. Throws to end the call at once.
  mutating func leavesCluster(
    after failure: BlocktreeError, pause: LeaderSearch.Pause, _ call: CallProgress
  ) async throws -> Bool
}

extension CallPolicy {
  package func leavesCluster(after _: BlocktreeError, pause _: LeaderSearch.Pause, _: CallProgress) -> Bool { false }
}

/// The state of one call of a ``ProcessCaller``.
package struct CallProgress {
  package struct Attempt {
    package let start = ContinuousClock.now
    let awakeStart: AwakeInstant = .now
    let suspension = AwakeTimeout()
    /// The address that is asked; nil if none is known.
    package var endpoint: ClusterEndpoints.Endpoint?
    var connection: NodeConnection?
    /// ``ClusterEndpoints/selectionCount`` when the connection was chosen.
    var selection: Int?
    /// Whether the request may have reached the process.
    package var wasSent = false
  }

  package var schedule: RetrySchedule
  package var search = LeaderSearch()
  var dials: DialRace = DialRace()
  /// Whether the call changes something.
  var isMutation: Bool = false
  /// The current attempt; after the call, the last one.
  package var attempt = Attempt()
  /// Whether the call has given up because no process could be reached, or another cluster has taken over.
  var isUnreachable = false

  package init(_ schedule: RetrySchedule) { self.schedule = schedule }

  /// Whether the failed attempt went over an early connection, and can count as not made.
  var isAttemptVoid: Bool {
    guard let connection = self.attempt.connection, !connection.isAccepted, !connection.wasUnresponsive else {
      return false
    }
    // Only a refusal proves that the process has not made a change.
    if case .tooManyConnections? = connection.handshakeFailure { return true }
    return !self.isMutation || connection.handshakeFailure?.isOwnCertificateRejected == true
  }
}
