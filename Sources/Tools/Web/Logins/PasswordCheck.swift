// SPDX-License-Identifier: Apache-2.0

private import Synchronization

/// Finds the login for a name and a password, and limits wrong attempts.
///
/// Limits count for each source, so a stranger cannot lock a person out. The tight limit also counts for each name,
/// because a household shares one address.
final class PasswordCheck: Sendable {
  enum Verdict {
    case accepted(ActiveLogin)
    case wrong
    case limited
  }

  private let logins: LoginSites
  /// Locked from an attempt until its refund, so that concurrent right passwords never reach a limit.
  private let limiters: Mutex<(byName: AttemptLimiter, bySource: AttemptLimiter)> = Mutex(
    (AttemptLimiter(), AttemptLimiter(countPerMinute: 40)))

  init(_ logins: LoginSites) { self.logins = logins }

  func verify(name: String, password: String, from source: String) async -> Verdict {
    let user = WebLogin.user(named: name)
    let (key, login) = ("\(source) \(user)", self.logins.login(user: user, password: password))
    let isAdmitted = self.limiters.withLock { limiters in
      guard limiters.byName.admit(key) else { return false }
      let isAdmitted = limiters.bySource.admit(source)
      if !isAdmitted || login != nil { limiters.byName.refund(key) }
      if isAdmitted, login != nil { limiters.bySource.refund(source) }
      return isAdmitted
    }
    guard isAdmitted else { return .limited }
    guard let login, await !login.isRefusedByDomain() else { return .wrong }
    return .accepted(login)
  }
}
