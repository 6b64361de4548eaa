// SPDX-License-Identifier: Apache-2.0

internal import Trees
internal import BlocktreeClient
internal import HTTPTypes
internal import HummingbirdCore
internal import Trust

/// The page for the trash of a directory and of all directories below it.
struct RemovedFilesPage: Sendable {
  let site: WebSite
  let path: WebPath

  func response(_ request: RequestHead) async throws -> Response {
    // Read the jobs first: if one ends during the search, the page must still update itself.
    let jobs: JobList = JobList(jobs: self.site.jobs.all, returnPath: self.path, isInTrash: true)
    let newest: Timestamp? = request.query["until"].flatMap { Int64($0) }.map { Timestamp(nanoseconds: $0) }
    let trash: RecentTrash = try await RecentTrash.find(
      atOrBelow: self.site.client.parsedPath(self.path.text), until: newest, self.site.client, folders: self.folders)
    let kept = try? await self.site.client.removedFileRetentionSeconds(of: self.path)
    let access: AccessReport? = try? await self.site.client.access(to: self.path.text)
    let table = RemovedFilesTable(directory: self.path, trash: trash, isReadOnly: self.site.isReadOnly)
    let undo: HTML = .form("undo-removal", [self.path], .button("Undo the last deletion here or below"))
    return self.site.page(
      request, "Trash of \(self.path.name ?? "/")", Breadcrumbs(self.path).html(),
      HTML(
        "div", ["class": "actions"], HTML("a", ["class": "button", "href": "/files" + self.path.encoded], "Back"),
        HTML("h2", [:], "Trash")),
      jobs.html(),
      HTML("div", ["id": "trash"], table.html(), self.site.isReadOnly || trash.files.isEmpty ? .none : undo),
      HTML("p", [:], .text(RetentionTime.sentence(kept))),
      self.site.isReadOnly || access?.callerMayManage == false ? .none : self.retentionForm(kept))
  }

  private func folders() async -> (found: [TreePath], unreachable: [TreePath]) {
    guard let folders = try? await PersonalFolders.find(self.site.client) else { return ([], [.root]) }
    return (
      (folders.own + folders.shared).compactMap { try? TreePath(parsing: $0.path.text) },
      folders.unreachable.map { (try? TreePath(parsing: $0.text)) ?? .root }
    )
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
