// SPDX-License-Identifier: Apache-2.0

extension SectorCluster {
  private static let catchUpRetryInterval = Duration.milliseconds(50)

  /// Retries ``waitUntilCurrent()`` until it succeeds or the time is over.
  ///
  /// A timeout or a cancellation can take up to two more seconds to end the attempt that is running.
  ///
  /// - Returns: whether this member has applied every commit that was answered before the call.
  /// - Throws: `CancellationError`.
  func catchUp(within timeout: Duration) async throws -> Bool {
    let isCurrent = await withTaskGroup(of: Bool.self) { tasks in
      tasks.addTask { await self.catchUpUntilCancelled() }
      tasks.addTask {
        try? await Task.sleep(for: timeout)
        return false
      }
      defer { tasks.cancelAll() }
      return await tasks.next() ?? false
    }
    try Task.checkCancellation()
    return isCurrent
  }

  private func catchUpUntilCancelled() async -> Bool {
    while !Task.isCancelled {
      do {
        // A surrounding group of reads could defer the confirmation, or rely on an earlier one.
        try await ReadConfirmation.confirmingEachRead { try await self.waitUntilCurrent() }
        return true
      } catch {
        try? await Task.sleep(for: Self.catchUpRetryInterval)
      }
    }
    return false
  }
}
