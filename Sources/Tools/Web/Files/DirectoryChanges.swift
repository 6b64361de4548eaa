// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
private import HTTPTypes
internal import HummingbirdCore
internal import Support

/// Answers the page's script when it must load a directory again.
struct DirectoryChanges: Sendable {
  /// The longest time until an answer. A stopping server waits for the request, and a closed page keeps its watch, for
  /// at most this long.
  private static let waitMax = Duration.seconds(20)

  /// Thrown to end the watch.
  private struct StopWatching: Error {}

  /// The latest report of the watch, for the answer.
  private final class LatestWatchReport: Sendable {
    let report: Mutex<(position: WatchPosition?, hasChanged: Bool)>

    init(_ position: WatchPosition?) { report = Mutex((position, position == nil)) }
  }

  private let site: WebSite
  private let path: WebPath

  init(_ site: WebSite, _ path: WebPath) { (self.site, self.path) = (site, path) }

  /// Answers when the directory has changed since the position in the query, or after a timeout. Without a position,
  /// answers at once.
  ///
  /// The answer is a word, `changed` or `same`, and the position for the next request.
  func response(_ request: RequestHead) async -> Response {
    let text = request.query["after"] ?? ""
    let position = WatchPosition(text)
    guard position != nil || text.isEmpty else { return .plain(.badRequest, "The position is malformed.") }
    let latest = LatestWatchReport(position)
    do {
      try await race {
        try await self.site.client.watch(self.path.text, after: position) { report in
          let hasChanged = latest.report.withLock {
            $0 = (report.position, $0.hasChanged || !report.events.isEmpty)
            return $0.hasChanged
          }
          if hasChanged { throw StopWatching() }
        }
      } against: {
        try await Task.sleep(for: Self.waitMax)
      }
    } catch is StopWatching {
    } catch {
      return self.site.errorPage(error, about: self.path.text, request)
    }
    let (next, hasChanged) = latest.report.withLock { $0 }
    var response = Response.plain(.ok, "\(hasChanged ? "changed" : "same") \(next?.description ?? "")")
    response.headers[.cacheControl] = "no-store"
    return response
  }
}
