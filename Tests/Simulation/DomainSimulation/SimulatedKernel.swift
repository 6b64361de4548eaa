// SPDX-License-Identifier: Apache-2.0

import FUSE
import Mount
import Synchronization

/// The kernel's side of a mount: its cache, and the locks of its directories.
final class SimulatedKernel: KernelCache {
  enum LockKind {
    /// For the lookup of a name that is not in the cache.
    case shared
    /// For a change of names, and for a notification about names.
    case exclusive
  }

  private struct State {
    var table = KernelTable()
    var locks: [FUSENode: (kind: LockKind, count: Int)] = [:]
    var waiters: [CheckedContinuation<Bool, Never>] = []
    var notificationDelay = Duration.zero
    var forget: @Sendable ([FUSEForgottenNode]) -> Void = { _ in }
  }

  private let state = Mutex(State())

  var canExpireNames: Bool { true }

  /// Sets how the mount learns of the nodes that the kernel drops.
  func reportForgottenNodes(to forget: @escaping @Sendable ([FUSEForgottenNode]) -> Void) {
    self.state.withLock { $0.forget = forget }
  }

  func withTable<Value: Sendable>(_ body: (inout KernelTable) -> Value) -> Value {
    let (value, forgotten, forget) = self.state.withLock { (body(&$0.table), $0.table.takeForgottenNodes(), $0.forget) }
    if !forgotten.isEmpty { forget(forgotten) }
    return value
  }

  /// Delays notifications about names, as on a busy machine. Programs use the cached names meanwhile.
  func setNotificationDelay(_ delay: Duration) { self.state.withLock { $0.notificationDelay = delay } }

  func expireAttributes(of node: FUSENode) -> Bool { self.withTable { $0.expireAttributes(of: node) } }

  func expireNames(_ names: [[UInt8]], in directory: FUSENode, removes: Bool) async {
    let delay = self.state.withLock { $0.notificationDelay }
    if delay > .zero { await WorldTime.pass(delay) }
    await self.withLock(.exclusive, of: [directory]) {
      self.withTable { table in
        for name in names {
          let place = KernelTable.Place(String(decoding: name, as: UTF8.self), in: directory)
          if removes { table.remove(place) } else { table.expire(place) }
        }
      }
    }
  }

  /// Waits until it can lock all directories at once, and runs `body`. Cancellation does not end the wait.
  func withLock<Value>(
    _ kind: LockKind, of directories: Set<FUSENode>, _ body: () async throws -> Value
  ) async rethrows -> Value {
    while await !self.lockOrWait(kind, directories) {}
    defer { self.unlock(directories) }
    return try await body()
  }

  /// Returns false after it has waited for the release of any lock.
  private func lockOrWait(_ kind: LockKind, _ directories: Set<FUSENode>) async -> Bool {
    await withCheckedContinuation { continuation in
      self.state.withLock { state in
        let held = directories.compactMap { state.locks[$0]?.kind }
        guard held.allSatisfy({ $0 == .shared && kind == .shared }) else { return state.waiters.append(continuation) }
        for directory in directories { state.locks[directory, default: (kind, 0)].count += 1 }
        continuation.resume(returning: true)
      }
    }
  }

  private func unlock(_ directories: Set<FUSENode>) {
    let waiters = self.state.withLock { state in
      for directory in directories {
        state.locks[directory]?.count -= 1
        if state.locks[directory]?.count == 0 { state.locks[directory] = nil }
      }
      defer { state.waiters = [] }
      return state.waiters
    }
    for waiter in waiters { waiter.resume(returning: false) }
  }
}
