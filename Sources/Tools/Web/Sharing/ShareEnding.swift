// SPDX-License-Identifier: Apache-2.0

internal import Administration
internal import BlocktreeClient
internal import Trees

/// The effect of ending a share, which the user must confirm.
struct ShareEnding: Sendable {
  private typealias Change = (user: String, rights: String)

  private let path: WebPath
  private let outcome: String
  private let losses: [Change]
  private let gains: [Change]
  /// Sentences about further gains that could not be checked.
  private let warnings: [String]
  /// The members who keep no role.
  let leavers: [String]

  /// Nil if the folder is not shared.
  init?(of path: WebPath, _ client: Client) async throws {
    let report: AccessReport = try await client.access(to: path.text)
    guard report.info.share?.isAutomatic == false, let share = report.sharedFolder,
      let parent = WebPath(tree: report.path)?.parent
    else { return nil }
    var above: AccessReport?
    do { above = try await client.access(to: parent.text) } catch {
      guard LookupFailure(error) == .closed else { throw error }
    }
    let outer: AccessReport.SharedFolder? = above?.sharedFolder
    let before: ShareRoles = await ShareRoles(report, client)
    var after: ShareRoles = ShareRoles(writers: [share.manager])
    if let above, outer != nil { after = await ShareRoles(above, client) }
    var warnings: [String] = []
    if let outer, !outer.isAutomatic {
      self.outcome = "It becomes a part of the shared folder \(outer.path)."
    } else if outer != nil || above?.isShared == false {
      self.outcome =
        "It becomes a private folder of \(outer?.manager ?? share.manager)."
        + (outer == nil ? " Earlier grants on its subfolders may apply again." : "")
    } else {
      self.outcome = "You may not see whether the folder around it is shared."
      warnings.append("If the folder around it is shared, only its members have access afterwards. You may lose yours.")
    }
    // The links that show the parent will show this folder too, if their creators may read it.
    let found: UsableLinks = await UsableLinks.find(around: parent.text, client)
    let links: [WebLink]? = found.covering(parent.text)
    if links == nil || outer != nil && above?.callerMayWrite == false {
      warnings.append("Not all links could be checked. A link may show this folder, or files in it.")
    }
    func hasRole(_ link: WebLink, in roles: ShareRoles) -> Bool {
      WebPath(tree: link.maker).flatMap { roles[$0] } != nil
    }
    // Links from before the share work again if their creators regain access.
    let dormant: [WebLink] = await Self.links(found.dormant.filter { !hasRole($0, in: before) }, into: share, client)
    let opening: [WebLink] = ((links ?? []) + dormant).filter { hasRole($0, in: after) }
    if outer == nil, !dormant.isEmpty {
      warnings.append("Earlier links to \(Diagnosis.list(Set(dormant.map(\.path)).sorted())) may work again.")
    }
    let visitors: [Change] = Set(opening.map(\.path)).sorted().map { ("holders of a link to \($0)", "read") }
    self.path = path
    self.warnings = warnings
    self.losses = before.rights(beyond: after)
    self.gains = after.rights(beyond: before) + visitors
    self.leavers = before.users.filter { after[$0] == nil }.map(\.text)
  }

  /// The links to files that a share decides about, including those that cannot be checked.
  private static func links(_ links: [WebLink], into share: AccessReport.SharedFolder, _ client: Client) async
    -> [WebLink]
  {
    let folder: RemotePath = RemotePath(text: share.path)
    var paths: Set<String> = Set(links.map(\.path).filter { folder.isSameOrAncestor(of: RemotePath(text: $0)) })
    for path in paths {
      do {
        guard let inner = try await client.access(to: path).sharedFolder else { continue }
        // A nested share keeps its own members.
        if (inner.manager, inner.writers, inner.readers) != (share.manager, share.writers, share.readers) {
          paths.remove(path)
        }
      } catch {
        if (error as? BlocktreeError)?.reason == .notFound { paths.remove(path) }
      }
    }
    return links.filter { paths.contains($0.path) }
  }

  /// The form repeats this digest, so that a confirmation covers only the effect that the user has seen.
  var digest: String { NamesDigest([String(decoding: self.effect.bytes, as: UTF8.self)]).text }

  var question: HTML {
    .all(
      HTML("h1", [:], "Stop sharing ", .name(self.path.name ?? "/"), "?"), self.effect,
      .hint("All files stay in the folder. Grants on single files, and shared folders inside, stay as they are."),
      .form(
        AccessActions.Action.endShare.rawValue, [self.path], .hidden("asked", self.digest),
        .button("Stop sharing", kind: "danger"),
        HTML("a", ["class": "button", "href": "/files\(self.path.encoded)?share", "autofocus": ""], "Cancel")))
  }

  private var effect: HTML {
    let notices: [HTML] = self.warnings.map { HTML("p", ["class": "notice"], .text($0)) }
    return .all(
      HTML("p", [:], .name(self.outcome)),
      HTML(
        "div", ["class": "cards"],
        HTML("section", ["id": "losses"], HTML("h2", [:], "Who loses access"), Self.list(self.losses)),
        HTML("section", ["id": "gains"], HTML("h2", [:], "Who gains access"), Self.list(self.gains, notices))))
  }

  private static func list(_ changes: [Change], _ notices: [HTML] = []) -> HTML {
    if changes.isEmpty { return notices.isEmpty ? .hint("No user.") : .all(notices) }
    let rows: [HTML] = changes.map { HTML("li", [:], HTML("strong", [:], .name($0.user)), .text(": \($0.rights)")) }
    return .all(HTML("ul", ["class": "holders"], rows), .all(notices))
  }
}
