// SPDX-License-Identifier: Apache-2.0

/// Runs a session while `body` runs, and then gives it a second to end normally. If `body` throws, cancels the session
/// at once.
func withSession<Result>(
  run: @escaping @Sendable () async -> Void, close: () -> Void, _ body: () async throws -> Result
) async throws -> Result {
  try await withThrowingTaskGroup(of: Void.self) { group in
    group.addTask { await run() }
    let result: Result
    do {
      result = try await body()
    } catch {
      group.cancelAll()
      throw error
    }
    close()
    group.addTask { try? await Task.sleep(for: .seconds(1)) }
    _ = await group.nextResult()
    group.cancelAll()
    return result
  }
}
