// SPDX-License-Identifier: Apache-2.0

internal import Trust

private import struct Synchronization.Atomic

/// Decides which requests the server accepts. Accepted requests have all rights of the profile, so only the user who
/// started the server may send them.
///
/// - **Host**: must be a name of this machine. A foreign page can make its own host name resolve to this machine (DNS
///   rebinding), but cannot make the browser send another host name.
/// - **Page**: needs a cookie, which the browser gets once, from the one-time address. Requests that change data, and
///   requests by scripts, must come from the page itself. When the user follows a link on another site, the browser
///   does not send the cookie. The server then answers with an empty page that repeats the request.
/// - **File managers** (WebDAV): send a name and password with each request. Cookies do not count for them, so a
///   foreign page cannot use the browser's session.
package final class AccessGuard: Sendable {
  package enum Verdict: Hashable, Sendable {
    /// The browser has sent the right cookie.
    case page
    /// From the one-time address that opens the page. The response must set this cookie.
    case signIn(cookie: String)
    /// From a link on another site, without a cookie. The browser must repeat the request from a page of this server.
    case linked
    /// From a file manager.
    case webDAV
    /// The page's style or script, which are not secret.
    case asset
    case refused(Refusal)
  }

  package enum Refusal: Hashable, Sendable {
    /// The host does not name this machine.
    case host
    /// Another user of this machine requested the page.
    case otherUser
    /// The request comes from another site's page.
    case otherPage
    /// The cookie is missing or wrong.
    case noSession
    /// The one-time address was used already.
    case usedAddress
    /// The name and password are missing or wrong.
    case credentials
  }

  /// The secret in the address that opens the page once.
  package let oneTimeToken: String
  package let webDAVPassword: String
  package static let webDAVUser = "blocktree"
  static let challenge: String = "Basic realm=\"Blocktree\", charset=\"UTF-8\""

  private let sessionSecret: String
  private let cookieName: String
  private let isTokenUsed = Atomic(false)

  /// - Parameter port: part of the cookie's name, because browsers send a host's cookies to all of its ports.
  package init(port: Int, password: String? = nil) {
    self.cookieName = "blocktree-\(port)"
    self.oneTimeToken = Secret.make()
    self.sessionSecret = Secret.make()
    self.webDAVPassword = password ?? Secret.password(Secret.make())
  }

  /// - Parameter isOwnUser: whether the request comes from the user who started the server, or from root. Checked only
  ///   for the page: some file managers run as other users, and their password is printed only for this user.
  package func authorize(_ request: RequestHead, isOwnUser: () -> Bool = { true }) -> Verdict {
    guard let host = request.headers["host"], Self.isThisMachine(host) else { return .refused(.host) }
    if request.isFromOtherSite { return .refused(.otherPage) }
    if request.isForWebDAV { return self.authorizeWebDAV(request) }
    if request.path.hasPrefix("/assets/") { return .asset }
    return isOwnUser() ? self.authorizePage(request) : .refused(.otherUser)
  }

  private func authorizePage(_ request: RequestHead) -> Verdict {
    // Browsers state the origin of forms and scripts. A request without one does not come from our page.
    let isReading = request.method == "GET" || request.method == "HEAD"
    guard isReading || request.headers["origin"] != nil else { return .refused(.otherPage) }
    if let cookie = request.cookie(self.cookieName), Secret.areEqual(cookie, self.sessionSecret) { return .page }
    let hasToken =
      request.method == "GET" && request.query["token"].map { Secret.areEqual($0, self.oneTimeToken) } ?? false
    if hasToken, !self.isTokenUsed.exchange(true, ordering: .acquiringAndReleasing) {
      return .signIn(cookie: "\(self.cookieName)=\(self.sessionSecret); HttpOnly; SameSite=Strict; Path=/")
    }
    // The browser may have the cookie. Repeat only requests for pages, so that another site cannot start a download.
    if request.headers["sec-fetch-site"] == "cross-site", Self.isPage(request.path) { return .linked }
    return .refused(hasToken ? .usedAddress : .noSession)
  }

  private static func isPage(_ path: String) -> Bool {
    ["/", "/domain", "/people", "/files"].contains(path) || path.hasPrefix("/files/")
  }

  private func authorizeWebDAV(_ request: RequestHead) -> Verdict {
    guard let (user, password) = request.basicCredentials, user == Self.webDAVUser,
      // A script may send the line of the password file with its byte order mark or CR.
      Secret.areEqual(SavedText.decoded(Array(password.utf8)) ?? password, self.webDAVPassword)
    else { return .refused(.credentials) }
    return .webDAV
  }

  /// Whether a host, with or without a port, leads to this machine regardless of DNS.
  package static func isThisMachine(_ host: String) -> Bool {
    var name = host.lowercased()
    if let colon = name.lastIndex(of: ":"), !name.hasSuffix("]") {
      guard name[name.index(after: colon)...].allSatisfy({ ("0"..."9").contains($0) }) else { return false }
      name = String(name[..<colon])
    }
    if name == "localhost" || name == "[::1]" { return true }
    let parts = name.split(separator: ".", omittingEmptySubsequences: false)
    return parts.count == 4 && parts[0] == "127" && parts.allSatisfy { UInt8($0) != nil }
  }
}

/// Secrets that cannot be guessed.
package enum Secret {
  private static let letters = Array("abcdefghijkmnpqrstuvwxyz23456789")
  /// 32 characters with 160 bits, chosen to be easy to type.
  private static let characterCount = 32

  package static func make() -> String {
    var random = SystemRandomNumberGenerator()
    return String((0..<Self.characterCount).map { _ in Self.letters[Int(random.next() & 31)] })
  }

  /// A password in groups of characters, which are easier to type. It needs a character such as the dot: without one,
  /// rclone mistakes the password for one that it has obscured itself.
  package static func password(_ secret: String = Self.make()) -> String {
    let letters = Array(secret)
    return stride(from: 0, to: letters.count, by: 8).map { String(letters[$0..<min($0 + 8, letters.count)]) }
      .joined(separator: ".")
  }

  /// Compares in constant time for texts of equal length.
  package static func areEqual(_ left: String, _ right: String) -> Bool {
    let (left, right) = (Array(left.utf8), Array(right.utf8))
    guard left.count == right.count else { return false }
    return zip(left, right).reduce(0) { $0 | ($1.0 ^ $1.1) } == 0
  }
}
