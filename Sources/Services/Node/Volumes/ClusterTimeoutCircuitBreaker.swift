// SPDX-License-Identifier: Apache-2.0

private import Support

/// Remembers that another cluster does not answer, so that not every call must wait. For some seconds, all calls fail
/// at once. After that, one call checks whether the cluster answers again.
final class ClusterTimeoutCircuitBreaker: Sendable {
  /// A permitted call. Its result must be reported.
  struct Call: Sendable {
    fileprivate let begin: ContinuousClock.Instant
    fileprivate let isProbe: Bool
  }

  private struct State {
    /// Until this time, no calls are made; nil while the cluster answers.
    var openUntil: ContinuousClock.Instant?
    /// Whether a call is checking the cluster.
    var isProbing = false
    /// The last time when a process of the cluster answered anything.
    var lastResponseAt: ContinuousClock.Instant?
  }

  /// How long no calls are made after a timeout.
  private static let pauseAfterTimeout = Duration.seconds(3)
  /// Shorter waits do not count as a timeout.
  private static let timeoutThreshold = Duration.seconds(1)

  private let state = Mutex(State())

  /// Returns nil when the call should not be made.
  func beginCall(_ now: ContinuousClock.Instant = .now) -> Call? {
    self.state.withLock { state in
      guard let until = state.openUntil else { return Call(begin: now, isProbe: false) }
      guard now >= until, !state.isProbing else { return nil }
      state.isProbing = true
      return Call(begin: now, isProbe: true)
    }
  }

  /// Records any answer of a process of the cluster, even if it only shows that the process is alive.
  func recordResponse(_ now: ContinuousClock.Instant = .now) { self.state.withLock { $0.lastResponseAt = now } }

  /// - Parameters:
  ///   - hasAnswered: nil when the caller did not wait for the answer.
  ///   - waited: the longest time that it waited for one process without any answer.
  func end(_ call: Call, hasAnswered: Bool?, waited: Duration, _ now: ContinuousClock.Instant = .now) {
    self.state.withLock { state in
      if call.isProbe { state.isProbing = false }
      switch hasAnswered {
      case true?: state.openUntil = nil
      case false?:
        // The cluster is alive, so this call may have waited for something else.
        if let life = state.lastResponseAt, life > call.begin {
          state.openUntil = nil
        } else if call.isProbe || waited >= Self.timeoutThreshold {
          state.openUntil = now + Self.pauseAfterTimeout
        }
      case nil: break
      }
    }
  }
}
