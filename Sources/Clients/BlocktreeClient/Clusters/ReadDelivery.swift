// SPDX-License-Identifier: Apache-2.0

private import Support

/// Decides whether an attempt to read passes its data on to the program, or is abandoned. Never both.
///
/// A read is abandoned at most once, so that wrong guesses cannot keep it from ending.
final class ReadDelivery: Sendable {
  private enum Phase { case waiting, abandoned, retrying, begun }

  static let abandoned: BlocktreeError = BlocktreeError(
    code: .unavailable, reason: .notServing, message: "The node lags behind its cluster.", retry: .elsewhere)

  private let phase: Mutex<Phase> = Mutex(.waiting)

  var hasBegun: Bool { self.phase.withLock { $0 == .begun } }

  var canAbandon: Bool { self.phase.withLock { $0 == .waiting } }

  func begin() throws(BlocktreeError) {
    guard self.change(from: .waiting, .retrying, to: .begun) else { throw Self.abandoned }
  }

  /// Returns false if it is too late.
  func abandonAttempt() -> Bool { self.change(from: .waiting, to: .abandoned) }

  /// Lets the next attempt deliver, after an abandoned one has ended.
  func endAttempt() { _ = self.change(from: .abandoned, to: .retrying) }

  private func change(from former: Phase..., to next: Phase) -> Bool {
    self.phase.withLock { phase in
      guard former.contains(phase) else { return false }
      phase = next
      return true
    }
  }
}
