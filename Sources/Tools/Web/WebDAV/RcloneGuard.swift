// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import HTTPTypes
internal import HummingbirdCore
private import Synchronization

/// Applies ``RcloneUploads`` and ``RcloneSpellings`` to requests.
///
/// Other programs mean their DELETE: Finder removes its own empty file.
final class RcloneGuard: Sendable {
  private static let refusalStatuses: [HTTPResponse.Status] = [.preconditionFailed, .locked, .insufficientStorage]

  private let uploads: Mutex<RcloneUploads> = Mutex(RcloneUploads(now: .now))
  private let spellings: Mutex<RcloneSpellings> = Mutex(RcloneSpellings())

  func answer(_ request: RequestHead, on path: WebPath, _ dav: DAVSite) async -> RequestHeadResult {
    guard request.headers["user-agent"]?.hasPrefix("rclone/") == true else {
      return await dav.answer(request, on: path)
    }
    switch request.method {
    case "PUT": return await self.put(request, on: path, dav)
    case "PROPFIND": return await self.list(request, on: path, dav)
    case "GET": self.uploads.withLock { $0.noteDownload(of: path) }
    case "DELETE" where self.uploads.withLock({ $0.takeCleanup(of: path, now: .now) }):
      // rclone does not repeat the request after this status.
      return .response(.plain(.conflict, "Not removed: a failed upload needs no cleanup. To remove it, try again."))
    case "DELETE":
      guard await self.mayBeMoveOntoItself(path, dav.site) else { break }
      return .response(
        .plain(.conflict, "Not removed: two Unicode forms name this one folder. Use one form, and wait five minutes."))
    default: break
    }
    return await dav.answer(request, on: path)
  }

  private func mayBeMoveOntoItself(_ path: WebPath, _ site: WebSite) async -> Bool {
    let pairs: [(WebPath, WebPath)] = self.spellings.withLock { $0.noteRemoval(of: path, now: .now) }
    for (one, other) in pairs {
      guard let first = try? await site.names.stored(one), let second = try? await site.names.stored(other),
        first != second
      else { return true }
    }
    return false
  }

  private func list(_ request: RequestHead, on path: WebPath, _ dav: DAVSite) async -> RequestHeadResult {
    let result: RequestHeadResult = await dav.answer(request, on: path)
    guard case .body(let read) = result else { return result }
    return .body { content in
      let response: Response = await read(content)
      if response.status.kind == .successful { self.spellings.withLock { $0.noteListing(of: path, now: .now) } }
      // Check afterwards, to notice each save that the response can show.
      let mayShowLaterSave: Bool = await self.mayHaveLaterSave(at: path, dav.site)
      self.uploads.withLock { $0.noteListing(of: path, mayShowLaterSave: mayShowLaterSave, now: .now) }
      return response
    }
  }

  private func mayHaveLaterSave(at path: WebPath, _ site: WebSite) async -> Bool {
    guard let tag = self.uploads.withLock({ $0.uncheckedTag(of: path) }) else { return false }
    guard let info = try? await site.client.stat(site.names.stored(path).text) else { return true }
    return EntityTag(tag)?.namesContent(of: info) != true
  }

  private func put(_ request: RequestHead, on path: WebPath, _ dav: DAVSite) async -> RequestHeadResult {
    let present: RcloneUploads.Version? = try? await Self.version(at: path, dav.site)
    let begun: ContinuousClock.Instant = .now
    // A first attempt must not replace a save that arrives during the upload.
    let required: RcloneUploads.Version? =
      self.uploads.withLock { $0.begin(path, over: present, now: begun) } ?? present
    var request: RequestHead = request
    let addsCondition: Bool = required != nil && ChangeCondition(putting: request) == .none
    if addsCondition, let required {
      switch required {
      case .absent: request.headers["if-none-match"] = "*"
      case .tagged(let tag): request.headers["if-match"] = tag
      }
    }
    let finish: @Sendable (Response) -> Response = { response in
      let tag: String? = response.status.kind == .successful ? response.headers[.eTag] : nil
      self.uploads.withLock { $0.end(path, begun: begun, storedTag: tag, now: .now) }
      if Self.refusalStatuses.contains(response.status) {
        self.uploads.withLock { $0.noteRefusal(of: path, now: .now) }
      }
      guard addsCondition, response.status == .preconditionFailed else { return response }
      return .plain(.preconditionFailed, "The file has changed since your upload began. Download or rename it first.")
    }
    switch await dav.answer(request, on: path) {
    case .response(let response): return .response(finish(response))
    case .body(let read): return .body { finish(await read($0)) }
    }
  }

  /// Throws for a symbolic link without a target, which no condition can describe.
  private static func version(at path: WebPath, _ site: WebSite) async throws -> RcloneUploads.Version {
    let stored: WebPath = try await site.names.stored(path)
    guard var info = try await site.client.statIfExists(stored, followsLink: false) else { return .absent }
    if info.type == .symbolicLink { info = try await site.client.stat(stored.text) }
    return .tagged(info.entityTag)
  }
}
