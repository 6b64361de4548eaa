// SPDX-License-Identifier: Apache-2.0

private import struct Synchronization.Atomic

/// Limits how often the steps of one operation are retried.
///
/// All loops of an operation share its budget, also a loop inside of another one. With a limit for each loop, the
/// limits would multiply. The loops are in `Retry.swift`.
final class RetryBudget: Sendable {
  /// The most retries of one operation. After that, the client can repeat the operation.
  static let retriesMax = 64
  /// The most retries of a change to an open file. Programs treat an error there as final.
  static let openFileRetriesMax = 256

  /// The most retries without a pause. An operation that loses more often against others slows down, to outlast them.
  private static let immediateRetriesMax = 32
  private static let pause = Duration.milliseconds(20)

  private let retriesMax: Int
  private let retryCount = Atomic(0)
  private let isOver = Atomic(false)

  init(retriesMax: Int = RetryBudget.retriesMax) { self.retriesMax = retriesMax }

  var hasEnded: Bool { self.isOver.load(ordering: .relaxed) }

  func end() { self.isOver.store(true, ordering: .relaxed) }

  /// Takes one retry from the budget, and waits until it may begin.
  ///
  /// - Parameter pause: the shortest time to wait.
  /// - Returns: false if no retry is left, or the task was cancelled while it waited.
  func beginRetry(after pause: Duration = .zero) async -> Bool {
    let count = self.retryCount.add(1, ordering: .relaxed).newValue
    guard count <= self.retriesMax else { return false }
    let pause = count <= Self.immediateRetriesMax ? pause : max(pause, Self.pause)
    return pause == .zero ? true : (try? await Task.sleep(for: pause)) != nil
  }
}
