// SPDX-License-Identifier: Apache-2.0

internal import Trees
package import BlocktreeClient
internal import HTTPTypes
internal import HummingbirdCore

/// The page for the removed files of a directory, which can be restored for a certain time.
struct RemovedFilesPage: Sendable {
  let site: WebSite
  let path: WebPath

  func response(_ request: RequestHead) async throws -> Response {
    let entries = try await self.site.client.trash(of: self.path.text, includesInfo: true)
      .filter { self.site.audience.lists($0.type) }
    let kept = try? await self.site.client.removedFileRetentionSeconds(of: self.path)
    let access: AccessReport? = try? await self.site.client.access(to: self.path.text)
    let table = RemovedFilesTable(directory: self.path, entries: entries, isReadOnly: self.site.isReadOnly)
    return self.site.page(
      request, "Trash of \(self.path.name ?? "/")", Breadcrumbs(self.path).html(),
      HTML("p", ["class": "actions"], HTML("a", ["class": "button", "href": "/files" + self.path.encoded], "Back")),
      HTML("h2", [:], "Trash"), table.html(for: self.site.audience),
      self.site.isReadOnly
        ? .none : .form("undo-removal", [self.path], .button("Undo the last deletion here or below")),
      HTML("p", [:], .text(RetentionTime.sentence(kept))),
      self.site.isReadOnly || access?.callerMayManage == false ? .none : self.retentionForm(kept))
  }

  private func retentionForm(_ currentSeconds: UInt32?) -> HTML {
    let days: [(UInt32, String)] = [
      (7, "7 days"), (30, "30 days"), (90, "90 days"), (365, "a year"),
      (
        0,
        "turn trash off"
      ),
    ]
    // The selected option keeps the current setting.
    let setting = currentSeconds.map { $0 == 0 ? "trash is off" : RetentionTime.text($0) } ?? "unknown"
    let present = HTML("option", ["value": "", "selected": ""], .text(setting))
    let options = days.filter { $0.0 * 86_400 != currentSeconds }.map { number, text in
      HTML("option", ["value": "\(number)"], .text(text))
    }
    return .all(
      .form(
        "keep", [self.path],
        HTML(
          "label", [:], "Keep deleted files for:", HTML("select", ["name": "days"], present, .all(options))),
        .button("Save")),
      HTML("p", ["class": "hint"], "Files that have been in the trash longer are then deleted permanently."))
  }
}

/// The table of ``RemovedFilesPage``.
package struct RemovedFilesTable: Sendable {
  private let directory: WebPath
  private let entries: [(DirectoryEntry, TrashItem)]
  private let isReadOnly: Bool
  private let isTruncated: Bool

  /// Only the most recently removed entries are shown.
  private static let entryCountMax = 1_000

  package init(directory: WebPath, entries: [DirectoryEntry], isReadOnly: Bool = false) {
    (self.directory, self.isReadOnly) = (directory, isReadOnly)
    let items = entries.compactMap { entry in entry.trash.map { (entry, $0) } }
      // A file's own page lists its versions, and those of a removed file come back with it.
      .filter { $0.1.kind != .version || $0.1.versionOf == nil }
    self.isTruncated = items.count > Self.entryCountMax
    self.entries = Array(items.sorted { $0.1.removed > $1.1.removed }.prefix(Self.entryCountMax))
  }

  package func html(for audience: Audience = .localUser) -> HTML {
    if self.entries.isEmpty { return HTML("p", ["class": "empty"], "The trash is empty.") }
    let heads = ["Name", "Size", "Deleted", "Kept until"].map {
      HTML("th", ["scope": "col", "class": $0 == "Size" ? "number" : nil], .text($0))
    }
    let rows = self.entries.map { entry, item in
      let size = entry.type == .directory ? "" : entry.info.map { Format.size($0.size) + "B" } ?? ""
      let kind: HTML = item.kind == .version ? " (previous version)" : .none
      return HTML(
        "tr", [:], HTML("td", [:], .name(item.originalName), kind),
        HTML("td", ["class": "number"], .text(size)),
        HTML("td", [:], .time(item.removed)), HTML("td", [:], .time(item.keptUntil)),
        HTML("td", [:], self.isReadOnly ? .none : self.restoreForm(item)))
    }
    let table = HTML(
      "table", ["class": "removed"], HTML("thead", [:], HTML("tr", [:], .all(heads), HTML("td", [:]))),
      HTML("tbody", [:], .all(rows)))
    let note =
      "Only the last \(Self.entryCountMax) are shown"
      + (audience == .localUser ? "; to see all, use 'btrpc trash list'." : ".")
    return .all(table, self.isTruncated ? HTML("p", ["class": "hint"], .text(note)) : .none)
  }

  /// The user can type another name if the old one is taken.
  private func restoreForm(_ item: TrashItem) -> HTML {
    .form(
      "bring-back", [self.directory.appending(item.name)],
      HTML(
        "input",
        ["name": "name", "required": "", "value": item.originalName, "maxlength": "4096", "aria-label": "Name"]),
      .button("Restore"))
  }
}

/// The time for which removed files are kept, as text.
package enum RetentionTime {
  /// Says how long files that are removed from a directory are kept: 0 if not at all, nil if unknown.
  package static func sentence(_ seconds: UInt32?) -> String {
    switch seconds {
    case nil: "It is unknown how long deleted files stay in this trash."
    case 0: "The trash is off here: files are deleted permanently."
    case let seconds?: "Deleted files stay in the trash for \(self.text(seconds))."
    }
  }

  package static func text(_ seconds: UInt32) -> String {
    for (unit, name) in [(UInt32(86_400), "day"), (3_600, "hour"), (60, "minute")] where seconds % unit == 0 {
      let count = seconds / unit
      return "\(count) \(name)\(count == 1 ? "" : "s")"
    }
    return "\(seconds) seconds"
  }
}

extension Client {
  /// How long a file is kept, in seconds, after it is removed from this directory; also applies to the directory itself
  /// if it is removed. 0 if files are removed at once.
  ///
  /// - Throws: if the time is unknown.
  func removedFileRetentionSeconds(of directory: WebPath) async throws -> UInt32 {
    if let rule = try? await self.access(to: directory.text).trashRule {
      if case .kept(let seconds) = rule { return seconds }
      return 0
    }
    // A process of an earlier release does not send the rule.
    var next: WebPath? = directory
    while let path = next {
      let info = try await self.stat(path.text, followsLink: false)
      if case .kept(let seconds)? = info.trash { return seconds }
      // Settings of the directories above do not apply to another cluster.
      if let generation = info.servedByGeneration, generation != 0 { return 0 }
      next = path.parent
    }
    return 0
  }

  /// The shortest time for which any of these files and directories will be kept after removal, in seconds. 0 if one of
  /// them will not be kept.
  ///
  /// - Throws: if the time is unknown.
  func shortestRetentionSeconds(removing places: [WebPath]) async throws -> UInt32 {
    var shortest: UInt32?
    for place in places {
      let info = try await self.stat(place.text, followsLink: false)
      if info.type == .credential { return 0 }
      let time = try await self.removedFileRetentionSeconds(
        of: info.type == .directory ? place : place.parent ?? .root)
      if time == 0 { return 0 }
      shortest = min(shortest ?? time, time)
    }
    return shortest ?? 0
  }
}
