// SPDX-License-Identifier: Apache-2.0

internal import Trees
internal import BlocktreeClient
internal import HTTPTypes
internal import HummingbirdCore
internal import NIOCore

/// The WebDAV server, classes 1 and 2 (RFC 4918), for file managers.
struct DAVSite: Sendable {
  let site: WebSite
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
    if request.method == "PUT" { return await self.put(path, request) }
    if request.method == "GET" || request.method == "HEAD" {
      return .response(await self.withErrorResponses(path) { try await self.get(path, request) })
    }
    return .body { content in
      await self.withErrorResponses(path) {
        let body = try await content.bytes(limit: Self.xmlByteCountMax)
        return try await self.perform(request, on: path, body)
      }
    }
  }

  private func perform(_ request: RequestHead, on path: WebPath, _ body: [UInt8]) async throws -> Response {
    if !Self.readMethods.contains(request.method) { try await self.requireHTTPPreconditions(of: request, on: path) }
    switch request.method {
    case "PROPFIND": return try await self.findProperties(path, request, body)
    case "PROPPATCH": return try await self.changeProperties(path, request, body)
    case "MKCOL": return try await self.makeCollection(path, request, body)
    case "DELETE": return try await self.delete(path, request)
    case "COPY", "MOVE": return try await self.copyOrMove(path, request, isMove: request.method == "MOVE")
    case "LOCK": return try await self.lock(path, request, body)
    case "UNLOCK": return try self.unlock(path, request)
    default: throw Refusal(.methodNotAllowed)
    }
  }

  /// Converts errors to responses.
  func withErrorResponses(_ path: WebPath, _ body: () async throws -> Response) async -> Response {
    do {
      return try await body()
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
    } catch is XMLReader.Fault {
      return .plain(.badRequest, "The body is not valid XML for this request.")
    } catch {
      return .plain(
        HTTPResponse.Status(PathFailure.cause(of: error)),
        ErrorText.sentence(for: error, about: path.text, isNew: false))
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
    var response = try await FileResponse(self.client, path.text, info).response(request, place)
    response.headers[.contentType] = MediaType.forFileManagers(path.name ?? "")
    // If a browser displays the file, it must run no scripts from it.
    response.headers[.contentSecurityPolicy] = "default-src 'none'; sandbox"
    return response
  }

  /// Whether the process can check the condition at the moment of writing. Processes of an earlier release cannot; then
  /// the condition is checked before.
  private func supportsConditionalWrite(
    _ writing: ChangeCondition.ConditionalWrite, over former: FileInfo?, _ path: WebPath
  ) async -> Bool {
    guard case .replacingUnchanged = writing, let former else { return true }
    return await self.client.supportsConditionalWrite(to: path.text, over: former.id)
  }

  private func put(_ path: WebPath, _ request: RequestHead) async -> RequestHeadResult {
    guard let place = self.site.transferLimiter.reserveSlot() else {
      return .response(.plain(.serviceUnavailable, "Busy."))
    }
    let former: FileInfo?
    let writing: ChangeCondition.ConditionalWrite
    do {
      // Refuse a partial upload, which would replace the whole file (RFC 9110, 14.5).
      guard request.headers["content-range"] == nil else { throw Refusal(.badRequest) }
      former = try await self.statIfExists(path)
      guard former?.type != .directory else { throw Refusal(.methodNotAllowed) }
      if former == nil { try await self.requireParent(of: path) }
      let condition = ChangeCondition(putting: request)
      guard let judged = condition.permittedWrite(over: former) else { throw Refusal(.preconditionFailed) }
      let canJudge = await self.supportsConditionalWrite(judged, over: former, path)
      guard canJudge || condition.holds(for: former) else { throw Refusal(.preconditionFailed) }
      writing = canJudge ? judged : .replacing
      if former == nil {
        try await self.requireUnlocked(request, toMakeOrRemove: path)
      } else {
        try await self.requireUnlocked(request, toChange: path)
      }
    } catch {
      return .response(await self.withErrorResponses(path) { throw error })
    }
    let isNew = former == nil
    // Some copying programs send the original's modification time.
    let modified = request.headers["x-oc-mtime"].flatMap { Int64($0) }.map { Timestamp(seconds: $0, fraction: 0) }
    let tokens = request.headers["if"].flatMap(IfHeader.init)?.claimedLockTokens ?? []
    return .body { content in
      defer { withExtendedLifetime(place) {} }
      return await self.withErrorResponses(path) {
        let info: FileInfo
        let change = DAVLocks.Change(to: path)
        defer { self.site.locks.end(change) }
        // Another client may have locked and read the file during the upload.
        let requireStillUnlocked = { @Sendable in
          if !self.site.locks.begin(change, with: tokens) { throw Refusal(.locked, "lock-token-submitted") }
        }
        do {
          let write = { (mode: FileMode) in
            try await self.client.write(
              content, to: path.text, writing, mode: mode, modified: modified, willStore: requireStillUnlocked)
          }
          // The mode counts only if the file is removed meanwhile. Then the new one must not be more open.
          info =
            try await isNew
            ? self.makeInheritingAccess(path, write) : write(former?.initialCopyMode ?? 0o644)
        } catch let error as BlocktreeError where writing == .creating && error.reason == .alreadyExists {
          // Another client has created the file meanwhile.
          throw Refusal(.preconditionFailed)
        }
        var response = Response(status: isNew ? .created : .noContent, headers: [.eTag: info.entityTag])
        if modified != nil, let name = HTTPField.Name("X-OC-MTime") { response.headers[name] = "accepted" }
        return response
      }
    }
  }

  private func makeCollection(_ path: WebPath, _ request: RequestHead, _ body: [UInt8]) async throws -> Response {
    guard body.isEmpty else { throw Refusal(.unsupportedMediaType) }
    guard try await self.statIfExists(path, followsLink: false) == nil else { throw Refusal(.methodNotAllowed) }
    try await self.requireParent(of: path)
    try await self.requireUnlocked(request, toMakeOrRemove: path)
    try await self.client.makeDirectory(path.text)
    return Response(status: .created)
  }

  private func delete(_ path: WebPath, _ request: RequestHead) async throws -> Response {
    guard path.name != nil else { throw Refusal(.forbidden) }
    guard let info = try await self.statIfExists(path, followsLink: false) else { throw Refusal(.notFound) }
    try await self.requireUnlocked(request, toMakeOrRemove: path, isDeep: true)
    let condition = ChangeCondition(request)
    if condition != .none, info.type == .file {
      guard condition.holds(for: info) else { throw Refusal(.preconditionFailed) }
      // Check the version once more in the removal itself.
      try await ShorteningRemoval(client: self.client).discard(RemotePath(text: path.text), ifStill: info)
    } else if let failure = await self.site.trees.remove(path, isPermanent: false) {
      return self.partialRemovalResponse(failure, of: path)
    }
    self.site.locks.removeLocks(atOrBelow: path)
    self.site.formerFiles.add(info, at: path)
    return Response(status: .noContent)
  }

  /// The response for a tree that was removed only in part, with the reason.
  func partialRemovalResponse(_ failure: PathFailure, of path: WebPath) -> Response {
    let status = HTTPResponse.Status(failure.error)
    let sentence = ErrorText.sentence(for: failure)
    guard let place = WebPath(tree: failure.path), place != path else { return .plain(status, sentence) }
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
      guard rest[..<slash].lowercased() == request.headers["host"]?.lowercased() else { return nil }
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
