// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import HTTPTypes
internal import HummingbirdCore

/// The page on which a login makes, lists and withdraws links: all of them, or those around one file or folder.
struct LinksPage: Sendable {
  let site: WebSite
  let path: WebPath

  static let prefix: String = "/links"
  private static let formByteCountMax: Int = 4_096
  private static let lifetimes: [(days: UInt32, title: String)] = [
    (1, "1 day"), (7, "1 week"), (30, "30 days"), (365, "1 year"),
  ]

  /// Leads to this page for a file or folder.
  static func button(for path: WebPath) -> HTML {
    path.name == nil ? .none : HTML("a", ["class": "button", "href": Self.prefix + path.encoded], "Link…")
  }

  func answer(_ request: RequestHead) async -> RequestHeadResult {
    guard request.method == "POST" else { return .response(await self.overview(request)) }
    return .body { content in
      do {
        let form = FormFields(encoded: try await content.bytes(limit: Self.formByteCountMax))
        if let id = form?["withdraw"] {
          try await self.site.client.withdrawWebLink(id)
          return .redirect(to: self.address)
        }
        guard let days = Self.lifetimes.first(where: { "\($0.days)" == form?["days"] })?.days else {
          return .plain(.badRequest, "The form is malformed.")
        }
        let password: String? = form?["password"].flatMap { $0.isEmpty ? nil : $0 }
        let made = try await self.site.client.makeWebLink(
          to: self.path.text, lifetime: days * 86_400, password: password)
        return self.result(made.link, made.token, request)
      } catch {
        return self.site.errorPage(error, about: self.path.text, request)
      }
    }
  }

  private var address: String { Self.prefix + self.path.encoded }

  private func overview(_ request: RequestHead) async -> Response {
    let links: [WebLink]
    do { links = try await self.site.client.webLinks(around: self.path.text) } catch {
      return self.site.errorPage(error, about: self.path.text, request)
    }
    let isForAll: Bool = self.path.name == nil
    let advice: String = isForAll ? " To create one, open a file or folder, and choose “Link…”." : ""
    let list: HTML =
      links.isEmpty
      ? HTML("p", ["class": "hint"], .text("There are no links." + advice))
      : HTML("ul", ["class": "rows"], links.reversed().map(self.row))
    if isForAll { return self.site.page(request, "Links", HTML("h1", [:], "Links"), list) }
    return self.site.page(
      request, "Links", Breadcrumbs(self.path).html(),
      HTML("div", ["class": "cards"], self.form, HTML("section", [:], HTML("h2", [:], "Links"), list)))
  }

  private var form: HTML {
    if self.site.isReadOnly { return .none }
    let options: [HTML] = Self.lifetimes.map {
      HTML("option", ["value": "\($0.days)", "selected": $0.days == 7 ? "" : nil], .text($0.title))
    }
    let password = HTML(
      "input", ["name": "password", "maxlength": "64", "autocomplete": "off", "autocapitalize": "none"])
    return HTML(
      "section", [:], HTML("h2", [:], "New link"),
      HTML("p", ["class": "hint"], "Anyone with the link can read this without a login, as long as you can."),
      HTML(
        "form", ["method": "post", "action": self.address, "class": "stack"],
        HTML("label", [:], "Expires after", HTML("select", ["name": "days"], options)),
        HTML("label", [:], "Password (optional)", password), .button("Create link", kind: "main")))
  }

  private func result(_ link: WebLink, _ token: WebLinkToken, _ request: RequestHead) -> Response {
    let origin: String = self.site.publicOrigin ?? request.origin ?? ""
    let url: String = origin + token.urlPath
    let isLocal: Bool = HostAndPort(httpsURL: origin).map { AccessGuard.isThisMachine($0.description) } ?? false
    let card = HTML(
      "section", [:], HTML("h2", [:], "Your link"),
      .copyable(url, id: "link-address"),
      HTML("p", ["class": "hint"], "Copy the address now. It is not stored, and cannot be shown again."),
      isLocal ? .hint("This address works only on this machine. Outsiders need the server's public address.") : .none,
      HTML("ul", ["class": "rows"], self.row(link)))
    return self.site.page(request, "Your link", Breadcrumbs(self.path).html(), HTML("div", ["class": "cards"], card))
  }

  private func row(_ link: WebLink) -> HTML {
    let target = HTML("a", ["href": "/files" + (WebPath(tree: link.path) ?? .root).encoded], .name(link.path))
    let details = HTML(
      "span", ["class": "hint"], "by ", .name(link.maker), ", until ", .time(link.expires),
      .text(link.hasPassword ? ", with password" : ""), .text(link.isUsable ? "" : ", gives no access now"))
    let withdraw = HTML(
      "form", ["method": "post", "action": self.address],
      HTML("input", ["type": "hidden", "name": "withdraw", "value": link.id]), .button("Revoke"))
    return HTML(
      "li", [:], HTML("span", [:], target, HTML("br", [:]), details),
      link.mayWithdraw && !self.site.isReadOnly ? withdraw : .none)
  }
}
