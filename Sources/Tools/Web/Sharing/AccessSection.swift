// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient

/// The part of a file's page that lists its readers and writers, with forms for its mode and access list.
struct AccessSection: Sendable {
  let site: WebSite
  let path: WebPath
  let report: AccessReport
  let request: RequestHead

  private var info: FileInfo { self.report.info }

  func html() async -> HTML {
    HTML(
      "section", ["class": "access"], await HolderList(site: self.site, report: self.report).html(),
      SharePage.summary(self.report),
      self.site.isReadOnly || !self.report.callerMayManage ? .none : self.forms)
  }

  private var forms: HTML {
    guard self.report.isShared else { return .all(self.formsForAll, self.entries, self.grantForm) }
    // In a shared folder, modes and the access lists of directories have no effect.
    return self.info.type == .directory ? .none : .all(self.entries, self.grantForm)
  }

  /// The buttons that give and end access for every user.
  private var formsForAll: HTML {
    let all: AccessHolder? = self.report.holder(at: "/", isGroup: true)
    let isReadByAll: Bool = all?.mayRead == true && (self.info.type != .directory || all?.mayEnter == true)
    let mayOpen: Bool = !isReadByAll && self.info.grantToAll != self.info.grantOpenToAll
    let isGranted: Bool = self.info.grantToAll != nil
    let mayClose: Bool = isGranted || self.info.mode != self.info.modeClosedToAll
    // In a private domain, and below a closed directory, an open mode shares nothing.
    let isOpen: Bool = isGranted || self.report.isOpenToAll
    return .all(
      mayOpen ? .form("open", [self.path], .button("Let everyone read")) : .none,
      mayClose
        ? .form("close", [self.path], .button(isOpen ? "Stop sharing with everyone" : "Make its mode private")) : .none)
  }

  private var entries: HTML {
    let rows: [HTML] = self.info.access.map { entry in
      let letters = [(4, "r"), (2, "w"), (1, "x")].map { entry.permission & $0.0 != 0 ? $0.1 : "-" }.joined()
      return HTML(
        "li", [:], HTML("span", [:], .text(letters + (entry.isGroup ? " all users in " : " ")), .name(entry.path)),
        .form(
          "revoke", [self.path], .hidden("principal", entry.path), entry.isGroup ? .hidden("group", "1") : .none,
          .button("Revoke")))
    }
    return rows.isEmpty ? .none : .all(HTML("ul", ["class": "rows", "id": "grants"], rows), self.address)
  }

  /// No page lists a user's grants, so the receiver needs this. The local page's URL works for no other user.
  private var address: HTML {
    let path: WebPath = WebPath(tree: self.report.path) ?? self.path
    let url: String = (self.site.publicOrigin ?? self.request.origin ?? "") + "/files" + path.encoded
    let (noun, text): (String, String) = self.site.audience == .login ? ("address", url) : ("path", path.text)
    return .all(
      .hint("Send this \(noun) to the users above. They are not notified, and may not see the folder around it."),
      .copyable(text, id: "grant-address"))
  }

  private var grantForm: HTML {
    let options = [("4", "read"), ("6", "read and write")].map { HTML("option", ["value": $0.0], .text($0.1)) }
    let key = HTML("label", [:], HTML("input", ["type": "checkbox", "name": "key"]), "with the key")
    let form = HTML.form(
      "grant", [self.path],
      HTML(
        "label", [:], self.site.audience == .login ? "User or group" : "User, node or group",
        HTML("input", ["name": "principal", "required": "", "placeholder": "/bob", "autocapitalize": "none"])),
      HTML("label", [:], HTML("input", ["type": "checkbox", "name": "group"]), "is a group (a directory of users)"),
      HTML("label", [:], "may", HTML("select", ["name": "permission"], .all(options))),
      self.site.audience == .localUser ? key : .none, .button("Grant"))
    let note: String =
      "A grant opens this folder, and the files in it as far as their modes allow. "
      + "To work on them together, share the folder."
    return HTML(
      "details", [:], HTML("summary", [:], "Grant access"), self.info.type == .directory ? .hint(note) : .none, form)
  }
}

extension AccessReport {
  /// Whether all users, or anonymous callers, can read or write the file.
  var isOpenToAll: Bool {
    let all: AccessHolder? = self.holder(at: "/", isGroup: true)
    return self.anonymous.mayRead || all?.mayRead == true || all?.mayWrite == true
  }
}
