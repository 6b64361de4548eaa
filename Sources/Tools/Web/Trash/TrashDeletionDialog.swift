// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import HTTPTypes
internal import HummingbirdCore
internal import Trees
internal import Trust

/// Deletes items in the trash permanently, after the user has confirmed what they hold.
struct TrashDeletionDialog: Sendable {
  static let action: String = "delete-from-trash"
  private static let shownItemCountMax: Int = 100
  private static let unknownCount: String = "unknown"

  let site: WebSite
  let request: RequestHead

  /// - Parameter places: the current paths of the items. Other paths are never deleted.
  func response(deleting places: [WebPath], _ form: FormFields) async -> Response {
    let folder: WebPath = form.paths("from")?.first ?? places.first?.parent ?? .root
    do {
      let paths: [TreePath] = try places.map { place in TreePath(found: try place.names.map { try PathComponent($0) }) }
      let selection: TrashSelection = try await TrashSelection.find(Set(paths), self.site.client)
      if selection.files.isEmpty {
        return self.site.page(
          self.request, "Nothing was deleted", status: .conflict, self.missingNotice(selection),
          HTML("p", ["class": "actions"], self.link("Back", toTrashOf: folder)))
      }
      guard selection.missingCount == 0, let asked = form["asked"],
        asked == Self.unknownCount || asked == Self.foreignCount(selection.contents)
      else { return self.question(selection, in: folder) }
      return await FileActions(site: self.site, request: self.request).beginJob(
        "Deleting \(Self.count(selection.files.count, "item")) permanently", then: folder, page: "removed"
      ) { progress in
        await self.site.changes.deleteFromTrash(selection.files, progress: progress)
        if progress.failures.count == 0 { return .done }
        return .failed(RemovalReport(progress: progress, audience: self.site.audience).text)
      }
    } catch is PathError {
      return self.site.page(
        self.request, "This did not work", status: .badRequest, self.site.notice("A name is invalid."))
    } catch {
      return self.site.errorPage(error, about: nil, self.request)
    }
  }

  /// The form repeats this value, so that a confirmation covers only the number that the user has seen.
  private static func foreignCount(_ contents: TrashSelection.Contents) -> String {
    contents.isComplete ? "\(contents.foreignFileCount)" : Self.unknownCount
  }

  private func question(_ selection: TrashSelection, in folder: WebPath) -> Response {
    var names: [HTML] = selection.files.prefix(Self.shownItemCountMax).map { file in
      HTML("li", [:], .name(file.originalPath.description), file.isVersion ? " (previous version)" : .none)
    }
    if selection.files.count > names.count {
      names.append(HTML("li", [:], "and \(selection.files.count - names.count) more"))
    }
    let contents: TrashSelection.Contents = selection.contents
    let isHarmless: Bool = contents.isComplete && contents.foreignFileCount == 0
    return self.site.page(
      self.request, "Delete permanently?",
      HTML("h1", [:], "Delete \(Self.count(selection.files.count, "item")) permanently?"),
      self.missingNotice(selection),
      HTML("p", ["id": "contents", "class": isHarmless ? nil : "notice"], .text(Self.sentence(about: contents))),
      .form(
        Self.action, selection.files.map { WebPath($0.currentPath) }, .hidden("from", folder.encoded),
        .hidden("asked", Self.foreignCount(contents)), .button("Delete permanently", kind: "danger"),
        self.link("Cancel", toTrashOf: folder)),
      HTML("ul", ["class": "paths"], names))
  }

  private static func sentence(about contents: TrashSelection.Contents) -> String {
    let atLeast: String = contents.isComplete ? "" : "at least "
    return "This deletes \(atLeast)\(Self.count(contents.fileCount, "file")), counting previous versions and the "
      + "contents of folders. That includes \(atLeast)\(Self.count(contents.foreignFileCount, "file")) of other users. "
      + (contents.isComplete ? "" : "Not all files could be checked, so there may be more. ") + "It cannot be undone."
  }

  private func missingNotice(_ selection: TrashSelection) -> HTML {
    if selection.missingCount == 0 { return .none }
    return self.site.notice(
      "Left out: \(Self.count(selection.missingCount, "item")) that may have been restored, moved or deleted meanwhile."
    )
  }

  private func link(_ title: String, toTrashOf folder: WebPath) -> HTML {
    HTML("a", ["class": "button", "href": "/files\(folder.encoded)?removed", "autofocus": ""], .text(title))
  }

  private static func count(_ number: Int, _ noun: String) -> String { "\(number) \(noun)\(number == 1 ? "" : "s")" }
}
