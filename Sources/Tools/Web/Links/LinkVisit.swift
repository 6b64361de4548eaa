// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import HTTPTypes
internal import HummingbirdCore
internal import NIOCore
private import Support

/// One request through a link. The domain finds each file, and the visit reads only the file with that id. So a name
/// that becomes a symbolic link meanwhile leads nowhere.
struct LinkVisit: Sendable {
  /// A login of the link's maker.
  let client: Client
  let names: NameLookup
  let transfers: TransferLimiter
  /// Counts the request for its source, until its download has ended.
  let visitorSlot: TransferLimiter.Slot
  let token: WebLinkToken
  /// The link's own target.
  let top: LinkedFile

  private static let recheckInterval: Duration = .seconds(1)

  /// - Parameter selection: the files that a form asks for, by their paths within the link.
  func response(for inner: WebPath, selection: Selection?, _ request: RequestHead) async throws -> Response {
    guard let slot = self.transfers.reserveSlot(), let topPath = WebPath(tree: self.top.link.path) else {
      return LinkVisitorPage.unavailable
    }
    defer { withExtendedLifetime(slot) {} }
    var inner: WebPath = inner
    var file: PathAndFileID
    do {
      file = inner.names.isEmpty ? self.top.reference : try await self.find(inner)
    } catch let error as BlocktreeError where error.code == .notFound {
      // The name may be stored in another Unicode form.
      let stored: WebPath = try await self.names.stored(WebPath(names: topPath.names + inner.names))
      inner = WebPath(names: stored.names.suffix(inner.names.count))
      file = try await self.find(inner)
    }
    return try await FileSource.followingReplacements(of: file, find: { try await self.find(inner) }) {
      try await self.response(for: $0, at: inner, in: topPath, selection: selection, request, slot)
    }
  }

  private func response(
    for file: PathAndFileID, at inner: WebPath, in topPath: WebPath, selection: Selection?, _ request: RequestHead,
    _ slot: TransferLimiter.Slot
  ) async throws -> Response {
    let path = WebPath(names: topPath.names + inner.names)
    let info: FileInfo = try await self.client.at(file).stat(path.text, followsLink: false)
    let page = LinkVisitorPage(token: self.token, link: self.top.link, topName: topPath.name ?? "Files", inner: inner)
    if info.type == .file {
      // A browser gets a page for a link to a file. Otherwise it would go on showing the password form, or nothing.
      if inner.names.isEmpty, request.acceptsPages,
        !["save", "open", "preview"].contains(where: request.query.contains)
      {
        return page.file(info)
      }
      let source: FileSource = FileSource(client: self.client, path: path.text, linkedID: info.id)
      return self.endingWithLink(try await FileResponse(source, info).download(path, request, slot), inner)
    }
    // The slot of a thumbnail does not cover an archive or a listing.
    if request.isForThumbnail { return LinkVisitorPage.notFound }
    if request.query.contains("archive") {
      return self.endingWithLink(
        LinkDownload(client: self.client, token: self.token, top: topPath).tar(of: inner, slot), inner)
    }
    if request.query.contains("zip") {
      let download: LinkDownload = LinkDownload(client: self.client, token: self.token, top: topPath)
      return self.endingWithLink(try await download.response(selection ?? Selection([inner]), request, slot), inner)
    }
    let table: FileTable = FileTable(directory: inner, linkAddress: self.token.urlPath)
    let entries: FolderPage = try await FolderReader(client: self.client, operations: self.client.at(file), path: path)
    {
      $0.isOpenedByLinks
    }.page(ListingQuery(request.query), for: table)
    return page.listing(entries, in: table)
  }

  private func find(_ inner: WebPath) async throws -> PathAndFileID {
    try await self.client.openWebLink(self.token, innerPath: inner.text).reference
  }

  /// The link has stopped leading to a file that is being sent. Archives go on after errors of the domain, but not
  /// after this one.
  private struct LinkEnded: Error {}

  private final class LastCheck: Sendable {
    let time: Mutex<ContinuousClock.Instant> = Mutex(.now)
  }

  /// Breaks a download off when the link no longer leads to its path.
  private func endingWithLink(_ response: Response, _ inner: WebPath) -> Response {
    guard response.status.kind == .successful else { return response }
    let lastCheck = LastCheck()
    let checked: ResponseBody = response.body.map { buffer in
      if lastCheck.time.withLock({ $0.duration(to: .now) }) >= Self.recheckInterval {
        guard (try? await self.find(inner)) != nil else { throw LinkEnded() }
        lastCheck.time.withLock { $0 = .now }
      }
      return buffer
    }
    let body = ResponseBody(contentLength: response.body.contentLength) { writer in
      defer { withExtendedLifetime(self.visitorSlot) {} }
      try await checked.write(writer)
    }
    return Response(status: response.status, headers: response.headers, body: body)
  }
}

extension DirectoryEntry {
  /// False for symbolic links and credentials.
  var isOpenedByLinks: Bool { self.type == .file || self.type == .directory }
}
