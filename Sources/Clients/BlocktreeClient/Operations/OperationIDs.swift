// SPDX-License-Identifier: Apache-2.0

package import BlocktreeSchema
package import FoundationEssentials
private import Support
internal import SwiftProtobuf

/// Assigns ids to a client's changes. Opens a session for the first one.
///
/// The process applies a request with such an id only once, however often it is sent. So the client can retry it when
/// the answer was lost.
///
/// After a long pause, the next id comes from a new session. The process may have forgotten the old one, and then the
/// client could not tell whether a change without an answer was made.
package final class OperationIDs: Sendable {
  private struct State {
    var session: Data?
    var lastUse = ContinuousClock.now
    var sequence: UInt64 = 0
    var isOpening = false
    var waiters: [CheckedContinuation<Void, Never>] = []
  }

  private enum Step {
    case take(Blocktree_V1_OperationId)
    case open
    case wait
  }

  private let sessionState = Mutex(State())

  /// After a pause of this length, the next id comes from a new session. Processes remember only the last thousand
  /// sessions of each principal, whose programs may open many.
  package static let sessionIdleMax = Duration.seconds(600)

  package init() {}

  /// The next id. While a session is being opened, other callers wait for it.
  ///
  /// - Parameters:
  ///   - now: the current time.
  ///   - open: opens a session, and returns its 16 bytes.
  package func next(
    now: ContinuousClock.Instant = .now, opening open: () async throws -> Data
  ) async throws -> Blocktree_V1_OperationId {
    while true {
      let step = self.sessionState.withLock { state -> Step in
        if now - state.lastUse > Self.sessionIdleMax { state.session = nil }
        state.lastUse = max(state.lastUse, now)
        if let session = state.session {
          state.sequence += 1
          return .take(
            .with {
              $0.session = session
              $0.sequence = state.sequence
            })
        }
        if state.isOpening { return .wait }
        state.isOpening = true
        return .open
      }
      switch step {
      case .take(let id): return id
      case .wait: await self.waitForSession()
      case .open:
        do {
          self.opened(try await open())
        } catch {
          self.opened(nil)
          throw error
        }
      }
    }
  }

  /// Forgets a session that the process no longer knows. The next id comes from a new one.
  package func forgetSession(_ id: Blocktree_V1_OperationId) {
    self.sessionState.withLock { state in
      if state.session == id.session { state.session = nil }
    }
  }

  private func waitForSession() async {
    await withCheckedContinuation { continuation in
      let isOpening = self.sessionState.withLock { state in
        if state.isOpening { state.waiters.append(continuation) }
        return state.isOpening
      }
      if !isOpening { continuation.resume() }
    }
  }

  private func opened(_ session: Data?) {
    let waiters = self.sessionState.withLock { state in
      state.session = session
      state.sequence = 0
      state.isOpening = false
      defer { state.waiters = [] }
      return state.waiters
    }
    for waiter in waiters { waiter.resume() }
  }
}
