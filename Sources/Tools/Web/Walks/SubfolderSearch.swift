// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import HummingbirdCore
private import Support
internal import Trees

/// Finds names in the subfolders of a folder. The folder's listing shows its own matches.
struct SubfolderSearch: Sendable {
  private typealias Match = (folder: RemotePath, entry: DirectoryEntry)

  private static let matchCountMax: Int = 200

  let site: WebSite
  let path: WebPath

  /// The part of a listing that gets the results.
  static func placeholder(for text: String) -> HTML {
    let link: HTML = WalkPage.link(to: "?below=" + PercentEncoding.encoded(text.utf8), "Search the subfolders")
    return HTML("div", ["id": "below"], text.isEmpty ? .none : .all(HTML("h2", [:], "In subfolders"), link))
  }

  func response(for text: String, _ request: RequestHead) -> Response {
    let (filter, top): (NameFilter, RemotePath) = (NameFilter(text), RemotePath(text: self.path.text))
    let matches: Mutex<[Match]> = Mutex([])
    return WalkPage(site: self.site, path: self.path).response(request) { reportGap in
      try await self.walk(from: top, reportGap) { folder, entries in
        for entry in entries where folder != top && self.site.audience.lists(entry.type) && filter.matches(entry.name) {
          try matches.withLock { matches in
            guard matches.count < Self.matchCountMax else { throw WalkPage.Enough() }
            matches.append((folder, entry))
          }
        }
      }
    } content: { _ in
      let sorted: [Match] = matches.withLock { $0 }.sorted {
        ($0.folder.text, $0.entry.name) < ($1.folder.text, $1.entry.name)
      }
      if sorted.isEmpty { return HTML("p", ["class": "hint"], "No match was found.") }
      return HTML("ul", ["class": "matches"], sorted.map(Self.row))
    }
  }

  /// Also enters the user's shared folders that lie inside private ones.
  private func walk(
    from top: RemotePath, _ reportGap: @escaping WalkPage.GapReport,
    _ body: @escaping @Sendable (RemotePath, [DirectoryEntry]) throws -> Void
  ) async throws {
    let closed: Mutex<[RemotePath]> = Mutex([])
    var (starts, shares): ([RemotePath], [RemotePath]?) = ([top], nil)
    while let start = starts.popLast() {
      try await DirectoryWalk(from: start, self.site.client) { path, error in
        if LookupFailure(error) == .closed { closed.withLock { $0.append(path) } }
        reportGap(path, error)
      }.forEachPage(includesInfo: false, body)
      let skipped: [RemotePath] = closed.withLock { exchange(&$0, with: []) }
      if skipped.isEmpty { continue }
      if shares == nil { shares = try await self.site.client.shares().folders.map { RemotePath(text: $0.path) } }
      let inside: [RemotePath] = (shares ?? []).filter { share in skipped.contains { Self.lies(share, below: $0) } }
      starts += inside.filter { share in !inside.contains { Self.lies(share, below: $0) } }
    }
  }

  private static func lies(_ path: RemotePath, below folder: RemotePath) -> Bool {
    path != folder && folder.isSameOrAncestor(of: path)
  }

  private static func row(_ match: Match) -> HTML {
    let folder: WebPath = WebPath(names: match.folder.names, meansDirectory: true)
    let isDirectory: Bool = match.entry.type == .directory
    let address: String = "/files" + folder.appending(match.entry.name, meansDirectory: isDirectory).encoded
    return HTML(
      "li", [:],
      HTML("a", ["href": address, "class": isDirectory ? "name directory" : "name file"], .name(match.entry.name)),
      HTML("span", ["class": "hint"], "in ", HTML("a", ["href": "/files" + folder.encoded], .name(match.folder.text))))
  }
}
