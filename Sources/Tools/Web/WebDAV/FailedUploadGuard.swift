// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import HTTPTypes
internal import HummingbirdCore
private import Support

/// Refuses, once, the DELETE with which a client cleans up after a failed upload. The upload has left no partial file,
/// so that DELETE would remove the previous, intact one.
///
/// This guard is for any client. ``RcloneGuard`` does more for clients whose habits are known.
final class FailedUploadGuard: Sendable {
  private let uploads: Mutex<UnconfirmedUploads> = Mutex(UnconfirmedUploads(startedAt: nil))

  /// Clients do not retry after this status.
  static var refusal: Response {
    .plain(.conflict, "Not removed: a failed upload needs no cleanup. To remove it, try again.")
  }

  func answer(_ request: RequestHead, on path: WebPath, _ dav: DAVSite) async -> RequestHeadResult {
    if request.method == "PUT" { return await self.put(request, on: path, dav) }
    // A client that names the version has looked at the file.
    if request.method == "DELETE", request.headers["if-match"] == nil,
      self.uploads.withLock({ $0.takeCleanup(of: path, now: .now) }), await Self.wouldLoseContent(request, path, dav)
    {
      return .response(Self.refusal)
    }
    return await dav.answer(request, on: path)
  }

  private func put(_ request: RequestHead, on path: WebPath, _ dav: DAVSite) async -> RequestHeadResult {
    let begun: ContinuousClock.Instant = .now
    self.uploads.withLock { _ = $0.begin(path, over: nil, now: begun) }
    let finish: @Sendable (Response) -> Response = { response in
      let isStored: Bool = response.status.kind == .successful
      self.uploads.withLock { uploads in
        if isStored { return uploads.forget(path) }
        uploads.end(path, begun: begun, storedTag: nil, now: .now)
      }
      return response
    }
    switch await dav.answer(request, on: path) {
    case .response(let response): return .response(finish(response))
    case .body(let read): return .body { finish(await read($0)) }
    }
  }

  /// False for an empty file, which Finder creates before an upload, and for a removal that fails anyway.
  private static func wouldLoseContent(_ request: RequestHead, _ path: WebPath, _ dav: DAVSite) async -> Bool {
    do {
      let stored: WebPath = try await dav.site.names.stored(path)
      guard let info = try await dav.client.statIfExists(stored), info.type == .directory || info.size > 0 else {
        return false
      }
      try await dav.changes(for: request, on: path).locks.requireUnlocked(
        DAVLocks.Change(to: stored, changesName: true))
      return true
    } catch {
      return (error as? BlocktreeError)?.reason != .locked
    }
  }
}
