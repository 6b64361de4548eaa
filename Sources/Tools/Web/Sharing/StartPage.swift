// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import HTTPTypes
internal import HummingbirdCore

/// The page that lists a person's own and shared folders.
struct StartPage: Sendable {
  let site: WebSite

  func response(_ request: RequestHead) async -> Response {
    do {
      let folders: PersonalFolders = try await .find(self.site.client)
      let empty = HTML(
        "p", ["class": "empty"], "You have no folder yet. Ask the owner of a folder to share it with you.")
      return self.site.page(
        request, "Your folders", HTML("h1", [:], "Your folders"),
        folders.own.isEmpty && folders.shared.isEmpty ? empty : .none,
        self.sections(folders),
        HTML("p", ["class": "actions"], HTML("a", ["class": "button", "href": "/files/"], "All files")),
        HTML(
          "p", ["class": "hint"], "In a file manager, connect to ",
          HTML("code", [:], .text("\(request.origin ?? "")\(DAVSite.prefix)/")), " with the same name and password."))
    } catch {
      return self.site.errorPage(error, about: nil, request)
    }
  }

  /// The page for a path that could not be shown: the person's folders below it, or else the error.
  func response(inPlaceOf path: WebPath, after error: any Error, _ request: RequestHead) async -> Response {
    do {
      // The trash can be closed to a person who may list the directory.
      if request.query.contains("removed") { throw error }
      let folders: PersonalFolders = try await .find(below: path, after: error, self.site.client)
      return self.site.page(
        request, path.name ?? "Files", status: .forbidden, Breadcrumbs(path).html(),
        .hint("You may not list this directory, but these folders of yours are below it."), self.sections(folders))
    } catch {
      return self.site.errorPage(error, about: path.text, request)
    }
  }

  private func sections(_ folders: PersonalFolders) -> HTML {
    let missing: [HTML] = folders.unreachable.map {
      HTML("p", ["class": "notice"], "Folders in ", .name($0.text), " may be missing: its storage did not answer.")
    }
    let cards: [HTML] = [("Your own", folders.own), ("Shared", folders.shared)].map { title, folders in
      folders.isEmpty
        ? .none
        : HTML("section", [:], HTML("h2", [:], .text(title)), HTML("ul", ["class": "rows"], folders.map(self.row)))
    }
    return .all(.all(missing), HTML("div", ["class": "cards"], cards))
  }

  private func row(_ folder: PersonalFolders.Folder) -> HTML {
    let name: String = folder.path.names.joined(separator: "/")
    return HTML(
      "li", [:], HTML("a", ["class": "name directory", "href": "/files" + folder.path.encoded], .name(name)),
      folder.info.share.map { HTML("span", ["class": "hint"], self.origin(of: $0)) } ?? .none)
  }

  private func origin(of share: FolderShare) -> HTML {
    func isCaller(_ path: String) -> Bool { self.site.client.profile.person?.utf8.elementsEqual(path.utf8) ?? false }
    if isCaller(share.manager) { return share.isAutomatic ? .none : "by you" }
    let isReader: Bool = share.members.contains { isCaller($0.person) && !$0.mayWrite }
    return .all("by ", .name(share.manager), isReader ? ", read-only" : .none)
  }
}
