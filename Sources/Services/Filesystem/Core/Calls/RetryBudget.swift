// SPDX-License-Identifier: Apache-2.0

private import struct Synchronization.Atomic

/// Limits how often the steps of one operation are retried.
///
/// All loops of an operation share its budget, also a loop inside of another one. With a limit for each loop, the
/// limits would multiply. The loops are in `Retry.swift`.
final class RetryBudget: Sendable {
  @TaskLocal private static var shared: RetryBudget?

  /// The most retries of one operation. After that, the client can repeat the operation.
  static let retriesMax = 64
  /// The most retries of a change to an open file. Programs treat an error there as final.
  static let openFileRetriesMax = 256

  /// The most retries without a pause. An operation that loses more often against others slows down, to outlast them.
  private static let immediateRetriesMax = 32
  private static let pause = Duration.milliseconds(20)

  private let retriesMax: Int
  private let retryCount = Atomic(0)
  private let hasEnded = Atomic(false)

  private init(retriesMax: Int) { self.retriesMax = retriesMax }

  /// The budget of the present operation; nil outside of one. Background work that an operation has started does not
  /// use the budget after the operation has ended.
  static var current: RetryBudget? {
    guard let shared, !shared.hasEnded.load(ordering: .relaxed) else { return nil }
    return shared
  }

  /// Runs an operation with a new budget.
  static func begin<Value, Failure: Error>(
    retriesMax: Int = RetryBudget.retriesMax, _ body: () async throws(Failure) -> Value
  ) async throws(Failure) -> Value {
    let budget = RetryBudget(retriesMax: retriesMax)
    defer { budget.hasEnded.store(true, ordering: .relaxed) }
    return try await Self.charging(budget, body)
  }

  /// Runs `body` with the budget of the present operation. Outside of one, `body` is an operation itself.
  static func share<Value, Failure: Error>(
    _ body: (RetryBudget) async throws(Failure) -> Value
  ) async throws(Failure) -> Value {
    if let current { return try await body(current) }
    let budget = RetryBudget(retriesMax: Self.retriesMax)
    defer { budget.hasEnded.store(true, ordering: .relaxed) }
    return try await Self.charging(budget) { () async throws(Failure) in try await body(budget) }
  }

  /// Runs `body` with the budget of the operation that it works for, which can belong to another task.
  static func charging<Value, Failure: Error>(
    _ budget: RetryBudget?, _ body: () async throws(Failure) -> Value
  ) async throws(Failure) -> Value {
    func runBody() async -> Result<Value, Failure> {
      do throws(Failure) { return .success(try await body()) } catch { return .failure(error) }
    }
    return try await Self.$shared.withValue(budget) { await runBody() }.get()
  }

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
