// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Support

/// The links that give outsiders access at, above and below a path, as far as the caller may know them.
package struct UsableLinks: Sendable {
  /// Nil if the links could not be listed.
  private let links: [WebPath: [WebLink]]?
  /// The links that do not work now, but can work again if their creators regain access.
  private(set) var dormant: [WebLink] = []

  package static let empty: UsableLinks = UsableLinks(links: [:])
  /// The root cluster stores the links. The pages of other clusters must open without it.
  private static let timeout: Duration = .seconds(3)

  static func find(around path: String, _ client: Client) async -> UsableLinks {
    guard client.profile.person != nil else { return .empty }
    let links: [WebLink]? = try? await withTimeout(Self.timeout) { try await client.webLinks(around: path) }
    return UsableLinks(
      links: links.map { Dictionary(grouping: $0.filter(\.isUsable)) { WebPath(tree: $0.path) ?? .root } },
      dormant: links?.filter { !$0.isUsable } ?? [])
  }

  /// The links to a path or to a folder above it; nil if they are unknown.
  func covering(_ path: String) -> [WebLink]? {
    guard let links = self.links, let place = WebPath(tree: path) else { return nil }
    return links.isEmpty ? [] : sequence(first: place, next: \.parent).flatMap { links[$0] ?? [] }
  }

  /// The targets of links that are among some paths, or below them; nil if they are unknown.
  func targets(atOrBelow paths: Set<WebPath>) -> [WebPath]? {
    self.links?.keys.filter { sequence(first: $0, next: \.parent).contains(where: paths.contains) }
  }

  /// The readers of a file in a few words, including the holders of links.
  func readersText(_ report: AccessReport) -> String {
    if report.info.type == .symbolicLink { return "the readers of its target" }
    guard let links = self.covering(report.path) else { return report.readersText + "; links are unknown" }
    return report.readersText + (links.isEmpty ? "" : ", holders of a link")
  }

  /// The readers of an entry. Links from above stop at a shared folder.
  func readersText(ofEntry entry: AccessReport) -> String {
    guard let share = entry.info.share, !share.isAutomatic, let links = self.covering(entry.path),
      !links.contains(where: { $0.path == entry.path })
    else { return self.readersText(entry) }
    return entry.readersText
  }
}
