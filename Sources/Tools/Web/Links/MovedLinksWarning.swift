// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient

/// Warns before a rename or move that ends links. A link works only while its target stays at the same path.
struct MovedLinksWarning: Sendable {
  let client: Client
  /// Entries of one folder.
  let paths: [WebPath]

  private static let shownCountMax: Int = 5

  /// Empty if no link is affected.
  func html() async -> HTML {
    guard let parent = self.paths.first?.parent else { return .none }
    // The paths of links contain no symbolic links.
    let folder: WebPath = (try? await self.client.access(to: parent.text)).flatMap { WebPath(tree: $0.path) } ?? parent
    let moved: [WebPath] = self.paths.compactMap(\.name).map { folder.appending($0) }
    let links: UsableLinks = await .find(around: (moved.count == 1 ? moved[0] : folder).text, self.client)
    guard let targets = links.targets(atOrBelow: Set(moved)) else {
      return .hint("Links could not be checked. Renaming or moving a file ends its links.")
    }
    if targets.isEmpty { return .none }
    let names: String = targets.map(\.text).sorted().prefix(Self.shownCountMax).joined(separator: ", ")
    let hiddenCount: Int = targets.count - Self.shownCountMax
    return HTML(
      "p", ["class": "notice", "id": "ending-links"], "Renaming or moving will end the links to ", .name(names),
      .text(hiddenCount > 0 ? " and \(hiddenCount) more" : ""), ". Create and send new links afterwards.")
  }
}
