// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import HTTPTypes
internal import HummingbirdCore

/// LOCK and UNLOCK (RFC 4918, 9.10 and 9.11).
extension DAVSite {
  func lock(_ requested: WebPath, _ request: RequestHead, _ body: [UInt8], _ changes: FileChanges) async throws
    -> Response
  {
    let seconds = Self.timeoutSeconds(request.headers["timeout"])
    if body.isEmpty {
      let path: WebPath = try await self.site.names.stored(requested)
      guard let lock = self.site.locks.refresh(changes.locks.tokens, on: path, seconds: seconds) else {
        throw Refusal(.preconditionFailed, "lock-token-matches-request-uri")
      }
      return Self.lockResponse(.ok, lock)
    }
    let wanted = try XMLReader.read(body)
    guard wanted.name == .dav("lockinfo"), wanted.first(.dav("locktype"))?.first(.dav("write")) != nil,
      let scope = wanted.first(.dav("lockscope"))?.elements.first?.name
    else { throw Refusal(.badRequest) }
    let depth = request.headers["depth"]?.lowercased() ?? "infinity"
    guard ["0", "infinity"].contains(depth) else { throw Refusal(.badRequest) }
    let (path, present): (WebPath, FileInfo?) = try await changes.target(requested, .replace, followsLink: true)
    let owner = wanted.first(.dav("owner"))?.innerXML ?? ""
    guard owner.utf8.count <= DAVLocks.ownerByteCountMax else { throw Refusal(.contentTooLarge) }
    if self.site.login != nil, try await !DAVLockRights.mayLock(path, self.client) { throw Refusal(.forbidden) }
    await changes.locks.releaseStaleLocks(at: path)
    let lock = self.site.locks.acquire(
      path, isDeep: depth == "infinity", isShared: scope == .dav("shared"),
      owner: owner, seconds: seconds)
    guard let lock else { throw Refusal(.locked, "no-conflicting-lock") }
    if present == nil {
      // RFC 4918, 7.3: locking a name that does not exist creates an empty file.
      do {
        var changes: FileChanges = changes
        changes.locks.tokens.append(lock.token)
        _ = try await changes.write(changes.planWrite(to: path, .refuse), modified: nil, byteCount: 0) { _ in }
      } catch {
        _ = self.site.locks.release(lock.token, on: path)
        throw error
      }
    }
    var response = Self.lockResponse(present == nil ? .created : .ok, lock)
    if let name = HTTPField.Name("Lock-Token") { response.headers[name] = "<\(lock.token)>" }
    return response
  }

  func unlock(_ path: WebPath, _ request: RequestHead) throws -> Response {
    guard let text = request.headers["lock-token"], text.hasPrefix("<"), text.hasSuffix(">") else {
      throw Refusal(.badRequest)
    }
    guard self.site.locks.release(String(text.dropFirst().dropLast()), on: path) else {
      throw Refusal(.conflict, "lock-token-matches-request-uri")
    }
    return Response(status: .noContent)
  }

  private static func lockResponse(_ status: HTTPResponse.Status, _ lock: DAVLocks.Lock) -> Response {
    .xml(
      status, "<D:prop xmlns:D=\"DAV:\"><D:lockdiscovery>\(Self.activeLockXML(lock))</D:lockdiscovery></D:prop>")
  }

  static func activeLockXML(_ lock: DAVLocks.Lock) -> String {
    let left = max(0, (lock.end - .now) / .seconds(1))
    let scope = lock.isShared ? "shared" : "exclusive"
    return """
      <D:activelock><D:locktype><D:write/></D:locktype><D:lockscope><D:\(scope)/></D:lockscope>\
      <D:depth>\(lock.isDeep ? "infinity" : "0")</D:depth><D:owner>\(lock.owner)</D:owner>\
      <D:timeout>Second-\(Int(left.rounded(.up)))</D:timeout><D:locktoken><D:href>\(lock.token)</D:href></D:locktoken>\
      <D:lockroot><D:href>\(Self.href(lock.path))</D:href></D:lockroot></D:activelock>
      """
  }

  /// Parses `Second-600` or `Infinite, Second-600`; the first valid value counts.
  private static func timeoutSeconds(_ header: String?) -> Int {
    for wish in (header ?? "").split(separator: ",") {
      let wish = wish.drop { $0 == " " }
      if let seconds = Int(wish.dropFirst("Second-".count)), wish.lowercased().hasPrefix("second-") { return seconds }
    }
    return DAVLocks.timeoutSecondsMax
  }
}
