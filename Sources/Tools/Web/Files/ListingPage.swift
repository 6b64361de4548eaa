// SPDX-License-Identifier: Apache-2.0

internal import Trees
internal import BlocktreeClient
internal import HTTPTypes
internal import HummingbirdCore

/// The page for a directory.
struct ListingPage: Sendable {
  let site: WebSite
  let path: WebPath
  let info: FileInfo

  func response(_ request: RequestHead) async throws -> Response {
    let (client, audience): (Client, Audience) = (self.site.client, self.site.audience)
    // The names are useful even if the readers are unknown.
    let access: AccessReport? = try? await client.access(to: self.path.text)
    let isReadOnly: Bool = self.site.isReadOnly || access?.callerMayWrite == false
    let table: FileTable = FileTable(
      directory: self.path, actions: self.site.isReadOnly ? [] : isReadOnly ? [.copy] : [.move, .copy, .remove],
      access: access, links: await .find(around: access?.path ?? self.path.text, client))
    let page: FolderPage = try await FolderReader(client: client, operations: client, path: self.path) {
      audience.lists($0.type)
    }.page(ListingQuery(request.query), for: table)
    let stale: HTML = self.site.notice("This may be out of date, as the folder above cannot be reached.")
    return self.site.page(
      request, self.path.name ?? "Files", Breadcrumbs(self.path).html(),
      JobList(jobs: self.site.jobs.all, returnPath: self.path).html(),
      self.info.isStale ? stale : .none,
      access.map(SharePage.summary) ?? .none, await self.toolbar(access, page.query, isReadOnly: isReadOnly),
      HTML("p", ["class": "hint", "id": "space"], await self.spaceLimit),
      HTML("ul", ["id": "uploads", "aria-live": "polite"]),
      HTML("div", ["id": "listing", "data-changes": "/changes" + self.path.encoded], table.html(page)),
      SubfolderSearch.placeholder(for: page.query.searchText),
      isReadOnly ? .none : HTML("p", ["class": "hint drop-hint"], "Drop files and folders here to upload them."))
  }

  /// The limit on space with the least free space, if there are limits.
  private var spaceLimit: HTML {
    get async {
      let status = try? await self.site.client.statFilesystem(self.path.text)
      let limits = status?.limits.filter { !$0.isCounting } ?? []
      guard let limit = limits.min(by: { $0.availableByteCount < $1.availableByteCount }) else { return .none }
      let scope =
        switch limit.scope {
        case .directory(let path): "in \(path)"
        case .owner(let path): "by files of \(path)"
        }
      let (used, total): (String, String) = (Format.size(limit.usedByteCount), Format.size(limit.byteCountMax))
      return .text(Terminal.escaped("\(used)B of \(total)B used \(scope), including the trash"))
    }
  }

  private func toolbar(_ access: AccessReport?, _ query: ListingQuery, isReadOnly: Bool) async -> HTML {
    let rare: HTML = .all(
      isReadOnly ? .none : self.folderForm, await SharePage.button(for: access, self.site),
      self.site.login == nil ? .none : LinksPage.button(for: self.path))
    // The controls follow their toggle, because a style cannot open it on wide screens in all browsers.
    let more: HTML = .all(
      HTML("details", [:], HTML("summary", ["class": "button"], "More")), HTML("div", ["id": "more"], rare))
    return HTML(
      "section", ["class": "tools", "aria-label": "Tools"],
      isReadOnly ? HTML("span", ["class": "badge"], "Read-only") : self.uploadButton, rare.bytes.isEmpty ? .none : more,
      HTML("div", ["class": "aside"], query.searchForm, HTML("a", ["href": "?removed"], "Trash")))
  }

  private var uploadButton: HTML {
    HTML(
      "label", ["class": "button main"], "Upload files",
      HTML("input", ["type": "file", "multiple": "", "id": "upload", "data-directory": "/files" + self.path.encoded]))
  }

  private var folderForm: HTML {
    .form(
      "make", [self.path],
      HTML(
        "input",
        [
          "name": "name", "required": "", "maxlength": "255", "placeholder": "New folder", "aria-label": "New folder",
        ]), .button("Create"))
  }
}
