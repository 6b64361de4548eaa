// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import HTTPTypes
internal import HummingbirdCore
private import Support

/// Applies ``UnconfirmedUploads``, ``RcloneAnnouncements`` and ``RcloneSpellings`` to requests.
final class RcloneGuard: Sendable {
  /// Has nil for a free name.
  private typealias Lookup = Result<FileInfo?, any Error>

  private static let refusalStatuses: [HTTPResponse.Status] = [.preconditionFailed, .locked, .insufficientStorage]
  private static let emptyFolderCountMax: Int = 4_096
  private static let emptyFolderLifetime: Duration = .seconds(300)

  private let uploads: Mutex<UnconfirmedUploads> = Mutex(UnconfirmedUploads(startedAt: .now))
  private let announcements: Mutex<RcloneAnnouncements> = Mutex(RcloneAnnouncements())
  private let spellings: Mutex<RcloneSpellings> = Mutex(RcloneSpellings())
  /// When folders were listed as empty. Only that listing tells the DELETE of `rmdir` from the DELETE of `purge`.
  private let emptyFolders: Mutex<ApproximateLRUCache<[String], ContinuousClock.Instant>> = Mutex(
    .init(bytesMax: RcloneGuard.emptyFolderCountMax))

  static func applies(to request: RequestHead) -> Bool {
    request.headers["user-agent"]?.hasPrefix(KnownNames.rcloneUserAgent) == true
  }

  func answer(_ request: RequestHead, on path: WebPath, _ dav: DAVSite) async -> RequestHeadResult {
    switch request.method {
    case "PUT": return await self.put(request, on: path, dav)
    case "DELETE": return await self.remove(request, on: path, dav)
    case "PROPFIND": return await self.list(request, on: path, dav)
    case "MKCOL": return await self.makeFolder(request, on: path, dav)
    case "GET": self.uploads.withLock { $0.noteDownload(of: path) }
    case "COPY", "MOVE":
      guard let text = request.headers["destination"], let target = dav.destination(text, request) else { break }
      self.announcements.withLock { $0.noteArrival(at: target) }
    default: break
    }
    return await dav.answer(request, on: path)
  }

  private func makeFolder(_ request: RequestHead, on path: WebPath, _ dav: DAVSite) async -> RequestHeadResult {
    let result: RequestHeadResult = await dav.answer(request, on: path)
    guard case .body(let read) = result else { return result }
    return .body { content in
      let response: Response = await read(content)
      // rclone takes both for an existing folder. A new one has no file to lose.
      if response.status == .methodNotAllowed || response.status == .locked {
        self.announcements.withLock { $0.add(path, now: .now) }
      }
      return response
    }
  }

  private func remove(_ request: RequestHead, on path: WebPath, _ dav: DAVSite) async -> RequestHeadResult {
    if self.uploads.withLock({ $0.takeCleanup(of: path, now: .now) })
      || self.announcements.withLock({ $0.takeCleanup(of: path, now: .now) })
    {
      return .response(FailedUploadGuard.refusal)
    }
    if await self.mayBeMoveOntoItself(path, dav.site) {
      return .response(
        .plain(.conflict, "Not removed: two Unicode forms name this one folder. Use one form, and wait five minutes."))
    }
    let listed: ContinuousClock.Instant? = self.emptyFolders.withLock { $0.value(for: path.names) }
    self.forgetEmptyFolder(path)
    let wasEmpty: Bool = listed.map { ContinuousClock.now - $0 < Self.emptyFolderLifetime } ?? false
    var dav: DAVSite = dav
    dav.removesOnlyEmptyFolders = path.meansDirectory && wasEmpty
    return await dav.answer(request, on: path)
  }

  private func forgetEmptyFolder(_ path: WebPath) { self.emptyFolders.withLock { $0.remove(path.names) } }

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
    var lister: DAVSite = dav
    self.forgetEmptyFolder(path)
    if path.meansDirectory, request.headers["depth"] == "1" {
      self.emptyFolders.withLock { $0.insert(ContinuousClock.now, for: path.names, byteCount: 1) }
      lister.noteListedNames = { names in if !names.isEmpty { self.forgetEmptyFolder(path) } }
    }
    let result: RequestHeadResult = await lister.answer(request, on: path)
    guard case .body(let read) = result else { return result }
    return .body { content in
      let response: Response = await read(content)
      if response.status.kind == .successful { self.spellings.withLock { $0.noteListing(of: path, now: .now) } }
      if response.status == .notFound { self.forgetEmptyFolder(path) }
      self.announcements.withLock { $0.noteListing(of: path) }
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
    self.announcements.withLock { $0.noteArrival(at: path) }
    let file: Lookup = await Self.file(at: path, dav.site)
    var present: UnconfirmedUploads.Version?
    if case .success(let info) = file { present = info.map { .tagged($0.entityTag) } ?? .absent }
    let begun: ContinuousClock.Instant = .now
    // A first attempt must not replace a save that arrives during the upload.
    let required: UnconfirmedUploads.Version? =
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

  /// Fails for a symbolic link without a target, which no condition can describe.
  private static func file(at path: WebPath, _ site: WebSite) async -> Lookup {
    do {
      let stored: WebPath = try await site.names.stored(path)
      let info: FileInfo? = try await site.client.statIfExists(stored, followsLink: false)
      return .success(try await info?.type == .symbolicLink ? site.client.stat(stored.text) : info)
    } catch {
      return .failure(error)
    }
  }
}
