// SPDX-License-Identifier: Apache-2.0

internal import Administration
internal import BlocktreeClient

/// The answer of `btrpc access`, as a part of a page.
struct HolderList: Sendable {
  let site: WebSite
  let report: AccessReport

  func html() async -> HTML {
    let links: [WebLink]? = await UsableLinks.find(around: self.report.path, self.site.client).covering(
      self.report.path)
    let holders: [AccessHolder] = self.report.holders
    let absent: AbsentPeople = await AbsentPeople(among: holders, self.site.client)
    let isPrivate: Bool = self.report.sharedFolder?.isAutomatic == true
    let people: [HTML] = holders.filter { !$0.isSystem }.map(absent.marking).map {
      Self.row($0.who, $0.rights, .name(isPrivate && $0.has(.share) ? "private folder" : $0.why))
    }
    let outsiders: [HTML] = (links ?? []).map { link in
      Self.row(
        "holders of a link", "read",
        .all("to ", .name(link.path), ", by ", .name(link.maker), ", until ", .time(link.expires)))
    }
    var notes: [String] = self.report.notes.filter { !$0.contains(" is an automatic share") }
    if links == nil {
      notes.append("More users may have access: the links could not be listed.")
    } else if !self.report.callerMayManage {
      notes.append("Other readers may have created links that you cannot see.")
    }
    if self.report.info.share != nil, let note = await AccessAdvice(self.site.client).pendingHandover(in: self.report) {
      notes.append("In this folder, \(note.fact).")
    }
    let system: [String] = holders.filter(\.isSystem).map { "\($0.who) (\($0.rights))" }
    if !system.isEmpty {
      notes.append(
        self.site.audience == .login
          ? "The nodes that store the files, and their administrators, have access too."
          : "Parts of the domain itself: \(system.joined(separator: ", ")).")
    }
    return .all(
      HTML("h2", [:], "Who has access"), HTML("ul", ["class": "holders"], people + outsiders),
      .all(notes.map(HTML.hint)))
  }

  private static func row(_ holder: String, _ rights: String, _ reason: HTML) -> HTML {
    HTML("li", [:], HTML("strong", [:], .name(holder)), .text(": \(rights) "), HTML("span", ["class": "hint"], reason))
  }
}
