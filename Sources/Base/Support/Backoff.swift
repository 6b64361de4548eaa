// SPDX-License-Identifier: Apache-2.0

/// Pauses between attempts, which double up to a limit.
package struct Backoff: Sendable {
  /// The next pause.
  package private(set) var pause: Duration
  private let first: Duration
  private let longest: Duration

  package init(from first: Duration, to longest: Duration) {
    (self.pause, self.first, self.longest) = (first, first, longest)
  }

  package mutating func next() -> Duration {
    defer { self.pause = min(self.pause * 2, self.longest) }
    return self.pause
  }

  /// Sleeps for the next pause.
  package mutating func sleep() async throws { try await Task.sleep(for: self.next()) }

  package mutating func reset() { self.pause = self.first }
}
