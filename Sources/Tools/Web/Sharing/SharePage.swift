// SPDX-License-Identifier: Apache-2.0

internal import Administration
internal import BlocktreeClient
internal import HTTPTypes
internal import HummingbirdCore

/// The page that shares a folder, lists and removes its members, and offers to end the share.
struct SharePage: Sendable {
  let site: WebSite
  let path: WebPath

  func response(_ request: RequestHead) async throws -> Response {
    let report: AccessReport = try await self.site.client.access(to: self.path.text)
    let mayShare: Bool = await Self.mayShare(report, self.site)
    return self.site.page(
      request, "Share \(self.path.name ?? "/")", Breadcrumbs(self.path).html(),
      HTML("p", ["class": "actions"], HTML("a", ["class": "button", "href": "/files" + self.path.encoded], "Back")),
      HTML(
        "div", ["class": "cards"], self.membersSection(report, mayShare: mayShare),
        mayShare ? await self.additionSection(report) : .none,
        HTML("section", [:], await HolderList(site: self.site, report: report).html())))
  }

  /// The button that opens this page, if the caller may share the folder.
  static func button(for report: AccessReport?, _ site: WebSite) async -> HTML {
    guard let report, await self.mayShare(report, site) else { return .none }
    return HTML("a", ["class": "button", "href": "?share"], "Share")
  }

  /// A line that leads to the members of the share that contains a file; empty outside shared folders.
  static func summary(_ report: AccessReport) -> HTML {
    guard let folder = report.sharedFolder, !folder.isAutomatic, let path = WebPath(directory: folder.path) else {
      return .none
    }
    return HTML(
      "p", ["class": "hint"], "Shared with the ",
      HTML("a", ["href": "/files\(path.encoded)?share"], "members of ", .name(folder.path)), ".")
  }

  /// Decides only which forms appear. The node checks each change.
  private static func mayShare(_ report: AccessReport, _ site: WebSite) async -> Bool {
    guard !site.isReadOnly, report.callerMayManage, report.info.type == .directory, report.path != "/" else {
      return false
    }
    // Inside a share, owning a subfolder is not enough.
    guard let outer = report.sharedFolder, report.info.share == nil else { return true }
    return (try? await site.client.access(to: outer.path).callerMayManage) ?? false
  }

  private func membersSection(_ report: AccessReport, mayShare: Bool) -> HTML {
    let heading = HTML("h2", [:], "Members")
    guard let share = report.info.share, !share.isAutomatic else {
      let isInShare: Bool = report.sharedFolder?.isAutomatic == false
      let state: HTML = isInShare ? Self.summary(report) : HTML("p", [:], "This folder is not shared.")
      return HTML("section", [:], heading, state)
    }
    func row(_ person: String, _ role: String, _ forms: HTML) -> HTML {
      HTML("li", [:], HTML("span", [:], .name(person), " ", HTML("span", ["class": "hint"], .text(role))), forms)
    }
    let rows: [HTML] = share.members.map { member in
      let form = HTML.form(
        "unshare", [self.path], .hidden("person", WebPath(tree: member.person)?.encoded),
        HTML(
          "button",
          [
            "type": "submit", "formaction": "/do/share", "name": "role", "value": member.mayWrite ? "reader" : "writer",
          ],
          member.mayWrite ? "Make read-only" : "Allow writing"), .button("Remove", kind: "danger"))
      return row(member.person, member.mayWrite ? "read and write" : "read only", mayShare ? form : .none)
    }
    return HTML(
      "section", ["id": "members"], heading,
      HTML("ul", ["class": "rows"], row(share.manager, "manager", .none), .all(rows)),
      mayShare ? .form(AccessActions.Action.endShare.rawValue, [self.path], .button("Stop sharing…")) : .none)
  }

  /// Ticked boxes for the members of the share around the folder, who would lose access to a new share otherwise.
  private func outerMembers(_ report: AccessReport) async -> [(user: WebPath, box: HTML)] {
    guard report.info.share == nil else { return [] }
    let roles: ShareRoles = await ShareRoles(report, self.site.client)
    let caller: WebPath? = self.site.client.profile.person.flatMap(WebPath.init(tree:))
    return roles.users.compactMap { (user: WebPath) -> (user: WebPath, box: HTML)? in
      guard user != caller, let role = roles[user] else { return nil }
      let box: HTML = HTML("input", ["type": "checkbox", "name": role.rawValue, "value": user.encoded, "checked": ""])
      return (user, HTML("label", [:], box, .name(user.text), HTML("span", ["class": "hint"], .text(role.text))))
    }
  }

  private func additionSection(_ report: AccessReport) async -> HTML {
    let present: [String] =
      report.info.share.map { [$0.manager] + $0.members.map(\.person) } ?? [self.site.client.profile.person ?? "/"]
    let outer: [(user: WebPath, box: HTML)] = await self.outerMembers(report)
    let excluded: Set<WebPath> = Set(present.compactMap(WebPath.init(tree:)) + outer.map(\.user))
    // The user can type the people that the search does not find.
    let people: [String] = (try? await PeopleSearch(self.site.client).quickList()) ?? []
    let further: [HTML] = people.compactMap(WebPath.init(tree:)).filter { !excluded.contains($0) }.map { person in
      HTML(
        "label", [:], HTML("input", ["type": "checkbox", "name": "person", "value": person.encoded]),
        .name(person.text))
    }
    let choices: [HTML] = outer.map(\.box) + further
    let roles = [("writer", "read and write"), ("reader", "read only")].map {
      HTML("option", ["value": $0.0], .text($0.1))
    }
    let note: String =
      "Members get everything in this folder, now and later."
      + (report.info.share == nil ? " Everyone else loses access, except holders of a key." : "")
    return HTML(
      "section", ["id": "share"], HTML("h2", [:], "Share with"), .hint(note),
      .form(
        "share", [self.path], choices.isEmpty ? .none : HTML("div", ["class": "choices"], .all(choices)),
        HTML(
          "label", [:], choices.isEmpty ? "User" : "Another user",
          HTML("input", ["name": "other", "maxlength": "4096", "placeholder": "/name", "autocapitalize": "none"])),
        HTML(
          "label", [:], outer.isEmpty ? "Permission" : "Permission of new users",
          HTML("select", ["name": "role"], .all(roles))), .button("Share", kind: "main"))
    )
  }
}
