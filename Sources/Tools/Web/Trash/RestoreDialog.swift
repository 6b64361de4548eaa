// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import HTTPTypes
internal import HummingbirdCore
internal import Trees
internal import Trust

/// Restores items in the trash, and asks for another name if an item's name is taken.
struct RestoreDialog: Sendable {
  let site: WebSite
  let request: RequestHead
  /// The directory to whose trash the user returns. If nil, the next page lists the restored file.
  let trash: WebPath?

  /// - Parameters:
  ///   - place: the current path of the item.
  ///   - typed: the new path; nil for the original one.
  ///   - isInPlace: whether the item is a version that takes the place of its file.
  func response(restoring place: WebPath, to typed: WebPath?, isInPlace: Bool) async -> Response {
    do {
      let file: TrashedFile = try await TrashSearch(self.site.client).item(at: place.text)
      let wanted: WebPath = typed ?? (place.parent ?? .root).appending(file.item.originalName)
      if isInPlace { return await self.restore(wanted) { try await $0.restoreInPlace(file) } }
      let path: WebPath = try await self.site.names.stored(wanted)
      if try await self.isTaken(path, for: file) { return try await self.question(about: file, at: path) }
      return await self.restore(path) { try await $0.restore(file, to: path.text) }
    } catch {
      return self.site.errorPage(error, about: nil, self.request)
    }
  }

  func undoRemoval(in directory: WebPath) async -> Response {
    await self.restore(directory) { try await $0.restoreContents(of: directory.text) }
  }

  /// An interrupted restore of a directory continues in the part that exists.
  private func isTaken(_ path: WebPath, for file: TrashedFile) async throws -> Bool {
    guard let present = try await self.site.client.statIfExists(path, followsLink: false) else { return false }
    guard present.type == .directory, file.entry.type == .directory else { return true }
    return try await !TrashRestorer(self.site.client).isUnfinished(path.text, restoring: file.originalPath.description)
  }

  private func question(about file: TrashedFile, at path: WebPath) async throws -> Response {
    let place: WebPath = WebPath(file.currentPath)
    let free: WebPath = try await self.site.changes.target(path, .keepBoth, isDirectory: file.entry.type == .directory)
      .path
    let name: String? = free.parent == place.parent ? free.name : free.text
    let field: HTML = HTML(
      "input", ["name": "name", "required": "", "autofocus": "", "value": name, "maxlength": "4096"])
    let folder: WebPath = self.trash ?? place.parent ?? .root
    return self.site.page(
      self.request, "The name is taken", status: .conflict,
      HTML("p", ["class": "paths"], .name(path.text), " exists already."),
      HTML(
        "form", ["method": "post", "action": "/do/bring-back", "class": "stack"], .hidden("place", place.encoded),
        .hidden("from", folder.encoded), HTML("label", [:], "Restore as", field), .button("Restore", kind: "main"),
        HTML("a", ["class": "button", "href": "/files\(folder.encoded)?removed"], "Cancel")))
  }

  private func restore(
    _ path: WebPath, _ body: @escaping @Sendable (TrashRestorer) async throws -> RestoreReport
  ) async -> Response {
    let trees: WebTrees = self.site.trees
    return await FileActions(site: self.site, request: self.request).beginJob(
      "Restoring \(path.text)", then: self.trash ?? path.parent ?? .root, page: self.trash == nil ? nil : "removed"
    ) { progress in
      do {
        let report: RestoreReport = try await self.site.changes.change(path) { _ in
          try await body(TrashRestorer(trees.client, copier: trees.trashCopier) { progress.add() })
        }
        let notes: [String] = self.site.audience.notes(TrashText.notes(on: report))
        guard report.failures.isEmpty else { return .failed(notes.joined(separator: ". ")) }
        return notes.isEmpty ? .done : .doneWithNotes(notes)
      } catch {
        progress.add(failure: error)
        return .failed(self.site.audience.sentence(for: error, about: path.text, isNew: false))
      }
    }
  }
}
