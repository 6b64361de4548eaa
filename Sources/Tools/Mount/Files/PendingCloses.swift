// SPDX-License-Identifier: Apache-2.0

private import Support

/// Counts the openings of each file that are being closed in the background.
final class PendingCloses<Key: Hashable & Sendable>: Sendable {
  private static var pollInterval: Duration { .milliseconds(5) }
  private static var pollCountMax: Int { 2_000 }

  private let counts: Mutex<[Key: Int]> = Mutex([:])

  func begin(_ key: Key) { self.counts.withLock { $0[key, default: 0] += 1 } }

  func end(_ key: Key) {
    self.counts.withLock { counts in
      let remaining: Int = (counts[key] ?? 0) - 1
      counts[key] = remaining > 0 ? remaining : nil
    }
  }

  /// Returns when the openings are closed, or after about ten seconds.
  func wait(for key: Key) async throws {
    for _ in 0..<Self.pollCountMax {
      if self.counts.withLock({ $0[key] == nil }) { return }
      try await Task.sleep(for: Self.pollInterval)
    }
  }
}
