// SPDX-License-Identifier: Apache-2.0

internal import ServiceLifecycle
private import Support

/// Why the services of a node must end: to stop, or to restart with another store, certificate or cluster.
package final class StopOrRestartRequest: Sendable {
  package enum Reason: Sendable {
    /// The node was told to stop.
    case stop
    /// A newer store is ready to replace the present one.
    case newStoreReady
    /// A recovery warrant was received and stored; the next start follows it.
    case warrantReceived
    /// The store is damaged, and the leader has allowed this process to replace it. The damaged store is set aside, and
    /// the process joins the cluster as a new member.
    case storeReplacementGranted
    /// Like ``storeReplacementGranted``, but the store is intact, and lacks entries that this member has acknowledged.
    case outdatedStoreReplacementGranted
    /// Another member has shown the warrant of a recovery that began with this very store, but the store does not know
    /// it: its disk was rolled back.
    case storeRolledBack
    /// The leader has contradicted committed entries. The store is set aside, and the process joins as a new member.
    case storeDiverged
    /// Another cluster has taken over the directory of a gateway.
    case homeClusterChanged
    /// The process continues with another certificate.
    case credentialRenewed
  }

  private struct State {
    var reason: Reason?
    var hasStoreDiverged: Bool = false
    var waiters: [CheckedContinuation<Void, Never>] = []
  }

  private let state = Mutex(State())

  package init() {}

  var reason: Reason? { self.state.withLock { $0.reason } }

  /// Whether ``Reason/storeDiverged`` was requested, even if another reason counts.
  var hasStoreDiverged: Bool { self.state.withLock { $0.hasStoreDiverged } }

  /// Whether the services should not restart with the present credential: no restart was requested, or there is a new
  /// credential.
  var mustNotReuseContext: Bool { [nil, .credentialRenewed].contains(self.reason) }

  /// Requests that the node's services end. The first reason counts, unless a later request stops the process.
  package func request(_ reason: Reason) {
    let waiters = self.state.withLock { state in
      if state.reason == nil || reason == .stop { state.reason = reason }
      if reason == .storeDiverged { state.hasStoreDiverged = true }
      defer { state.waiters = [] }
      return state.waiters
    }
    for waiter in waiters { waiter.resume() }
  }

  /// Call this before restarting the services. Returns false when the node must stop.
  func resetForRestart() -> Bool {
    self.state.withLock { state in
      guard state.reason != .stop else { return false }
      (state.reason, state.hasStoreDiverged) = (nil, false)
      return true
    }
  }

  /// Returns when the node's services must end, or the task is cancelled.
  func waitUntilRequested() async {
    await withTaskCancellationHandler {
      await withCheckedContinuation { continuation in
        let isOver = self.state.withLock { state in
          if state.reason != nil || Task.isCancelled { return true }
          state.waiters.append(continuation)
          return false
        }
        if isOver { continuation.resume() }
      }
    } onCancel: {
      let waiters = self.state.withLock { exchange(&$0.waiters, with: []) }
      for waiter in waiters { waiter.resume() }
    }
  }
}

extension StopOrRestartRequest {
  /// Runs `body` and returns its result. If the node's services must end first, cancels `body` and returns nil.
  func runUntilRequested<Result: Sendable>(
    _ body: @escaping @Sendable () async throws -> Result
  ) async throws -> Result? {
    try await withThrowingTaskGroup(of: Result?.self) { group in
      group.addTask { try await body() }
      group.addTask {
        await self.waitUntilRequested()
        return nil
      }
      defer { group.cancelAll() }
      do { return try await group.next() ?? nil } catch is CancellationError { return nil }
    }
  }
}

/// Ends when the node must end, which makes all other services end in order.
struct ShutdownWatch: ServiceLifecycle.Service {
  let end: StopOrRestartRequest
  /// Nil in a process without a store.
  let deadline: StopDeadline?

  func run() async throws {
    await cancelWhenGracefulShutdown { await self.end.waitUntilRequested() }
    self.deadline?.start()
  }
}
