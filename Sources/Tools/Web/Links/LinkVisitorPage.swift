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
        "form", ["method": "post", "class": "stack"], HTML("label", [:], "Password", field),
        .button("Open", kind: "main")))
    // With this header, a browser would cover the form with its own dialog.
    if !request.acceptsPages { response.headers[.wwwAuthenticate] = "Basic realm=\"Link\", charset=\"UTF-8\"" }
    return response
  }

  func file(_ info: FileInfo) -> Response {
    let address: String = self.token.urlPath + "?save"
    let picture = HTML("div", ["class": "preview"], HTML("img", ["src": address, "alt": ""]))
    return Self.page(
      self.topName, .ok, self.heading, self.actions("Download (\(Format.size(info.size))B)", address),
      MediaType.pictureType(self.topName) == nil ? .none : picture)
  }

  func listing(_ entries: [DirectoryEntry], isTruncated: Bool) -> Response {
    let rows: [HTML] = FileTable(directory: self.inner, entries: entries).entries.map { entry in
      let isDirectory: Bool = entry.type == .directory
      let address: String = self.token.urlPath + self.inner.appending(entry.name, meansDirectory: isDirectory).encoded
      let size: String = entry.info.map { isDirectory ? "" : Format.size($0.size) + "B" } ?? ""
      return HTML(
        "li", [:],
        HTML("a", ["href": address, "class": isDirectory ? "name directory" : "name file"], .name(entry.name)),
        HTML("span", ["class": "hint"], .text(size)))
    }
    return Self.page(
      self.inner.name ?? self.topName, .ok, self.heading, self.actions("Download all", "?archive"),
      isTruncated ? Self.notice("Only \(entries.count) names are shown; the download has all files.") : .none,
      rows.isEmpty ? HTML("p", ["class": "empty"], "This folder is empty.") : HTML("ul", ["class": "rows"], rows))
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

  private func actions(_ title: String, _ address: String) -> HTML {
    HTML(
      "p", ["class": "actions"], HTML("a", ["class": "button main", "href": address], .text(title)),
      HTML("span", ["class": "hint"], "Available until ", .time(self.link.expires)))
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
