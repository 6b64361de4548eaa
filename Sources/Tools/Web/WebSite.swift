// SPDX-License-Identifier: Apache-2.0

internal import Trees
internal import BlocktreeClient
internal import HTTPTypes
internal import HummingbirdCore
internal import NIOCore

/// Passes the requests of one person to the parts of the site.
struct WebSite: Sendable {
  let client: Client
  let trees: WebTrees
  /// Nil on the loopback interface, where the site has the profile of the user who started it.
  var login: WebLogin?
  /// The address for outsiders, if the server was given one. A person at home may use another.
  var publicOrigin: String?
  /// The file or directory that the page's one-time address opens.
  let startPath: WebPath
  let isReadOnly: Bool
  let jobs: Jobs
  let uploads: UploadTable = UploadTable()
  var transferLimiter = TransferLimiter()
  /// For downloads through links, so that they cannot use up the person's own transfers.
  var linkTransferLimiter: TransferLimiter = TransferLimiter()
  let thumbnailLimiter: TransferLimiter = TransferLimiter(countMax: ThumbnailResponse.readerCountMax)
  let linkThumbnailLimiter: TransferLimiter = TransferLimiter(countMax: 2 * ThumbnailResponse.readerCountMax)
  let domainStatusCache: DomainStatusCache
  var locks = DAVLocks()
  let formerFiles: FormerFiles
  let rcloneGuard: RcloneGuard = RcloneGuard()
  let failedUploadGuard: FailedUploadGuard = FailedUploadGuard()
  let names: NameLookup

  init(trees: WebTrees, profileDirectory: String, start: WebPath, isReadOnly: Bool, jobs: Jobs) {
    (self.client, self.trees) = (trees.client, trees)
    (self.startPath, self.isReadOnly, self.jobs) = (start, isReadOnly, jobs)
    self.names = NameLookup(trees.client)
    self.formerFiles = FormerFiles(interrupted: InterruptedSaves(trees.client.profile, in: profileDirectory))
    self.domainStatusCache = DomainStatusCache(trees.client, profileDirectory)
  }

  /// Answers a request on the loopback interface.
  func answer(_ request: RequestHead, _ verdict: AccessGuard.Verdict) async -> RequestHeadResult {
    switch verdict {
    case .refused(let refusal): return .response(self.refusalPage(refusal, request))
    case .asset: return .response(Asset.response(request))
    case .webDAV: return Self.withSecurityHeaders(await DAVSite(self).answer(request), request)
    case .signIn(let cookie):
      var response = self.redirectPage(to: "/files" + self.startPath.encoded)
      response.headers[.setCookie] = cookie
      return .response(response.withSecurityHeaders(request))
    case .linked: return .response(self.redirectPage(to: request.target).withSecurityHeaders(request))
    case .page: return Self.withSecurityHeaders(await self.answerPage(request), request)
    }
  }

  /// A page that immediately opens another page of this server.
  ///
  /// A browser sends the cookie with requests from this page, but not when the user follows a link on another site, or
  /// with redirects after that. Browsers without the cookie get this page, too, so it says nothing about the domain.
  ///
  /// - Parameter place: path and query. The path must be one of this server's pages.
  private func redirectPage(to place: String) -> Response {
    let link = HTML("a", ["href": place], "Open the page")
    var response = Response.html(
      .ok, Page(title: "Blocktree", path: "", principalPath: nil).html(link))
    if let refresh = HTTPField.Name("Refresh") { response.headers[refresh] = "0; url=\(place)" }
    return response
  }

  func answerPage(_ request: RequestHead) async -> RequestHeadResult {
    if self.isReadOnly, !["GET", "HEAD"].contains(request.method), !SelectionSite.downloadPaths.contains(request.path) {
      return .response(self.page(request, "Read-only", status: .forbidden, self.notice("Nothing can be changed here.")))
    }
    if self.login != nil, let path = request.webPath(behind: LinksPage.prefix) {
      return await LinksPage(site: self, path: path).answer(request)
    }
    if let path = request.webPath(behind: UploadSite.prefix) {
      return .body { await UploadSite(site: self, path: path, request: request).answer($0) }
    }
    switch request.path {
    case "/" where self.login != nil: return .response(await StartPage(site: self).response(request))
    case "/": return .response(.redirect(to: "/files" + self.startPath.encoded))
    case "/domain" where self.login == nil: return .response(await DomainPage(site: self).response(request))
    case "/people" where self.login == nil: return .response(await PeoplePage(site: self).response(request))
    default: return await FilesSite(self).answer(request) ?? .response(self.notFoundPage(request))
    }
  }

  /// Adds the security headers to a response.
  static func withSecurityHeaders(_ answer: RequestHeadResult, _ request: RequestHead) -> RequestHeadResult {
    switch answer {
    case .response(let response): .response(response.withSecurityHeaders(request))
    case .body(let read): .body { await read($0).withSecurityHeaders(request) }
    }
  }

  // MARK: Error pages

  func notFoundPage(_ request: RequestHead) -> Response {
    self.page(request, "Not found", status: .notFound, self.notice("The page does not exist."))
  }

  /// A page with the command line's text for an error.
  func errorPage(_ error: any Error, about path: String?, isNew: Bool = false, _ request: RequestHead) -> Response {
    let sentence = self.audience.sentence(for: error, about: path, isNew: isNew)
    let status = HTTPResponse.Status(PathFailure.cause(of: error))
    return self.page(
      request, "This did not work", status: status, self.notice(sentence), TrashLink(after: [error])?.paragraph ?? .none
    )
  }

  func notice(_ sentence: String) -> HTML {
    HTML("p", ["class": "notice", "role": "alert"], .text(sentence))
  }

  func page(
    _ request: RequestHead, _ title: String, status: HTTPResponse.Status = .ok, _ content: HTML...
  ) -> Response {
    let page = Page(
      title: title, path: request.path, principalPath: self.login?.person ?? self.client.profile.path,
      isLogin: self.login != nil)
    return .html(status, page.html(.all(content)))
  }

  private func refusalPage(_ refusal: AccessGuard.Refusal, _ request: RequestHead) -> Response {
    let sentence =
      switch refusal {
      case .host: "This address does not belong to this machine."
      case .otherUser: "Another user of this machine has started this."
      case .otherPage: "The request came from another website, and was refused."
      case .noSession: "Open the page by the address that 'btrpc web' prints. The address is new each time."
      case .usedAddress:
        "This address works only once, and was used already. Run 'btrpc web' again; if you did not use it, stop the "
          + "first 'btrpc web'."
      case .credentials: "Use the name and the password that 'btrpc web' prints."
      }
    var response = Response.html(
      refusal == .credentials ? .unauthorized : .forbidden,
      Page(title: "No access", path: "", principalPath: nil).html(self.notice(sentence)))
    if refusal == .credentials { response.headers[.wwwAuthenticate] = AccessGuard.challenge }
    return response.withSecurityHeaders(request)
  }
}

extension Response {
  static func html(_ status: HTTPResponse.Status, _ html: HTML) -> Response {
    Response(
      status: status, headers: [.contentType: "text/html; charset=utf-8"],
      body: ResponseBody(byteBuffer: ByteBuffer(bytes: html.bytes)))
  }

  static func plain(_ status: HTTPResponse.Status, _ text: String) -> Response {
    Response(
      status: status, headers: [.contentType: "text/plain; charset=utf-8"],
      body: ResponseBody(byteBuffer: ByteBuffer(string: text + "\n")))
  }

  /// Makes the browser load another page of this server with GET.
  static func redirect(to place: String) -> Response {
    Response(status: .seeOther, headers: [.location: place])
  }
}
