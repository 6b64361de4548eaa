// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import HTTPTypes
internal import HummingbirdCore
internal import Trees

/// The pages that the visitor of a link sees. They name no person, and nothing above the link's target.
struct LinkVisitorPage: Sendable {
  let token: WebLinkToken
  let link: WebLink
  /// The name of the link's target.
  let topName: String
  /// The path of this page within the link.
  let inner: WebPath

  /// The answer for unknown, expired and withdrawn links, and for files that a link does not open.
  static var notFound: Response {
    Self.page(
      "Not found", .notFound,
      Self.notice("This link does not lead to a file. It may have ended; ask its sender for a new one."))
  }

  static var unavailable: Response {
    Self.page("Try again", .serviceUnavailable, Self.notice("The link cannot be opened now; try again in a moment."))
  }

  static func passwordForm(_ request: RequestHead, wasWrong: Bool) -> Response {
    let field = HTML(
      "input", ["type": "password", "name": "password", "required": "", "autofocus": "", "autocomplete": "off"])
    var response: Response = Self.page(
      "Password", .unauthorized, HTML("h1", [:], "This link needs a password"),
      wasWrong ? Self.notice("The password is wrong.") : .none,
      HTML(
        "form", ["method": "post", "action": request.path, "class": "stack"], HTML("label", [:], "Password", field),
        .button("Open", kind: "main")))
    // With this header, a browser would cover the form with its own dialog.
    if !request.acceptsPages { response.headers[.wwwAuthenticate] = "Basic realm=\"Link\", charset=\"UTF-8\"" }
    return response
  }

  func file(_ info: FileInfo) -> Response {
    let address: String = self.token.urlPath + "?save"
    return Self.page(
      self.topName, .ok, self.heading, self.actions("Download (\(Format.size(info.size))B)", address),
      MediaFile(name: self.topName, address: self.token.urlPath, info: info).preview)
  }

  func listing(_ page: FolderPage, in table: FileTable) -> Response {
    Self.page(
      self.inner.name ?? self.topName, .ok, self.heading,
      self.actions("Download all", "?zip", aside: HTML("div", ["class": "aside"], page.query.searchForm)),
      HTML("div", ["id": "listing"], table.html(page)))
  }

  private var heading: HTML {
    let parts: [HTML] = ([self.topName] + self.inner.names).enumerated().map { depth, name in
      if depth == self.inner.names.count { return HTML("span", ["aria-current": "page"], .name(name)) }
      let folder = WebPath(names: Array(self.inner.names.prefix(depth)), meansDirectory: true)
      return .all(
        HTML("a", ["href": self.token.urlPath + folder.encoded], .name(name)), HTML("span", ["class": "slash"], "/"))
    }
    return HTML("h1", ["class": "path"], parts)
  }

  private func actions(_ title: String, _ address: String, aside: HTML = .none) -> HTML {
    HTML(
      "div", ["class": "actions"], HTML("a", ["class": "button main", "href": address], .text(title)),
      HTML("span", ["class": "hint"], "Available until ", .time(self.link.expires)), aside)
  }

  private static func notice(_ sentence: String) -> HTML {
    HTML("p", ["class": "notice", "role": "alert"], .text(sentence))
  }

  private static func page(_ title: String, _ status: HTTPResponse.Status, _ content: HTML...) -> Response {
    .html(status, Page(title: title, path: "", principalPath: nil).html(.all(content)))
  }
}

extension RequestHead {
  /// Whether a browser will show the response as a page.
  var acceptsPages: Bool { self.headers["accept"]?.hasPrefix("text/html") ?? false }
}
