// SPDX-License-Identifier: Apache-2.0

private import Support

/// Renames that are in progress at the domain. Until its answer arrives, either name may lead to the file.
final class PendingRenames: Sendable {
  private struct State {
    var lastNumber = 0
    /// The callers that wait for the end of each rename.
    var waiters: [Int: [CheckedContinuation<Void, Never>]] = [:]
  }

  private let state = Mutex(State())

  /// Performs a rename with `body`.
  func trackRename<Result>(_ body: () async throws -> Result) async rethrows -> Result {
    let number = self.state.withLock { state in
      state.lastNumber += 1
      state.waiters[state.lastNumber] = []
      return state.lastNumber
    }
    defer { for waiter in self.state.withLock({ $0.waiters.removeValue(forKey: number) }) ?? [] { waiter.resume() } }
    return try await body()
  }

  /// Returns when all renames that are in progress now have ended.
  func waitForPending() async {
    for number in self.state.withLock({ Array($0.waiters.keys) }) {
      await withCheckedContinuation { waiter in
        let isOver = self.state.withLock { state in
          state.waiters[number]?.append(waiter)
          return state.waiters[number] == nil
        }
        if isOver { waiter.resume() }
      }
    }
  }
}
