// SPDX-License-Identifier: Apache-2.0

private import Synchronization

/// A sender that waits for room in a mailbox. It gets exactly one outcome.
final class SendWaiter: Sendable {
  enum Outcome: Sendable { case admitted, refused(SendError) }

  private enum State {
    case undecided
    case suspended(UnsafeContinuation<Outcome, Never>)
    case decided(Outcome)
  }

  /// An outcome, and the sender to resume with it.
  struct Decision: Sendable {
    fileprivate let outcome: Outcome
    fileprivate let continuation: UnsafeContinuation<Outcome, Never>?

    func resumeSender() { self.continuation?.resume(returning: self.outcome) }
  }

  private let state = Mutex(State.undecided)

  /// Sets the outcome, unless it is set. The caller must then call `resumeSender()` outside of all locks to resume the
  /// sender.
  func setOutcome(_ outcome: Outcome) -> Decision? {
    self.state.withLock { state in
      switch state {
      case .decided: return nil
      case .undecided:
        state = .decided(outcome)
        return Decision(outcome: outcome, continuation: nil)
      case .suspended(let continuation):
        state = .decided(outcome)
        return Decision(outcome: outcome, continuation: continuation)
      }
    }
  }

  func outcome() async -> Outcome {
    await withTaskCancellationHandler {
      await withUnsafeContinuation { continuation in
        let decided = self.state.withLock { state -> Outcome? in
          if case .decided(let outcome) = state { return outcome }
          state = .suspended(continuation)
          return nil
        }
        if let decided { continuation.resume(returning: decided) }
      }
    } onCancel: {
      self.setOutcome(.refused(.cancelled))?.resumeSender()
    }
  }
}
