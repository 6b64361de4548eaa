// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient
private import Glibc
internal import Trees

/// Shows a page of a folder as a list or an album, with the actions for selected entries.
package struct FileTable: Sendable {
  /// An action besides the download. Its raw value is the last part of its address.
  package enum Action: String, Sendable {
    case move = "move-to"
    case copy = "copy-to"
    case remove

    fileprivate var title: HTML {
      switch self {
      case .move: "Move…"
      case .copy: "Copy…"
      case .remove: "Delete…"
      }
    }
  }

  private let directory: WebPath
  /// Set for the visitor of a link, who sees neither people nor details.
  private let linkAddress: String?
  private let actions: [Action]
  private let access: AccessReport?
  private let links: UsableLinks
  /// The bytes of a row, apart from its name.
  private let rowOverhead: Int

  /// - Parameters:
  ///   - directory: with `linkAddress`, the path within the link.
  ///   - access: the report for the directory; nil if it is unknown.
  package init(
    directory: WebPath, linkAddress: String? = nil, actions: [Action] = [], access: AccessReport? = nil,
    links: UsableLinks = .empty
  ) {
    (self.directory, self.linkAddress) = (WebPath(names: directory.names, meansDirectory: true), linkAddress)
    (self.actions, self.access, self.links) = (actions, access, links)
    let readers: String = access.map(links.readersText(_:)) ?? ""
    self.rowOverhead = 650 + 5 * ((linkAddress ?? "") + directory.encoded).utf8.count + readers.utf8.count
  }

  /// Estimates the size of a row from above. It has the name in five addresses, and three times as text.
  package func rowByteCount(_ name: String) -> Int {
    // Bytes other than letters and digits may take three bytes in an address, and six in text.
    let plainCount: Int = name.utf8.count { $0 < 128 && isalnum(Int32($0)) != 0 }
    return self.rowOverhead + 8 * plainCount + 33 * (name.utf8.count - plainCount)
  }

  package func html(_ page: FolderPage) -> HTML {
    if page.entries.isEmpty {
      return HTML(
        "p", ["class": "empty"],
        page.query.searchText.isEmpty ? "This folder is empty." : "No name in this folder matches.")
    }
    let table: HTML = HTML(
      "table", ["class": page.layout == .album ? "files album" : "files"], HTML("thead", [:], self.headings(page)),
      HTML("tbody", [:], page.entries.map(self.row)))
    let limit: HTML = "Only \(page.nameCount) names are shown. Search for a name to find the others."
    // POST, because a URL cannot hold thousands of names.
    return HTML(
      "form",
      [
        "method": "post", "action": self.linkAddress == nil ? "/download" : "?zip", "id": "chosen",
        "autocomplete": "off", "data-count": "\(page.nameCount)",
      ], .hidden("find", page.query.searchText), .hidden("seen", page.digest?.text),
      page.digest == nil ? HTML("p", ["class": "notice"], limit) : .none, page.pager(label: "Pages"), table,
      page.pager(label: "Pages, below the list"), self.actionBar)
  }

  private func headings(_ page: FolderPage) -> HTML {
    let query: ListingQuery = page.query
    let orders: [HTML] = [(ListingQuery.Order.name, "Name"), (.size, "Size"), (.time, "Modified")].map { order, title in
      let isCurrent: Bool = order == query.order
      let address: String = query.address {
        ($0.order, $0.isReversed, $0.page) = (order, isCurrent && !query.isReversed, 1)
      }
      let direction: String = query.isAscending ? "ascending" : "descending"
      return HTML(
        "th", ["scope": "col", "class": order == .size ? "number" : nil, "aria-sort": isCurrent ? direction : nil],
        HTML("a", ["href": address], .text(title)))
    }
    let all: HTML = HTML("input", ["type": "checkbox", "class": "all", "name": "all", "value": self.directory.encoded])
    let label: HTML = HTML("span", ["class": "unseen"], "Select all")
    let isAlbum: Bool = page.layout == .album
    let layout: HTML = HTML(
      "a", ["href": query.address { $0.layout = isAlbum ? .list : .album }], isAlbum ? "List view" : "Grid view")
    return HTML(
      "tr", [:], HTML("th", ["scope": "col"], HTML("label", [:], page.digest == nil ? .none : all, label)),
      .all(orders),
      self.linkAddress == nil ? HTML("th", ["scope": "col", "class": "readers"], "Who has access") : .none,
      HTML("td", [:], layout))
  }

  private var actionBar: HTML {
    HTML(
      "div", ["class": "bar"], HTML("span", ["role": "status"], "Selected files:"),
      HTML("button", ["type": "button", "class": "clear", "hidden": ""], "Clear"),
      HTML(
        "div", [:], .button("Download", kind: "download main"),
        .all(self.actions.map { HTML("button", ["type": "submit", "formaction": "/do/\($0.rawValue)"], $0.title) })))
  }

  private func row(_ entry: DirectoryEntry) -> HTML {
    let place: String = self.directory.appending(entry.name, meansDirectory: entry.type == .directory).encoded
    let shown: String = Terminal.escaped(entry.name)
    let box: HTML = HTML(
      "input", ["type": "checkbox", "name": "place", "value": place, "aria-label": "Select \(shown)"])
    let details: HTML = HTML("a", ["href": "/files\(place)?about", "aria-label": "Details of \(shown)"], "Details")
    return HTML(
      "tr", [:], HTML("td", [:], HTML("label", [:], box)), HTML("td", [:], self.link(to: entry, at: place)),
      self.facts(entry), HTML("td", [:], self.linkAddress == nil ? details : .none))
  }

  private func link(to entry: DirectoryEntry, at place: String) -> HTML {
    let media: MediaFile? =
      entry.type == .file
      ? MediaFile(name: entry.name, address: (self.linkAddress ?? "/raw") + place, info: entry.info) : nil
    let icon: String =
      switch (entry.type, media?.kind) {
      case (.directory, _): "directory"
      case (.symbolicLink, _): "link"
      case (.credential, _): "credential"
      case (_, .picture): "picture"
      case (_, .video), (_, .audio): "playable"
      default: "file"
      }
    return HTML(
      "a",
      [
        "href": (self.linkAddress ?? "/files") + place, "class": "name \(icon)", "data-view": media?.kind?.rawValue,
        "data-content": media?.viewedAddress,
      ], media?.thumbnail ?? .none, .name(entry.name))
  }

  private func facts(_ entry: DirectoryEntry) -> HTML {
    guard let info = entry.info else {
      let reason: HTML = entry.isDamaged ? "damaged" : entry.isWithheld ? "no permission" : "cannot be read now"
      return HTML("td", ["colspan": self.linkAddress == nil ? "3" : "2", "class": "hint"], reason)
    }
    let readers: String = self.access?.entry(entry.name, info).map(self.links.readersText(ofEntry:)) ?? "see Details"
    return .all(
      HTML("td", ["class": "number"], entry.type == .directory ? .none : .text(Format.size(info.size) + "B")),
      HTML("td", ["class": "time"], .time(info.modified)),
      self.linkAddress == nil ? HTML("td", ["class": "readers"], .text(Terminal.escaped(readers))) : .none)
  }
}
