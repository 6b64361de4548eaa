// SPDX-License-Identifier: Apache-2.0

private import Support

/// Is notified of the end of one actor, once.
class EndObserver: @unchecked Sendable {
  // Unchecked: it has no state. Subclasses say why they are safe.

  /// Called once, outside of all locks.
  func actorEnded() {}
}

/// Waits for the end of an actor.
final class EndWaiter: EndObserver, @unchecked Sendable {
  // Unchecked: a mutex.
  private enum State {
    case undecided
    case suspended(UnsafeContinuation<Bool, Never>)
    case decided(Bool)
  }

  private let state = Mutex(State.undecided)

  override func actorEnded() { self.complete(hasEnded: true) }

  private func complete(hasEnded: Bool) {
    let continuation = self.state.withLock { state -> UnsafeContinuation<Bool, Never>? in
      switch state {
      case .decided: return nil
      case .undecided:
        state = .decided(hasEnded)
        return nil
      case .suspended(let continuation):
        state = .decided(hasEnded)
        return continuation
      }
    }
    continuation?.resume(returning: hasEnded)
  }

  /// Waits even if the task is cancelled.
  func waitIgnoringCancellation() async { _ = await self.waitForOutcome() }

  /// Returns false if the task was cancelled.
  func wait() async -> Bool {
    await withTaskCancellationHandler {
      await self.waitForOutcome()
    } onCancel: {
      self.complete(hasEnded: false)
    }
  }

  private func waitForOutcome() async -> Bool {
    await withUnsafeContinuation { continuation in
      let decided = self.state.withLock { state -> Bool? in
        if case .decided(let hasEnded) = state { return hasEnded }
        state = .suspended(continuation)
        return nil
      }
      if let decided { continuation.resume(returning: decided) }
    }
  }
}

/// Calls a closure at the end of an actor.
final class EndCallback: EndObserver, @unchecked Sendable {
  // Unchecked: a constant.
  private let body: @Sendable () -> Void

  init(_ body: @escaping @Sendable () -> Void) { self.body = body }

  override func actorEnded() { self.body() }
}
