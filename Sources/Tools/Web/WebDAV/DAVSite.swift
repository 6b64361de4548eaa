// SPDX-License-Identifier: Apache-2.0

internal import Trees
internal import BlocktreeClient
internal import HTTPTypes
internal import HummingbirdCore
internal import NIOCore

/// The WebDAV server, classes 1 and 2 (RFC 4918), for file managers.
struct DAVSite: Sendable {
  let site: WebSite
  /// The path of a PROPFIND as the client has spelled it.
  var requestedPath: WebPath = .root
  /// Gets the names on each page of a listing, before the client does.
  var noteListedNames: (@Sendable ([String]) -> Void)?
  var removesOnlyEmptyFolders: Bool = false
  var client: Client { self.site.client }

  static let prefix = "/dav"
  static let xmlByteCountMax = 64 << 10
  private static let readMethods: Set<String> = ["GET", "HEAD", "OPTIONS", "PROPFIND"]
  private static let writeMethods = ["PUT", "DELETE", "MKCOL", "COPY", "MOVE", "PROPPATCH", "LOCK", "UNLOCK"]

  init(_ site: WebSite) { self.site = site }

  /// Why a request was refused.
  struct Refusal: Error {
    var status: HTTPResponse.Status
    /// The violated condition of RFC 4918, 16.
    var condition: String?

    init(_ status: HTTPResponse.Status, _ condition: String? = nil) {
      (self.status, self.condition) = (status, condition)
    }

    /// Nil unless WebDAV has its own answer for the error.
    init?(_ error: BlocktreeError) {
      switch error.reason {
      case .locked: self.init(.locked, "lock-token-submitted")
      case .alreadyExists: self.init(.preconditionFailed)
      case _ where error == ChangeError.parentMissing: self.init(.conflict)
      case _ where error == ChangeError.isDirectory: self.init(.methodNotAllowed)
      default: return nil
      }
    }
  }

  func answer(_ request: RequestHead) async -> RequestHeadResult {
    if request.method == "OPTIONS" { return .response(self.optionsResponse) }
    guard let path = request.webPath(behind: Self.prefix) else {
      // Windows requests the server's root first.
      return .response(
        request.method == "PROPFIND" ? .multiStatus([Self.serverRootXML]) : .plain(.notFound, "Not here."))
    }
    if self.site.isReadOnly, !Self.readMethods.contains(request.method) {
      return .response(.plain(.forbidden, "Nothing can be changed here."))
    }
    if RcloneGuard.applies(to: request) { return await self.site.rcloneGuard.answer(request, on: path, self) }
    return await self.site.failedUploadGuard.answer(request, on: path, self)
  }

  func answer(_ request: RequestHead, on path: WebPath) async -> RequestHeadResult {
    if request.method == "PUT" { return await self.put(path, request) }
    if request.method == "GET" || request.method == "HEAD" {
      return .response(
        await self.withErrorResponses(path) { try await self.get(self.site.names.stored(path), request) })
    }
    return .body { content in
      await self.withErrorResponses(path) {
        let body = try await content.bytes(limit: Self.xmlByteCountMax)
        return try await self.perform(request, on: path, body)
      }
    }
  }

  private func perform(_ request: RequestHead, on path: WebPath, _ body: [UInt8]) async throws -> Response {
    if request.method == "PROPFIND" { return try await self.findProperties(path, request, body) }
    let changes: FileChanges = try await self.changes(for: request, on: path)
    switch request.method {
    case "PROPPATCH": return try await changes.change(path) { try await self.changeProperties($0, shownAs: path, body) }
    case "MKCOL": return try await self.makeCollection(path, body, changes)
    case "DELETE": return try await self.delete(path, request, changes)
    case "COPY", "MOVE": return try await self.copyOrMove(path, request, changes)
    case "LOCK": return try await self.lock(path, request, body, changes)
    case "UNLOCK": return try await self.unlock(self.site.names.stored(path), request)
    default: throw Refusal(.methodNotAllowed)
    }
  }

  /// Converts errors to responses.
  func withErrorResponses(_ path: WebPath, _ body: () async throws -> Response) async -> Response {
    do {
      do { return try await body() } catch let error as BlocktreeError { throw Refusal(error) ?? error }
    } catch let refusal as Refusal {
      guard let condition = refusal.condition else {
        var response = Response.plain(refusal.status, refusal.status.reasonPhrase)
        if refusal.status == .methodNotAllowed { response.headers[.allow] = self.allowedMethods }
        return response
      }
      return .xml(refusal.status, "<D:error xmlns:D=\"DAV:\"><D:\(condition)/></D:error>")
    } catch let error as IncompleteMove {
      return .plain(
        .conflict, "\(error.destinationPath): this was not replaced; what was moved so far is in \(error.copyPath)")
    } catch let error as ReplacedNotTrashed {
      let reason =
        error.hasProtectedContents
        ? "you may not remove everything in it" : "removed files are not kept there; remove it first"
      return .plain(.conflict, "\(error.path): this was not replaced, as \(reason)")
    } catch XMLReader.Fault.limitExceeded {
      return .plain(.badRequest, "The XML has too many elements, attributes or levels, or its names are too long.")
    } catch is XMLReader.Fault {
      return .plain(.badRequest, "The body is not valid XML for this request.")
    } catch {
      return .plain(
        HTTPResponse.Status(PathFailure.cause(of: error)),
        self.site.audience.sentence(for: error, about: path.text, isNew: false))
    }
  }

  private var allowedMethods: String {
    (Self.readMethods.sorted() + (self.site.isReadOnly ? [] : Self.writeMethods)).joined(separator: ", ")
  }

  private var optionsResponse: Response {
    var response = Response(status: .ok)
    for (name, value) in [("DAV", "1, 2"), ("MS-Author-Via", "DAV"), ("Allow", self.allowedMethods)] {
      if let name = HTTPField.Name(name) { response.headers[name] = value }
    }
    return response
  }

  private static let serverRootXML = """
    <D:response><D:href>/</D:href><D:propstat><D:prop><D:resourcetype><D:collection/></D:resourcetype></D:prop>\
    <D:status>HTTP/1.1 200 OK</D:status></D:propstat></D:response>
    """

  // MARK: Files

  private func get(_ path: WebPath, _ request: RequestHead) async throws -> Response {
    guard let place = self.site.transferLimiter.reserveSlot() else { throw Refusal(.serviceUnavailable) }
    let info = try await self.client.stat(path.text)
    guard info.hasContent else { throw Refusal(.methodNotAllowed) }
    var response = try await FileResponse(FileSource(client: self.client, path: path.text), info)
      .response(request, place)
    response.headers[.contentType] = MediaType.forFileManagers(path.name ?? "")
    // If a browser displays the file, it must run no scripts from it.
    response.headers[.contentSecurityPolicy] = "default-src 'none'; sandbox"
    return response
  }

  private func put(_ path: WebPath, _ request: RequestHead) async -> RequestHeadResult {
    guard let place = self.site.transferLimiter.reserveSlot() else {
      return .response(.plain(.serviceUnavailable, "Busy."))
    }
    let changes: FileChanges
    let plan: PlannedWrite
    do {
      // Refuse a partial upload, which would replace the whole file (RFC 9110, 14.5).
      guard request.headers["content-range"] == nil else { throw Refusal(.badRequest) }
      changes = try await self.changes(for: request, on: path)
      plan = try await changes.planWrite(to: path, .replace, if: ChangeCondition(putting: request))
    } catch {
      return .response(await self.withErrorResponses(path) { throw error })
    }
    return .body { content in
      defer { withExtendedLifetime(place) {} }
      return await self.withErrorResponses(path) {
        let modified: Timestamp? = request.modifiedTime
        let file: ChangedFile = try await changes.write(plan, modified: modified, content)
        var response = Response(status: file.isNew ? .created : .noContent, headers: [.eTag: file.info.entityTag])
        if modified != nil, let name = HTTPField.Name("X-OC-MTime") { response.headers[name] = "accepted" }
        return response
      }
    }
  }

  private func makeCollection(_ path: WebPath, _ body: [UInt8], _ changes: FileChanges) async throws -> Response {
    guard body.isEmpty else { throw Refusal(.unsupportedMediaType) }
    do {
      try await changes.makeDirectory(path)
    } catch let error as BlocktreeError where error.reason == .alreadyExists {
      throw Refusal(.methodNotAllowed)
    }
    return Response(status: .created)
  }

  /// RFC 4918, 9.8 and 9.9.
  private func copyOrMove(_ path: WebPath, _ request: RequestHead, _ changes: FileChanges) async throws -> Response {
    guard let text = request.headers["destination"] else { throw Refusal(.badRequest) }
    guard let destination = self.destination(text, request) else { throw Refusal(.badGateway) }
    guard destination != path else { throw Refusal(.forbidden) }
    let conflict: NameConflict = request.headers["overwrite"]?.uppercased() == "F" ? .refuse : .replace
    let file: ChangedFile =
      try await request.method == "MOVE"
      ? changes.move(path, to: destination, conflict)
      : changes.copy(path, to: destination, conflict, withContents: request.headers["depth"] != "0")
    return Response(status: file.isNew ? .created : .noContent)
  }

  private func delete(_ path: WebPath, _ request: RequestHead, _ changes: FileChanges) async throws -> Response {
    let progress: Jobs.Progress = Jobs.Progress()
    do {
      try await changes.remove(
        path, isPermanent: false, onlyEmptyFolder: self.removesOnlyEmptyFolders, if: ChangeCondition(request),
        progress: progress)
    } catch let error where error is PathFailure || progress.count > 0 {
      let failure: PathFailure = error as? PathFailure ?? PathFailure(path: path.text, error: error)
      progress.add(failure: failure)
      return self.partialRemovalResponse(failure, of: path, progress)
    }
    return Response(status: .noContent)
  }

  /// The response for a tree that was removed only in part, with the amount and the reasons.
  private func partialRemovalResponse(_ failure: PathFailure, of path: WebPath, _ progress: Jobs.Progress) -> Response {
    let status = HTTPResponse.Status(failure.error)
    let sentence: String = RemovalReport(progress: progress, audience: self.site.audience).text
    guard let place = WebPath(tree: failure.path ?? path.text), place.names != path.names else {
      return .plain(status, sentence)
    }
    return .multiStatus([
      """
      <D:response><D:href>\(Self.href(place))</D:href><D:status>\(Self.statusLine(status))</D:status>\
      <D:responsedescription>\(XMLElement.escaped(sentence))</D:responsedescription></D:response>
      """
    ])
  }

  // MARK: Paths

  static func href(_ path: WebPath) -> String { Self.prefix + path.encoded }

  static func statusLine(_ status: HTTPResponse.Status) -> String { "HTTP/1.1 \(status.code) \(status.reasonPhrase)" }

  /// The path from a header that contains a path or a URL of this server. Nil for other servers, and for paths that are
  /// not served by WebDAV.
  func destination(_ text: String, _ request: RequestHead) -> WebPath? {
    var target = text[...]
    if let scheme = text.firstRange(of: "://") {
      let rest = text[scheme.upperBound...]
      let slash = rest.firstIndex(of: "/") ?? rest.endIndex
      guard let named = HostAndPort(String(rest[..<slash])),
        let own = request.headers["host"].flatMap({ HostAndPort($0) }),
        named == own
          || named.withoutDefaultPort(of: text[..<scheme.lowerBound]) == own.withoutDefaultPort(of: request.scheme)
      else { return nil }
      target = rest[slash...]
    }
    guard target.hasPrefix(Self.prefix + "/") else { return nil }
    return WebPath(encoded: target.dropFirst(Self.prefix.count))
  }
}

extension Response {
  static func xml(_ status: HTTPResponse.Status, _ text: String) -> Response {
    Response(
      status: status, headers: [.contentType: "application/xml; charset=utf-8"],
      body: ResponseBody(byteBuffer: ByteBuffer(string: "<?xml version=\"1.0\" encoding=\"utf-8\"?>\n" + text)))
  }

  /// - Parameter responses: the elements `D:response`.
  static func multiStatus(_ responses: [String]) -> Response {
    .xml(.multiStatus, "<D:multistatus xmlns:D=\"DAV:\">\(responses.joined())</D:multistatus>")
  }
}
