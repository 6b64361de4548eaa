// SPDX-License-Identifier: Apache-2.0

internal import Administration
internal import Trees
internal import BlocktreeClient
internal import HTTPTypes
internal import HummingbirdCore

/// Performs the changes that the page's forms request.
struct FileActions: Sendable {
  let site: WebSite
  let request: RequestHead

  /// - Parameters:
  ///   - places: the selected files and directories; `first` is the first of them.
  /// - Returns: nil for an unknown action.
  func performAction(_ action: String, _ places: [WebPath], _ first: WebPath, _ form: FormFields) async -> Response? {
    let client = self.site.client
    switch action {
    case "make":
      guard let path = self.resolvedPath(form["name"], in: first) else { return self.invalidNameResponse }
      return await self.changeAndRedirect(path, then: first, isNew: true) {
        try await self.site.changes.makeDirectory(path)
      }
    case "move":
      guard let parent = first.parent, let path = self.resolvedPath(form["name"], in: parent) else {
        return self.invalidNameResponse
      }
      return await self.move(first, to: path)
    case "restore", "bring-back":
      let typed: WebPath? = self.resolvedPath(form["name"], in: first.parent ?? .root)
      if typed == nil, form.contains("name") { return self.invalidNameResponse }
      return await RestoreDialog(site: self.site, request: self.request, trash: form.paths("from")?.first)
        .response(restoring: first, to: typed, isInPlace: action == "restore")
    case "undo-removal":
      return await RestoreDialog(site: self.site, request: self.request, trash: first).undoRemoval(in: first)
    case "remove":
      guard !places.contains(where: { $0.name == nil }) else {
        return self.noticePage(.badRequest, "The root cannot be deleted.")
      }
      return form.contains("sure")
        ? await self.remove(places, isPermanent: form.contains("permanent"))
        : await self.removalConfirmationPage(places)
    case TrashDeletionDialog.action:
      return await TrashDeletionDialog(site: self.site, request: self.request).response(deleting: places, form)
    case "keep" where form["days"] == "": return .redirect(to: "/files" + first.encoded + "?removed")
    case "keep":
      guard let days = form["days"].flatMap(UInt32.init), days <= 3_650 else {
        return self.noticePage(.badRequest, "The time must be a number of days, up to ten years.")
      }
      return await self.changeAndRedirect(first, then: first, page: "removed") {
        _ = try await client.setAttributes(first.text, AttributeChanges(trash: .kept(seconds: days * 86_400)))
      }
    case "forget":
      form["job"].flatMap { Int($0) }.map(self.site.jobs.forget)
      return .redirect(to: "/files" + first.encoded + (form.contains("removed") ? "?removed" : ""))
    default:
      guard let action = AccessActions.Action(rawValue: action) else { return nil }
      return await AccessActions(site: self.site, path: first, form: form).response(to: action, self.request)
    }
  }

  /// Resolves a name or path that the user has typed.
  private func resolvedPath(_ typed: String?, in directory: WebPath) -> WebPath? {
    guard let typed, !typed.isEmpty else { return nil }
    let isWhole = typed.utf8.first == UInt8(ascii: "/")
    let path = WebPath(tree: isWhole ? typed : "\(directory.text)/\(typed)")
    return path?.name == nil ? nil : path
  }

  private var invalidNameResponse: Response {
    self.noticePage(.badRequest, "This is not a valid name: it is empty, or has . or .. in it.")
  }

  private func noticePage(_ status: HTTPResponse.Status, _ sentence: String) -> Response {
    self.site.page(self.request, "This did not work", status: status, self.site.notice(sentence))
  }

  /// Performs a quick change, and redirects to a page.
  private func changeAndRedirect(
    _ path: WebPath, then next: WebPath, isNew: Bool = false, page: String? = nil, _ body: () async throws -> some Any
  ) async -> Response {
    do {
      _ = try await body()
      return .redirect(to: "/files" + next.encoded + (page.map { "?" + $0 } ?? ""))
    } catch {
      return self.site.errorPage(error, about: path.text, isNew: isNew, self.request)
    }
  }

  // MARK: Long operations

  private func move(_ path: WebPath, to newPath: WebPath) async -> Response {
    await self.beginJob("Moving \(path.text) to \(newPath.text)", then: newPath.parent ?? .root) { progress in
      do {
        let moved: FileInfo = try await self.site.changes.move(path, to: newPath, .refuse).info
        guard let note = moved.privateFolderNote else { return .done }
        let details: [Explanation] = await AccessAdvice(self.site.client).afterMovingAutomaticShare(to: newPath.text)
        return .doneWithNotes(self.site.audience.notes([note] + details))
      } catch {
        progress.add(failure: error)
        return .failed(self.site.audience.sentence(for: error, about: newPath.text, isNew: true))
      }
    }
  }

  /// If more files than this are selected, the confirmation page does not check whether they can be restored.
  private static let retentionCheckSelectionMax = 50

  private func removalConfirmationPage(_ places: [WebPath]) async -> Response {
    let list = places.prefix(100).map { HTML("li", [:], .name($0.text)) }
    let more = places.count > 100 ? HTML("li", [:], .text("and \(places.count - 100) more")) : .none
    let credentials = "If there are credentials among them, their users and nodes are locked out permanently."
    // Nil if unknown.
    let seconds =
      places.count > Self.retentionCheckSelectionMax
      ? nil : try? await self.site.client.shortestRetentionSeconds(removing: places)
    let note =
      switch seconds {
      case nil: "Files can be restored only if their folder has its trash turned on."
      case 0: "They cannot be restored."
      case let seconds?:
        "They stay in the folder's trash for \(RetentionTime.text(seconds)), unless space runs out."
      }
    // Offer this as well, because the trash cannot take some files, for example if the disk is full.
    let forGood = HTML("button", ["type": "submit", "name": "permanent", "value": "1"], "Delete permanently")
    let back = "/files" + (places.first?.parent ?? .root).encoded
    return self.site.page(
      self.request, "Delete?", HTML("h1", [:], "Delete these, with everything in them?"),
      HTML("ul", [:], .all(list), more),
      HTML("p", [:], .text(self.site.audience == .localUser ? "\(note) \(credentials)" : note)),
      .form(
        "remove", [], Selection(places).fields, HTML("input", ["type": "hidden", "name": "sure", "value": "1"]),
        .button("Delete", kind: "danger"), seconds == 0 ? .none : forGood,
        HTML("a", ["class": "button", "href": back, "autofocus": ""], "Cancel")))
  }

  private func remove(_ places: [WebPath], isPermanent: Bool) async -> Response {
    let title = places.count == 1 ? "Deleting \(places[0].text)" : "Deleting \(places.count) files and directories"
    return await self.beginJob(title, then: places.first?.parent ?? .root) { progress in
      for place in places {
        do { try await self.site.changes.remove(place, isPermanent: isPermanent, progress: progress) } catch {
          progress.add(failure: PathFailure.naming(place.text, in: error, isNew: false))
        }
      }
      if progress.failures.count == 0 { return .done }
      return .failed(RemovalReport(progress: progress, audience: self.site.audience).text)
    }
  }

  /// Starts an operation that may take long. If it does, the next page shows its progress.
  ///
  /// - Parameter page: the query of the page of `next` to return to. That page must have a ``JobList``.
  func beginJob(
    _ title: String, then next: WebPath, page: String? = nil,
    _ body: @escaping @Sendable (Jobs.Progress) async -> Jobs.Job.State
  ) async -> Response {
    guard let job = await self.site.jobs.begin(title, body) else {
      return self.noticePage(.serviceUnavailable, "Too many tasks are running; try again when one of them has ended.")
    }
    switch job.state {
    case .running: break
    case .done: self.site.jobs.forget(job.id)
    // The next page shows the notes until the user dismisses them.
    case .doneWithNotes: break
    case .failed(let sentence):
      self.site.jobs.forget(job.id)
      let title: String = job.progress.count > 0 ? "Only a part was done" : "This did not work"
      let trash: HTML = TrashLink(after: job.progress.failures.first)?.paragraph ?? .none
      return self.site.page(self.request, title, status: .conflict, self.site.notice(sentence), trash)
    }
    return .redirect(to: "/files" + next.encoded + (page.map { "?" + $0 } ?? ""))
  }
}
