// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import HTTPTypes
internal import HummingbirdCore
internal import NIOCore

/// The site's pages, downloads, uploads and changes of files.
struct FilesSite: Sendable {
  let site: WebSite

  init(_ site: WebSite) { self.site = site }

  /// Nil if the request is not for this part of the site.
  func answer(_ request: RequestHead) async -> RequestHeadResult? {
    if let path = request.webPath(behind: "/files") {
      switch request.method {
      case "GET", "HEAD": return .response(await self.responseToGet(path, request))
      case "PUT": return await self.upload(to: path, request)
      default:
        var response = Response.plain(.methodNotAllowed, "This cannot be done here.")
        response.headers[.allow] = "GET, HEAD, PUT"
        return .response(response)
      }
    }
    if let answer = await SelectionSite(site: self.site, request: request).answer() { return answer }
    guard request.method == "GET" || request.method == "HEAD" else { return nil }
    if let path = request.webPath(behind: "/raw") { return .response(await self.fileContent(of: path, request)) }
    if let path = request.webPath(behind: "/changes") {
      return .response(await DirectoryChanges(self.site, path).response(request))
    }
    return nil
  }

  // MARK: Pages

  private func responseToGet(_ path: WebPath, _ request: RequestHead) async -> Response {
    do {
      let path: WebPath = try await self.site.names.stored(path)
      let info = try await self.site.client.stat(path.text)
      if info.type == .directory, request.query.contains("removed") {
        return try await RemovedFilesPage(site: self.site, path: path).response(request)
      }
      if info.type == .directory, let text = request.query["below"] {
        return SubfolderSearch(site: self.site, path: path).response(for: text, request)
      }
      if info.type == .directory, request.query.contains("size") {
        return FolderSize(site: self.site, path: path).response(request)
      }
      if info.type == .directory, request.query.contains("share") {
        return try await SharePage(site: self.site, path: path).response(request)
      }
      if info.type == .directory, !request.query.contains("about") {
        return try await ListingPage(site: self.site, path: path, info: info).response(request)
      }
      if info.type == .file, request.query.contains("versions") {
        return try await VersionsPage(site: self.site, path: path).response(request)
      }
      return await FilePage(site: self.site, path: path, info: info).response(request)
    } catch {
      if request.query.contains(TrashLink.queryMark), LookupFailure(error) != .unknown {
        return .redirect(to: TrashLink.everywhere)
      }
      return await StartPage(site: self.site).response(inPlaceOf: path, after: error, request)
    }
  }

  // MARK: Contents

  private var busyResponse: Response {
    .plain(.serviceUnavailable, "Too many files are being transferred; try again in a moment.")
  }

  private func fileContent(of path: WebPath, _ request: RequestHead) async -> Response {
    let limiter: TransferLimiter = request.isForThumbnail ? self.site.thumbnailLimiter : self.site.transferLimiter
    guard let slot = limiter.reserveSlot() else { return self.busyResponse }
    do {
      let path: WebPath = try await self.site.names.stored(path)
      let info = try await self.site.client.stat(path.text)
      guard info.hasContent else {
        throw BlocktreeError(code: .failedPrecondition, reason: .wrongType, message: "This is not a file.")
      }
      return try await FileResponse(FileSource(client: self.site.client, path: path.text), info)
        .download(path, request, slot)
    } catch {
      return self.site.errorPage(error, about: path.text, request)
    }
  }

  // MARK: Uploads

  /// Answers with a plain sentence, because the page's script sends these requests.
  private func upload(to path: WebPath, _ request: RequestHead) async -> RequestHeadResult {
    guard path.name != nil, !path.meansDirectory else {
      return .response(.plain(.badRequest, "A file needs a name."))
    }
    guard let slot = self.site.transferLimiter.reserveSlot() else { return .response(self.busyResponse) }
    let plan: PlannedWrite
    do { plan = try await self.site.changes.planWrite(to: path, .replace, if: ChangeCondition(request)) } catch {
      return .response(self.refusal(ofUploadTo: path, error))
    }
    return .body { content in
      defer { withExtendedLifetime(slot) {} }
      do {
        _ = try await self.site.changes.write(plan, modified: request.modifiedTime, content)
        return .plain(.created, "stored")
      } catch {
        return self.refusal(ofUploadTo: path, error)
      }
    }
  }

  private func refusal(ofUploadTo path: WebPath, _ error: any Error) -> Response {
    let status: HTTPResponse.Status =
      (error as? BlocktreeError)?.reason == .alreadyExists ? .preconditionFailed : HTTPResponse.Status(error)
    return .plain(status, self.site.audience.sentence(for: error, about: path.text, isNew: true))
  }
}
