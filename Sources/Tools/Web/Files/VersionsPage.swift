// SPDX-License-Identifier: Apache-2.0

internal import Trees
package import BlocktreeClient
internal import HTTPTypes
internal import HummingbirdCore

/// The page that lists the former versions of a file, and restores one.
struct VersionsPage: Sendable {
  let site: WebSite
  let path: WebPath

  func response(_ request: RequestHead) async throws -> Response {
    let found = try await TrashSearch(self.site.client).versions(of: self.path.text)
    let file = WebPath(tree: "\(found.path)") ?? self.path
    let table = VersionsTable(file: file, entries: found.versions.map(\.entry), isReadOnly: self.site.isReadOnly)
    let others = HTML(
      "p", ["class": "hint"], "Other files had this name before; see ",
      HTML("a", ["href": "/files" + (file.parent ?? .root).encoded + "?removed"], "Trash"), ".")
    return self.site.page(
      request, "Previous versions of \(self.path.name ?? "/")", Breadcrumbs(self.path).html(),
      HTML("p", ["class": "actions"], HTML("a", ["class": "button", "href": "/files" + self.path.encoded], "Back")),
      HTML("h2", [:], "Previous versions"), table.html(), found.others.isEmpty ? .none : others)
  }
}

/// The table of ``VersionsPage``.
package struct VersionsTable: Sendable {
  static let restoreHint: String = "When you restore a version, the current file becomes a previous version."

  private let file: WebPath
  private let versions: [(DirectoryEntry, TrashItem)]
  private let isReadOnly: Bool

  /// - Parameter entries: the versions of the file, the oldest first.
  package init(file: WebPath, entries: [DirectoryEntry], isReadOnly: Bool = false) {
    (self.file, self.isReadOnly) = (file, isReadOnly)
    self.versions = entries.reversed().compactMap { entry in entry.trash.map { (entry, $0) } }
  }

  package func html() -> HTML {
    if self.versions.isEmpty { return HTML("p", ["class": "empty"], "There are no previous versions.") }
    let heads = ["Modified", "Size", "Replaced", "Expires"].map {
      HTML("th", ["scope": "col", "class": $0 == "Size" ? "number" : nil], .text($0))
    }
    let rows = self.versions.map { entry, item in
      let size = entry.info.map { Format.size($0.size) + "B" } ?? ""
      let written = entry.info.map { HTML.time($0.modified) } ?? .none
      let changed: HTML = item.isChanged ? " (changed after it was replaced)" : .none
      return HTML(
        "tr", [:], HTML("td", ["data-label": "Modified"], written, changed),
        HTML("td", ["class": "number"], .text(size)), HTML("td", ["data-label": "Replaced"], .time(item.removed)),
        HTML("td", ["data-label": "Expires"], .time(item.keptUntil)),
        HTML("td", [:], self.isReadOnly ? .none : self.restoreForm(item)))
    }
    return .all(
      HTML(
        "table", ["class": "removed"], HTML("thead", [:], HTML("tr", [:], .all(heads), HTML("td", [:]))),
        HTML("tbody", [:], .all(rows))),
      .hint(Self.restoreHint))
  }

  private func restoreForm(_ item: TrashItem) -> HTML {
    .form("restore", [(self.file.parent ?? .root).appending(item.name)], .button("Restore"))
  }
}
