// SPDX-License-Identifier: Apache-2.0

package import FoundationEssentials
private import Glibc
internal import Support
internal import Trees
internal import Trust

/// The browsers that have logged in. `begin` and `end` block the thread.
///
/// A token is `LOGIN.END.SECRET`. Its session is the empty file `session-END-HASH` in the login's directory, so it
/// survives a restart and goes with the login. The hash covers the whole token, and does not reveal it.
package final class SessionTable: Sendable {
  private struct Session: Hashable {
    private static let prefix: Substring = "session"

    let loginID: String
    /// Unix time.
    let end: Int
    let hash: String

    var fileName: String { "\(Self.prefix)-\(self.end)-\(self.hash)" }

    init?(token: String) {
      let parts: [Substring] = token.split(separator: ".")
      // The id becomes a part of a path.
      guard parts.count == 3, parts[0].count <= 64, parts[0].allSatisfy({ $0.isASCII && ($0.isLetter || $0.isNumber) }),
        let end = Int(parts[1])
      else { return nil }
      self.init(loginID: String(parts[0]), end: end, token: token)
    }

    init(loginID: String, end: Int, token: String) {
      (self.loginID, self.end, self.hash) = (loginID, end, Digest32(sha256: Array(token.utf8)).description)
    }

    init?(loginID: String, fileName: String) {
      let parts: [Substring] = fileName.split(separator: "-")
      guard parts.count == 3, parts[0] == Self.prefix, let end = Int(parts[1]) else { return nil }
      (self.loginID, self.end, self.hash) = (loginID, end, String(parts[2]))
    }

    func hasExpired(at now: Date) -> Bool { Double(self.end) <= now.timeIntervalSince1970 }
  }

  package static let lifetimeSeconds: Int = 30 * 86_400
  package static let countPerLoginMax: Int = 128

  private let store: LoginStore
  private let note: @Sendable (String) -> Void
  /// Sessions whose files could not be written, oldest first. A full disk must not keep people from logging in.
  private let unsaved: Mutex<[String: [Session]]> = Mutex([:])

  package init(_ store: LoginStore, note: @escaping @Sendable (String) -> Void) {
    (self.store, self.note) = (store, note)
  }

  /// Returns the token of a new session. If the login has too many, its oldest one ends.
  package func begin(for loginID: String, now: Date = .now) -> String {
    let end: Int = Int(now.timeIntervalSince1970) + Self.lifetimeSeconds
    let token: String = "\(loginID).\(end).\(Secret.make())"
    let session: Session = Session(loginID: loginID, end: end, token: token)
    do {
      try self.makeRoom(for: loginID, now: now)
      try ServerFiles.Durable.write([], to: self.path(of: session))
    } catch {
      self.note("a browser stays logged in only until the server restarts: \(ErrorText.sentence(for: error))")
      self.unsaved.withLock { $0[loginID] = Array(($0[loginID] ?? []).suffix(Self.countPerLoginMax - 1)) + [session] }
    }
    return token
  }

  package func loginID(of token: String, now: Date = .now) -> String? {
    guard let session = Session(token: token), !session.hasExpired(at: now),
      access(self.path(of: session), F_OK) == 0
        || self.unsaved.withLock({ $0[session.loginID]?.contains(session) == true })
    else { return nil }
    return session.loginID
  }

  /// Ends a session durably. False if it may go on.
  package func end(_ token: String) -> Bool {
    guard let session = Session(token: token) else { return true }
    self.unsaved.withLock { $0[session.loginID]?.removeAll { $0 == session } }
    // A read-only disk refuses even the removal of a missing file.
    if access(self.path(of: session), F_OK) != 0, errno == ENOENT { return true }
    do {
      try self.store.removeFile(self.path(of: session))
      return true
    } catch {
      self.note("cannot log a browser out: \(ErrorText.sentence(for: error))")
      return false
    }
  }

  private func makeRoom(for loginID: String, now: Date) throws {
    let names: [String] = try ServerFiles.Durable.list(self.store.profileDirectory(loginID)) ?? []
    let sessions: [Session] = names.compactMap { Session(loginID: loginID, fileName: $0) }.sorted { $0.end > $1.end }
    for (newerCount, session) in sessions.enumerated()
    where newerCount + 1 >= Self.countPerLoginMax || session.hasExpired(at: now) {
      try self.store.removeFile(self.path(of: session))
    }
  }

  private func path(of session: Session) -> String {
    "\(self.store.profileDirectory(session.loginID))/\(session.fileName)"
  }
}
