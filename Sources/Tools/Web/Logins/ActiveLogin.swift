// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
private import Support
internal import Trust

/// A login that the server has loaded, with its own client.
final class ActiveLogin: Sendable {
  private static let checkInterval: Duration = .seconds(1)
  private static let checkTimeout: Duration = .seconds(2)

  let id: String
  let login: WebLogin
  let person: TreePath
  let site: WebSite
  private let lastCheck: Mutex<(time: ContinuousClock.Instant, isRefused: Bool)?> = Mutex(nil)
  private let end: (stream: AsyncStream<Never>, continuation: AsyncStream<Never>.Continuation) =
    AsyncStream.makeStream()

  init(id: String, login: WebLogin, person: TreePath, site: WebSite) {
    (self.id, self.login, self.person, self.site) = (id, login, person, site)
  }

  /// Runs the client and its jobs until ``stop()`` is called or the task is cancelled.
  func run() async {
    await withDiscardingTaskGroup { group in
      group.addTask { await self.site.client.run() }
      group.addTask { await self.site.jobs.run() }
      group.addTask { await self.site.uploads.run() }
      for await _ in self.end.stream {}
      group.cancelAll()
    }
  }

  func stop() { self.end.continuation.finish() }

  /// Whether the domain has removed the login or its person. False if the domain does not answer: it checks each
  /// operation anyway.
  func isRefusedByDomain() async -> Bool {
    if let last = self.lastCheck.withLock({ $0 }), .now - last.time < Self.checkInterval { return last.isRefused }
    var client = self.site.client
    client.timeout = Self.checkTimeout
    var isRefused = false
    do { _ = try await client.stat("/") } catch { isRefused = (error as? BlocktreeError)?.reason == .credentialRefused }
    self.lastCheck.withLock { $0 = (.now, isRefused) }
    return isRefused
  }
}
