// SPDX-License-Identifier: Apache-2.0

private import Synchronization

/// Is notified of the end of one actor, once.
package class EndObserver: @unchecked Sendable {
  // Unchecked: it has no state. Subclasses say why they are safe.

  /// Called once, outside of all locks.
  func actorEnded(_ reason: EndReason) {}
}

/// One actor's registration for the end of another one.
package final class Watch: EndObserver, @unchecked Sendable {
  // Unchecked: constants and a mutex.
  private enum State { case armed, noticed, done }

  private let state = Mutex(State.armed)
  private let watcher: ActorCell
  /// nil if the actor did not exist.
  private let watchedCell: ActorCell?
  private let makeNotice: @Sendable (EndReason, Watch) -> Envelope

  init(watcher: ActorCell, watched: ActorCell?, notice: @escaping @Sendable (EndReason, Watch) -> Envelope) {
    self.watcher = watcher
    self.watchedCell = watched
    self.makeNotice = notice
  }

  override func actorEnded(_ reason: EndReason) {
    let isArmed = self.state.withLock { state in
      guard state == .armed else { return false }
      state = .noticed
      return true
    }
    if isArmed { self.watcher.postEndNotice(self.makeNotice(reason, self)) }
  }

  /// Called when the watching actor reaches the notice in its mailbox.
  ///
  /// - Returns: false if the watch was cancelled.
  func finishUnlessCancelled() -> Bool {
    self.state.withLock { state in
      defer { state = .done }
      return state == .noticed
    }
  }

  /// Ends the watch. A notice that is already in the mailbox is dropped.
  package func cancel() {
    self.state.withLock { $0 = .done }
    self.watchedCell?.stopObserving(self)
    self.watcher.removeWatchOnOther(self)
  }
}

/// Waits for the end of an actor, from code that is not an actor.
final class EndWaiter: EndObserver, @unchecked Sendable {
  // Unchecked: a mutex.
  private enum State {
    case undecided
    case suspended(UnsafeContinuation<EndReason?, Never>)
    case decided(EndReason?)
  }

  private let state = Mutex(State.undecided)

  override func actorEnded(_ reason: EndReason) { self.complete(reason) }

  private func complete(_ reason: EndReason?) {
    let continuation = self.state.withLock { state -> UnsafeContinuation<EndReason?, Never>? in
      switch state {
      case .decided: return nil
      case .undecided:
        state = .decided(reason)
        return nil
      case .suspended(let continuation):
        state = .decided(reason)
        return continuation
      }
    }
    continuation?.resume(returning: reason)
  }

  /// Waits even if the task is cancelled.
  func waitIgnoringCancellation() async { _ = await self.waitForReason() }

  /// The end reason; nil if the task was cancelled.
  func reason() async -> EndReason? {
    await withTaskCancellationHandler {
      await self.waitForReason()
    } onCancel: {
      self.complete(nil)
    }
  }

  private func waitForReason() async -> EndReason? {
    await withUnsafeContinuation { continuation in
      let decided = self.state.withLock { state -> EndReason?? in
        if case .decided(let reason) = state { return .some(reason) }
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
  private let body: @Sendable (EndReason) -> Void

  init(_ body: @escaping @Sendable (EndReason) -> Void) { self.body = body }

  override func actorEnded(_ reason: EndReason) { self.body(reason) }
}
