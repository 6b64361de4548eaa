// SPDX-License-Identifier: Apache-2.0

private import Support

/// Whether the node serves, and the watchers of changes.
///
/// A member counts as serving only when it has caught up with its cluster. So an operator who replaces members one
/// after the other can rely on it.
final class HealthState: Sendable {
  private struct State {
    /// Whether calls are answered.
    var isAnswering = false
    var isCatchingUp = false
    var isServing = false
    var isEnded = false
    var watchers: [UInt64: AsyncStream<Bool>.Continuation] = [:]
    var nextWatcher: UInt64 = 0

    /// Updates `isServing`, and notifies the watchers if it has changed. Called under the lock, so that all of them get
    /// the changes in order.
    mutating func notifyWatchersIfChanged() {
      let isServing = self.isAnswering && !self.isCatchingUp
      guard self.isServing != isServing else { return }
      self.isServing = isServing
      for watcher in self.watchers.values { watcher.yield(isServing) }
    }
  }

  private let state = Mutex(State())

  var isServing: Bool { self.state.withLock { $0.isServing } }

  func set(isServing: Bool) {
    self.state.withLock { state in
      guard !state.isEnded else { return }
      state.isAnswering = isServing
      state.notifyWatchersIfChanged()
    }
  }

  /// Sets whether the node still lacks entries of its cluster, or is not a full member yet. While it does, the node
  /// does not count as serving, although it answers.
  func set(isCatchingUp: Bool) {
    self.state.withLock { state in
      state.isCatchingUp = isCatchingUp
      state.notifyWatchersIfChanged()
    }
  }

  /// Sets that the node no longer serves, and ends all watchers. Later changes have no effect.
  func end() {
    let watchers = self.state.withLock { state in
      state.isAnswering = false
      state.notifyWatchersIfChanged()
      state.isEnded = true
      defer { state.watchers = [:] }
      return Array(state.watchers.values)
    }
    // Do this without the lock, which the end of a watcher takes.
    for watcher in watchers { watcher.finish() }
  }

  /// The present state and all later ones. If the state changes before a watcher reads it, the watcher gets only the
  /// newest.
  func changes() -> AsyncStream<Bool> {
    let (stream, continuation) = AsyncStream.makeStream(of: Bool.self, bufferingPolicy: .bufferingNewest(1))
    let number = self.state.withLock { state -> UInt64? in
      continuation.yield(state.isServing)
      guard !state.isEnded else { return nil }
      state.nextWatcher += 1
      state.watchers[state.nextWatcher] = continuation
      return state.nextWatcher
    }
    guard let number else {
      continuation.finish()
      return stream
    }
    continuation.onTermination = { _ in
      _ = self.state.withLock { $0.watchers.removeValue(forKey: number) }
    }
    return stream
  }
}
