// SPDX-License-Identifier: Apache-2.0

/// Runs `body`; returns nil when it takes longer than `limit`. `body` is then cancelled, and must end soon.
///
/// - Parameter limit: nil for no limit.
package func nilOnTimeout<Result: Sendable>(
  _ limit: Duration?, _ body: @concurrent @escaping @Sendable () async throws -> Result?
) async throws -> Result? {
  guard let limit else { return try await body() }
  return try await withThrowingTaskGroup(of: Result?.self) { group in
    group.addTask { try await body() }
    group.addTask {
      try await Task.sleep(for: limit)
      return nil
    }
    defer { group.cancelAll() }
    return try await group.next() ?? nil
  }
}
