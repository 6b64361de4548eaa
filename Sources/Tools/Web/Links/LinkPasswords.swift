// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import HTTPTypes
internal import HummingbirdCore
internal import Support
internal import Trust

/// Checks the passwords of links: from a form, which sets a cookie, or from Basic authentication with any name.
final class LinkPasswords: Sendable {
  private struct State {
    /// Proofs of right passwords, so that each of them is hashed only once.
    var accepted: Set<String> = []
    /// The last check in each queue. ``LinkSite`` limits the requests that wait.
    var lastChecks: [UInt: Task<Bool?, Never>] = [:]
  }

  private static let cookieName: String = "blocktree-link"
  private static let formByteCountMax: Int = 4_096
  private static let acceptedCountMax: Int = 4_096
  private static let queueCount: UInt = 4
  private static let formTimeout: Duration = .seconds(10)

  private let secret: String
  private let attempts: AttemptLimiter = AttemptLimiter()
  private let state: Mutex<State> = Mutex(State())

  init(secret: String) { self.secret = secret }

  /// Nil if the visitor may use the link.
  func refusal(of request: RequestHead, _ visit: LinkVisit) async -> Response? {
    guard visit.top.link.hasPassword else { return nil }
    if let cookie = request.cookie(Self.cookieName), Secret.areEqual(cookie, self.proof("cookie", visit)) { return nil }
    guard let password = request.basicCredentials?.password else {
      return LinkVisitorPage.passwordForm(request, wasWrong: false)
    }
    return await self.refusal(of: password, request, visit)
  }

  func answerForm(
    _ content: RequestContent, _ request: RequestHead, _ visit: LinkVisit, returningTo inner: WebPath
  ) async -> Response {
    guard
      let bytes = try? await withTimeout(Self.formTimeout, { try await content.bytes(limit: Self.formByteCountMax) }),
      let password = FormFields(encoded: bytes)?["password"]
    else { return .plain(.badRequest, "The form is malformed.") }
    if let refusal = await self.refusal(of: password, request, visit) { return refusal }
    var response = Response.redirect(to: visit.token.urlPath + inner.encoded)
    response.headers[.setCookie] =
      "\(Self.cookieName)=\(self.proof("cookie", visit)); Path=\(visit.token.urlPath); Secure; HttpOnly; SameSite=Lax"
    return response
  }

  private func refusal(of password: String, _ request: RequestHead, _ visit: LinkVisit) async -> Response? {
    let key: String = visit.top.link.id + request.source
    guard self.attempts.admit(key) else { return .tooManyAttempts }
    let isRight: Bool? = await self.isRight(password, visit)
    if isRight == false { return LinkVisitorPage.passwordForm(request, wasWrong: true) }
    self.attempts.refund(key)
    return isRight == nil ? LinkVisitorPage.unavailable : nil
  }

  /// Nil if the password cannot be checked now.
  private func isRight(_ password: String, _ visit: LinkVisit) async -> Bool? {
    guard (1...WebLinkToken.passwordByteCountMax).contains(password.utf8.count) else { return false }
    let proof: String = self.proof("password " + password, visit)
    if self.state.withLock({ $0.accepted.contains(proof) }) { return true }
    let queue: UInt = visit.token.hashValue.magnitude % Self.queueCount
    let check: Task<Bool?, Never> = self.state.withLock { state in
      let check = Task { [previous = state.lastChecks[queue]] in
        _ = await previous?.value
        return await self.hashAndCompare(password, proof: proof, visit)
      }
      state.lastChecks[queue] = check
      return check
    }
    return await check.value
  }

  private func hashAndCompare(_ password: String, proof: String, _ visit: LinkVisit) async -> Bool? {
    if self.state.withLock({ $0.accepted.contains(proof) }) { return true }
    guard let hash = try? await visit.token.hash(ofPassword: password) else { return nil }
    guard Secret.areEqual(self.proof("\(hash)", visit), self.proof("\(visit.top.passwordHash)", visit)) else {
      return false
    }
    self.state.withLock { state in
      if state.accepted.count >= Self.acceptedCountMax { state.accepted = [] }
      state.accepted.insert(proof)
    }
    return true
  }

  /// A digest that only this server can compute, and that is valid for one link.
  private func proof(_ statement: String, _ visit: LinkVisit) -> String {
    let subject = Digest32(sha256: Array(visit.token.text.utf8) + visit.top.passwordHash + Array(statement.utf8))
    return Digest32(sha256: Array(self.secret.utf8) + subject.bytes).description
  }
}
