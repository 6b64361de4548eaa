// SPDX-License-Identifier: Apache-2.0

private import Synchronization
internal import Trust

/// The browsers that have logged in. Sessions are kept in memory only.
package final class SessionTable: Sendable {
  private struct Session {
    let loginID: String
    let end: ContinuousClock.Instant
  }

  package static let lifetimeSeconds: Int = 30 * 86_400
  package static let countPerLoginMax: Int = 128

  /// By the hash of the token, so that the duration of a lookup reveals no token.
  private let sessions: Mutex<[Digest32: Session]> = Mutex([:])

  package init() {}

  /// Returns the token of a new session. If the login has too many, its oldest one ends.
  package func begin(for loginID: String, now: ContinuousClock.Instant = .now) -> String {
    let token = Secret.make()
    self.sessions.withLock { sessions in
      sessions = sessions.filter { $0.value.end > now }
      let own = sessions.filter { $0.value.loginID == loginID }
      if own.count >= Self.countPerLoginMax, let oldest = own.min(by: { $0.value.end < $1.value.end }) {
        sessions[oldest.key] = nil
      }
      sessions[Self.key(token)] = Session(loginID: loginID, end: now + .seconds(Self.lifetimeSeconds))
    }
    return token
  }

  package func loginID(of token: String, now: ContinuousClock.Instant = .now) -> String? {
    self.sessions.withLock { $0[Self.key(token)] }.flatMap { $0.end > now ? $0.loginID : nil }
  }

  package func end(_ token: String) { self.sessions.withLock { $0[Self.key(token)] = nil } }

  private static func key(_ token: String) -> Digest32 { Digest32(sha256: Array(token.utf8)) }
}
