// SPDX-License-Identifier: Apache-2.0

internal import Trees
internal import BlocktreeClient

/// The common frame of all pages: head and navigation.
struct Page: Sendable {
  let title: String
  /// The path of the request, to highlight the current part of the site; empty for pages without navigation.
  let path: String
  /// The principal whose permissions apply. Nil for an anonymous client, and for pages without navigation.
  let principalPath: String?
  var isLogin: Bool = false

  private static let navigationLinks = [("Files", "/files/"), ("Domain", "/domain"), ("Users", "/people")]
  private static let loginLinks: [(String, String)] = [("Files", "/"), ("Links", "/links")]

  func html(_ content: HTML) -> HTML {
    let links = (self.isLogin ? Self.loginLinks : Self.navigationLinks).map { name, place in
      let isCurrent = place == "/" ? self.path == place || self.path.hasPrefix("/files/") : self.path.hasPrefix(place)
      return HTML("a", ["href": place, "aria-current": isCurrent ? "page" : nil], .text(name))
    }
    let logout = HTML(
      "form", ["class": "logout", "method": "post", "action": LoginPage.logoutPath], .button("Log out"))
    let user = HTML("span", ["class": "user"], .name(self.principalPath ?? "anonymous"))
    let navigation = HTML("nav", ["aria-label": "Sections"], .all(links), user, self.isLogin ? logout : .none)
    let head = HTML(
      "head", [:], HTML("meta", ["charset": "utf-8"]),
      HTML("meta", ["name": "viewport", "content": "width=device-width, initial-scale=1"]),
      HTML("meta", ["name": "color-scheme", "content": "light dark"]),
      HTML("title", [:], .text("\(Terminal.escaped(self.title)) – Blocktree")),
      HTML("link", ["rel": "icon", "href": Asset.siteIcon.urlPath]),
      HTML("link", ["rel": "stylesheet", "href": Asset.style.urlPath]),
      HTML("script", ["src": Asset.script.urlPath, "defer": ""]))
    let hasHeading: Bool = content.bytes.firstRange(of: Array("<h1".utf8)) != nil
    let body = HTML(
      "body", [:],
      HTML("header", [:], HTML("strong", [:], "Blocktree"), self.path.isEmpty ? .none : navigation),
      HTML("main", ["id": "main"], hasHeading ? .none : HTML("h1", [:], .name(self.title)), content))
    return .all(.documentType, HTML("html", ["lang": "en"], head, body))
  }
}

extension HTML {
  /// A name from the domain. Its text direction affects nothing around it, and invisible characters become visible.
  static func name(_ name: String) -> HTML {
    HTML("bdi", [:], .text(Terminal.escaped(name)))
  }

  /// A time in UTC, which the script converts to the reader's zone.
  static func time(_ time: Timestamp) -> HTML {
    let minute: Substring = time.description.dropLast(":00.000000000Z".count)
    return HTML("time", ["datetime": time.description], "\(minute.split(separator: "T").joined(separator: " ")) UTC")
  }

  static func hint(_ sentence: String) -> HTML {
    HTML("p", ["class": "hint"], .text(Terminal.escaped(sentence)))
  }

  /// A text with a button that copies it.
  static func copyable(_ text: String, id: String) -> HTML {
    HTML(
      "p", ["class": "command"], HTML("code", ["id": id], .text(Terminal.escaped(text))),
      HTML("button", ["type": "button", "class": "copy", "hidden": ""], "Copy"))
  }

  static func hidden(_ name: String, _ value: String?) -> HTML {
    HTML("input", ["type": "hidden", "name": name, "value": value])
  }

  /// A form that changes files. `action` names the change. `places` are sent with it, encoded as on the page.
  static func form(_ action: String, _ places: [WebPath], _ content: HTML...) -> HTML {
    let hidden = places.map { HTML("input", ["type": "hidden", "name": "place", "value": $0.encoded]) }
    return HTML("form", ["method": "post", "action": "/do/\(action)"], .all(hidden), .all(content))
  }

  static func button(_ title: String, kind: String? = nil) -> HTML {
    HTML("button", ["type": "submit", "class": kind], .text(title))
  }
}
