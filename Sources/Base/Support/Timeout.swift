// SPDX-License-Identifier: Apache-2.0

/// The default error of ``withTimeout(_:throwing:_:)``.
package struct TimeoutError: Error {
  package init() {}
}

/// Runs `body`, and throws `error` when it takes longer than `limit`. `body` is then cancelled, and must end soon.
///
/// - Parameter limit: nil for no limit.
package func withTimeout<Value: Sendable>(
  _ limit: Duration?, throwing error: any Error = TimeoutError(),
  _ body: @concurrent @escaping @Sendable () async throws -> Value
) async throws -> Value {
  guard let limit else { return try await body() }
  return try await race(body) {
    try await Task.sleep(for: limit)
    throw error
  }
}

/// Returns or throws the result of the closure that ends first. Cancels the other one, and waits until it has ended.
package func race<Value: Sendable>(
  _ first: @concurrent @escaping @Sendable () async throws -> Value,
  against second: @concurrent @escaping @Sendable () async throws -> Value
) async throws -> Value {
  try await withThrowingTaskGroup(of: Value.self) { group in
    group.addTask { try await first() }
    group.addTask { try await second() }
    defer { group.cancelAll() }
    guard let value = try await group.next() else { throw CancellationError() }
    return value
  }
}
