// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
package import Trees
internal import Trust

/// The deleted files and previous versions of ``RemovedFilesPage``, with their forms.
package struct RemovedFilesTable: Sendable {
  private let directory: WebPath
  private let trash: RecentTrash
  private let isReadOnly: Bool

  package init(directory: WebPath, trash: RecentTrash, isReadOnly: Bool = false) {
    (self.directory, self.trash, self.isReadOnly) = (directory, trash, isReadOnly)
  }

  package func html() -> HTML {
    let files: [TrashedFile] = self.trash.files
    if files.isEmpty {
      return self.gap ?? HTML("p", ["class": "empty"], "The trash has nothing that you can restore.")
    }
    let (deleted, versions): ([TrashedFile], [TrashedFile]) = (
      files.filter { !$0.isVersion }, files.filter(\.isVersion)
    )
    let deleteAll: HTML = .form(
      TrashDeletionDialog.action, files.map { WebPath($0.currentPath) }, .hidden("from", self.directory.encoded),
      .button("Delete all listed items permanently", kind: "danger"))
    return .all(
      self.gap ?? .none, self.table(of: deleted, id: "deleted", timeTitle: "Deleted"),
      versions.isEmpty ? .none : .all(HTML("h2", [:], "Previous versions"), .hint(VersionsTable.restoreHint)),
      self.table(of: versions, id: "versions", timeTitle: "Replaced"), self.olderItems,
      self.isReadOnly ? .none : HTML("div", ["class": "actions", "id": "delete-all"], deleteAll))
  }

  private var gap: HTML? {
    self.trash.unsearched.map { path in
      HTML(
        "p", ["class": "notice", "role": "alert"], "This list is incomplete: the search of ", .name(path.description),
        " failed or took too long. Try again, or open the trash of a subfolder.")
    }
  }

  private var olderItems: HTML {
    guard let time = self.trash.olderTime else { return .none }
    return HTML(
      "p", ["class": "hint"], "Only \(self.trash.files.count) items are listed. ",
      HTML("a", ["href": "?removed&until=\(time.nanoseconds)"], "Show older items"))
  }

  private func table(of files: [TrashedFile], id: String, timeTitle: String) -> HTML {
    if files.isEmpty { return .none }
    let heads: [HTML] = ["Name", "Size", timeTitle, "Expires"].map {
      HTML("th", ["scope": "col", "class": $0 == "Size" ? "number" : nil], .text($0))
    }
    return HTML(
      "table", ["class": "removed", "id": id], HTML("thead", [:], HTML("tr", [:], .all(heads), HTML("td", [:]))),
      HTML("tbody", [:], files.map { self.row($0, timeTitle: timeTitle) }))
  }

  private func row(_ file: TrashedFile, timeTitle: String) -> HTML {
    let size: String =
      file.entry.type == .directory ? "folder" : file.entry.info.map { Format.size($0.size) + "B" } ?? ""
    let folder: WebPath = WebPath(file.currentPath).parent ?? .root
    let origin: HTML = HTML(
      "span", ["class": "hint"], "in ", HTML("a", ["href": "/files" + folder.encoded], .name(folder.text)),
      file.entry.info.map { HTML.all(", owned by ", .name($0.owner)) } ?? .none)
    return HTML(
      "tr", [:], HTML("td", [:], .name(file.item.originalName), origin), HTML("td", ["class": "number"], .text(size)),
      HTML("td", ["data-label": timeTitle], .time(file.item.removed)),
      HTML("td", ["data-label": "Expires"], .time(file.item.keptUntil)),
      HTML("td", [:], self.isReadOnly ? .none : self.form(for: file)))
  }

  /// A version takes the place of its present file.
  private func form(for file: TrashedFile) -> HTML {
    let isInPlace: Bool = file.isVersion && file.pathOfFile == file.originalPath
    let delete: HTML = HTML(
      "button", ["type": "submit", "class": "danger", "formaction": "/do/\(TrashDeletionDialog.action)"],
      "Delete permanently")
    return .form(
      isInPlace ? "restore" : "bring-back", [WebPath(file.currentPath)], .hidden("from", self.directory.encoded),
      .button("Restore"), delete)
  }
}

extension WebPath {
  init(_ path: TreePath) { self.init(names: path.components.map(\.description)) }
}
