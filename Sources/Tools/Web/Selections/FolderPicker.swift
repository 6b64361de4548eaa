// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import HTTPTypes
internal import HummingbirdCore

/// The page on which a person walks to the destination of a selection. It needs no script.
struct FolderPicker: Sendable {
  let site: WebSite
  let request: RequestHead
  let kind: Transfer.Kind
  let paths: [WebPath]

  private static let rowCountMax: Int = 200
  /// A selection that fits into an address is browsed with GET, so that the browser's Back button works.
  private static let queryByteCountMax: Int = 2_000

  private var address: String { "/do/" + self.kind.rawValue }
  private var origin: WebPath { self.paths.first?.parent ?? .root }

  func response(showing folder: WebPath, page: Int = 1, problem: String? = nil) async -> Response {
    let selection: Selection = Selection(self.paths)
    let query: String = selection.query + "&open=" + PercentEncoding.encoded(folder.encoded.utf8)
    let usesGet: Bool = query.utf8.count <= Self.queryByteCountMax
    if usesGet, self.request.method == "POST", problem == nil { return .redirect(to: self.address + "?" + query) }

    async let access: AccessReport? = try? self.site.client.access(to: folder.text)
    async let warning: HTML = MovedLinksWarning(client: self.site.client, paths: self.kind == .move ? self.paths : [])
      .html()
    let (rows, isListed): (HTML, Bool) = await self.subfolders(of: folder, page: page)
    let mayWrite: Bool = await access?.callerMayWrite ?? isListed
    let fields: HTML = selection.fields
    let browse: HTML = HTML(
      "form", ["method": usesGet ? "get" : "post", "action": self.address, "id": "picker"], fields,
      .hidden("open", folder.encoded), self.breadcrumbs(folder), self.actions(in: folder, mayWrite: mayWrite), rows)
    let name: HTML = HTML(
      "input",
      ["name": "name", "required": "", "maxlength": "255", "placeholder": "New folder", "aria-label": "New folder"])
    let subject: HTML = self.paths.count == 1 ? .name(self.paths[0].name ?? "/") : "\(self.paths.count) items"
    return self.site.page(
      self.request, "\(self.kind.verb) to…", status: problem == nil ? .ok : .conflict,
      HTML("h1", [:], "\(self.kind.verb) ", subject, " to…"), problem.map(self.site.notice) ?? .none, await warning,
      browse,
      mayWrite
        ? .form(self.kind.rawValue, [], fields, .hidden("make", folder.encoded), name, .button("Create")) : .none,
      await self.shortcuts(from: folder, isListed: isListed))
  }

  private func actions(in folder: WebPath, mayWrite: Bool) -> HTML {
    let isPossible: Bool = mayWrite && (self.kind == .copy || folder != self.origin)
    let confirm: HTML = HTML(
      "button",
      [
        "type": "submit", "class": "main", "formmethod": "post", "name": "to", "value": folder.encoded,
        "disabled": isPossible ? nil : "",
      ], "\(self.kind.verb) here")
    return HTML(
      "p", ["class": "actions"], confirm,
      HTML("a", ["class": "button", "href": "/files" + self.origin.encoded], "Cancel"),
      mayWrite ? .none : HTML("span", ["class": "badge"], "Read-only"))
  }

  private func breadcrumbs(_ folder: WebPath) -> HTML {
    let buttons: [HTML] = (0...folder.names.count).map { depth in
      let path: WebPath = WebPath(names: Array(folder.names.prefix(depth)))
      return HTML(
        "button",
        ["type": "submit", "name": "open", "value": path.encoded, "aria-current": path == folder ? "page" : nil],
        .name(path.name ?? "All files"))
    }
    return HTML("nav", ["class": "picker", "aria-label": "Destination"], buttons)
  }

  private func subfolders(of folder: WebPath, page: Int) async -> (rows: HTML, isListed: Bool) {
    let selected: Set<WebPath> = Set(self.paths)
    var names: [ListedName] = []
    do {
      for try await entry in self.site.client.list(folder.text)
      where entry.type == .directory && !selected.contains(folder.appending(entry.name)) {
        guard names.count < FolderIndex.nameCountMax else {
          return (.hint("There are too many folders to show."), true)
        }
        names.append(ListedName(entry, order: .name))
      }
    } catch {
      return (self.site.notice(self.site.audience.sentence(for: error, about: folder.text)), false)
    }
    if names.isEmpty { return (.hint("There are no further folders here."), true) }
    names.sort { $0.precedes($1, isReversed: false) }
    let pageCount: Int = (names.count - 1) / Self.rowCountMax + 1
    let page: Int = min(max(page, 1), pageCount)
    let rows: [HTML] = names.dropFirst((page - 1) * Self.rowCountMax).prefix(Self.rowCountMax).map {
      Self.row(folder.appending($0.name), title: $0.name)
    }
    let turns: [HTML] = [(page - 1, "Previous"), (page + 1, "Next")].filter { (1...pageCount).contains($0.0) }.map {
      HTML("button", ["type": "submit", "name": "page", "value": "\($0)"], .text($1))
    }
    return (
      .all(HTML("ul", ["class": "picker"], rows), turns.isEmpty ? .none : HTML("p", ["class": "actions"], turns)), true
    )
  }

  /// The person's own and shared folders, which may lie below directories that the person cannot list.
  private func shortcuts(from shown: WebPath, isListed: Bool) async -> HTML {
    guard let folders = try? await PersonalFolders.find(self.site.client) else {
      return self.site.audience == .login ? .hint("Your folders cannot be listed now.") : .none
    }
    let rows: [HTML] = (folders.own + folders.shared).map(\.path)
      .filter { $0 != shown && !(isListed && $0.parent == shown) && !self.paths.contains(where: $0.isAtOrBelow) }
      .prefix(Self.rowCountMax).map { Self.row($0, title: $0.names.joined(separator: "/")) }
    return rows.isEmpty ? .none : .all(HTML("h2", [:], "Your folders"), HTML("ul", ["class": "picker"], rows))
  }

  private static func row(_ folder: WebPath, title: String) -> HTML {
    HTML(
      "li", [:],
      HTML(
        "button",
        ["type": "submit", "form": "picker", "class": "name directory", "name": "open", "value": folder.encoded],
        .name(title)))
  }
}
