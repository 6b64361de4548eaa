// SPDX-License-Identifier: Apache-2.0

package import Administration
internal import Trees
package import BlocktreeClient
internal import HTTPTypes
internal import HummingbirdCore

/// The page about the domain's users.
struct PeoplePage: Sendable {
  let site: WebSite

  func response(_ request: RequestHead) async -> Response {
    do {
      let list = try await PeopleSearch(self.site.client).run()
      return self.site.page(request, "Users", PeopleView(list).html(now: .now))
    } catch {
      return self.site.errorPage(error, about: "/", request)
    }
  }
}

/// The content of the page for a ``DomainPeopleList``.
package struct PeopleView: Sendable {
  private let list: DomainPeopleList

  /// The maximum number of rights listed for one person. The page shows only the number of further ones.
  private static let rightCountMax = 20
  /// How long before its expiry a certificate is highlighted, in seconds.
  private static let expiryWarningSeconds = 14 * 86_400

  package init(_ list: DomainPeopleList) { self.list = list }

  package func html(now: Timestamp) -> HTML {
    let rows = self.list.people.map { person in
      let devices: [HTML] = person.devices.map { device in
        HTML(
          "li", [:], device.isLogin ? "Login " : "Device ", .name(device.name), ", until ",
          Self.validity(device.expires, device.problem, now: now))
      }
      let rights = person.rights.prefix(Self.rightCountMax).map { Self.right($0) }
      let more = person.rights.count - rights.count
      return HTML(
        "tr", [:], HTML("td", [:], .name(person.path)),
        HTML("td", [:], Self.validity(person.expires, person.problem, now: now)),
        HTML("td", [:], HTML("ul", ["class": "rights"], devices)),
        HTML(
          "td", [:],
          HTML("ul", ["class": "rights"], .all(rights), more > 0 ? HTML("li", [:], .text("and \(more) more")) : .none)))
    }
    let heads = ["User", "Certificate expires", "Devices", "Permissions"].map {
      HTML("th", ["scope": "col"], .text($0))
    }
    let table = HTML(
      "table", ["class": "people"], HTML("thead", [:], HTML("tr", [:], .all(heads))), HTML("tbody", [:], .all(rows)))
    let note =
      "Everyone also has the permissions that directories give to all. Certificates that were renewed may last longer."
    return .all(
      HTML("h1", [:], "Users"), self.list.people.isEmpty ? HTML("p", [:], "There are no users yet.") : table,
      HTML("p", ["class": "hint"], .text(note)),
      .all(self.list.omissions.map { HTML("p", ["class": "hint"], .text(Terminal.escaped($0))) }),
      HTML(
        "p", [:], "To add a user, run ", HTML("code", [:], "btrpc user invite /NAME"), ". With ",
        HTML("code", [:], "--device laptop"), ", it adds a device of that user."))
  }

  private static func validity(_ expires: Timestamp?, _ problem: String?, now: Timestamp) -> HTML {
    var end = expires.map { HTML.time($0) } ?? .none
    if let expires, expires.seconds < now.seconds + Int64(Self.expiryWarningSeconds) {
      end = HTML("span", ["class": expires < now ? "failed" : "warned"], end)
    }
    return .all(end, problem.map { HTML("div", ["class": "failed"], .text(Terminal.escaped($0))) } ?? .none)
  }

  private static func right(_ right: DomainPeopleList.Right) -> HTML {
    let what =
      switch right.kind {
      case .owner: "owns "
      case .key: "has the key of "
      case .manager: "shares "
      case .member(let mayWrite): mayWrite ? "member of " : "read-only member of "
      case .permission(let bits) where bits & 1 == 0: "may only list "
      case .permission(let bits):
        [(4, "read"), (2, "write")].filter { bits & $0.0 != 0 }.map(\.1).joined(separator: " and ") + " "
      }
    let place = WebPath(directory: right.directory) ?? .root
    return HTML(
      "li", [:], .text(what), HTML("a", ["href": "/files\(place.encoded)?about"], .name(right.directory)))
  }
}
