// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import FoundationEssentials
internal import GRPCCore
internal import Support
internal import SwiftProtobuf
internal import Transport

extension Client {
  private static let watchBackoff: Backoff = Backoff(from: .milliseconds(100), to: .seconds(4))

  /// Reports changes of a file, or of a directory and the names in it.
  ///
  /// ```swift
  /// try await client.watch("/inbox") { report in
  ///   for event in report.events where event.kind == .created { print(event.path) }
  /// }
  /// ```
  ///
  /// The first call of `body` has no events: from then on, all changes are reported. If the connection is lost, the
  /// watch retries without a time limit, and continues at any process that serves the path. If it cannot tell what has
  /// changed meanwhile, it reports ``WatchEvent/Kind/names`` or ``WatchEvent/Kind/lost``. Some changes can be reported
  /// twice.
  ///
  /// The watch follows its path. After a swap of a symbolic link or directory, it reports ``WatchEvent/Kind/changed``
  /// for a file or ``WatchEvent/Kind/lost`` for a directory. A watch of a file continues after its removal. If a
  /// watched directory is gone for two seconds, the call returns, or throws ``BlocktreeError/Reason/notFound`` after a
  /// lost connection. To end a watch, cancel the task.
  ///
  /// - Parameters:
  ///   - path: the caller must be permitted to list the directory, or to know about the file.
  ///   - recursive: whether to watch everything below the directory, up to 200,000 names.
  ///   - acceptsAbsence: whether to wait while the path does not exist, instead of failing or returning.
  ///   - position: the last position of an earlier watch of the same path, to continue there.
  ///   - body: called with the changes. While it runs, further changes are collected. Its errors end the watch.
  public func watch(
    _ path: String, recursive: Bool = false, acceptsAbsence: Bool = false, after position: WatchPosition? = nil,
    _ body: @Sendable @escaping (WatchEvents) async throws -> Void
  ) async throws {
    var request: Blocktree_V1_WatchRequest = .init()
    (request.path, request.recursive, request.position) = (
      try self.treePath(path), recursive, Data(position?.bytes ?? [])
    )
    request.acceptsAbsence = acceptsAbsence
    try await self.watch(request) { message in
      let report: WatchEvents = try WatchEvents(message)
      // The caller's code may compute for long, which must not delay the connection.
      try await withTaskExecutorPreference(globalConcurrentExecutor) { try await body(report) }
    }
  }

  /// Watches with the schema's messages.
  func watch(
    _ request: Blocktree_V1_WatchRequest, _ body: @Sendable @escaping (Blocktree_V1_WatchResponse) async throws -> Void
  ) async throws {
    let progress = WatchProgress(request.position)
    var backoff = Self.watchBackoff
    while true {
      do {
        if try await self.watchOnce(request, progress, body) { return }
      } catch {
        // Errors of `body` belong to the caller.
        if let bodyError = progress.state.withLock({ $0.bodyError }) { throw bodyError }
        try Task.checkCancellation()
        let failure = try BlocktreeError(thrown: error)
        let (hasBegun, hasAdvanced) = progress.state.withLock { state in
          defer { state.hasAdvanced = false }
          return (state.hasBegun, state.hasAdvanced)
        }
        // After a drain, the site sends the watch back to the cluster that once sent it there. That is not a loop.
        if failure.reason == .redirected, progress.takeRedirectRetry() { continue }
        guard hasBegun, failure.isTransient || failure.code == .deadlineExceeded else { throw failure }
        if hasAdvanced { backoff.reset() }
        try await backoff.sleep()
      }
    }
  }

  /// Watches until the connection breaks.
  ///
  /// - Returns: true at the end of the watch; false if the path must be resolved again.
  private func watchOnce(
    _ original: Blocktree_V1_WatchRequest, _ progress: WatchProgress,
    _ body: @Sendable @escaping (Blocktree_V1_WatchResponse) async throws -> Void
  ) async throws -> Bool {
    let path: String = original.path
    let hasReported: Flag = Flag()
    return try await self.core.performRouted(path, timeout: nil, isMutation: false) { attempt in
      let (asked, cluster) = (attempt.path, attempt.cluster)
      let isReplayable: () -> Bool = { progress.state.withLock { $0.bodyError == nil } }
      return try await attempt.call(isReplayable: isReplayable) { connection, options in
        // A symbolic link in another cluster has led here, and may have changed during the break.
        if asked != path, hasReported.isSet { return false }
        let request = progress.state.withLock { state in
          var request: Blocktree_V1_WatchRequest = original
          (request.path, request.position) = (asked, state.position)
          return request
        }
        try await cluster.shared.lanes.run(near: connection) { connection in
          try await connection.filesystem.watch(request, options: options) { response in
            var messages = response.messages.makeAsyncIterator()
            guard let first = try await messages.next(isolation: #isolation) else { return }
            try await progress.handle(first, at: asked, insteadOf: path, body)
            hasReported.set()
            // From now on, the process answers only when something changes.
            try await cluster.withPeriodicHealthChecks(over: connection) {
              while let message = try await messages.next(isolation: #isolation) {
                try await progress.handle(message, at: asked, insteadOf: path, body)
              }
            }
          }
        }
        return true
      }
    }
  }
}

/// The state of a watch, which continues over several connections.
private final class WatchProgress: Sendable {
  struct State {
    var position: Data
    /// Whether a process has answered.
    var hasBegun = false
    /// Whether a process has answered since the last break.
    var hasAdvanced = false
    /// Whether a process has answered since the last redirect that led nowhere.
    var mayRetryRedirect: Bool = false
    /// The error of the caller's own code.
    var bodyError: (any Error)?
  }

  let state: Mutex<State>

  init(_ position: Data) { self.state = Mutex(State(position: position)) }

  /// Allows one retry after each answer, so that a real loop of redirects still ends the watch.
  func takeRedirectRetry() -> Bool {
    self.state.withLock { state in
      defer { state.mayRetryRedirect = false }
      return state.mayRetryRedirect
    }
  }

  /// Calls `body` with the changes, and stores their position.
  ///
  /// - Parameters:
  ///   - asked: the path in the request, if a symbolic link has led to another cluster.
  ///   - path: the path that the caller knows.
  func handle(
    _ message: Blocktree_V1_WatchResponse, at asked: String, insteadOf path: String,
    _ body: @Sendable @escaping (Blocktree_V1_WatchResponse) async throws -> Void
  ) async throws {
    var report: Blocktree_V1_WatchResponse = message
    if asked != path { report.events = message.events.map { $0.moved(from: asked, to: path) } }
    do { try await body(report) } catch {
      self.state.withLock { $0.bodyError = error }
      throw error
    }
    self.state.withLock { state in
      state.position = report.position
      (state.hasBegun, state.hasAdvanced, state.mayRetryRedirect) = (true, true, true)
    }
  }
}

extension Blocktree_V1_WatchEvent {
  /// This change, with paths below `newRoot` instead of `root`.
  fileprivate func moved(from root: String, to newRoot: String) -> Self {
    func moved(_ path: String) -> String {
      if path == root { return newRoot }
      guard path.hasPrefix(root) else { return path }
      return (newRoot == "/" ? "" : newRoot) + path.dropFirst(root == "/" ? 0 : root.count)
    }
    var event: Self = self
    event.path = moved(self.path)
    if !self.formerPath.isEmpty { event.formerPath = moved(self.formerPath) }
    return event
  }
}
