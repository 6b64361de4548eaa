// SPDX-License-Identifier: Apache-2.0

internal import Synchronization
internal import Trust

/// Limits the searches of the trash, because each one visits many directories.
final class RoomSearches: Sendable {
  private struct Failure: Sendable {
    let writer: TreePath?
    let reach: RoomRequest.Reach
    let shortage: Shortage
    let expiry: ContinuousClock.Instant
  }

  /// A faster search is simply repeated.
  private static let cachedDurationMin: Duration = .milliseconds(250)
  /// How long a failure is cached, as a multiple of the time that the search has taken.
  private static let lifetimeToSearchRatio: Int = 5
  private static let failureCountMax: Int = 256
  private static let pollInterval: Duration = .milliseconds(20)

  private let lockedSpaces: Mutex<Set<Shortage.Space>> = Mutex([])
  private let failures: Mutex<[Failure]> = Mutex([])

  /// Waits until no other change makes room in a space. Returns false if the task was cancelled.
  func lock(_ space: Shortage.Space) async -> Bool {
    while !self.lockedSpaces.withLock({ $0.insert(space).inserted }) {
      guard (try? await Task.sleep(for: Self.pollInterval)) != nil else { return false }
    }
    return true
  }

  func unlock(_ space: Shortage.Space) { self.lockedSpaces.withLock { _ = $0.remove(space) } }

  /// Whether a recent search for the same writer has failed to find as much space, or less.
  func hasFailed(_ request: RoomRequest, _ shortage: Shortage) -> Bool {
    self.failures.withLock { failures in
      failures.removeAll { $0.expiry <= .now }
      return failures.contains { failure in
        failure.writer == request.writer && failure.reach == request.reach && shortage.isAtLeast(failure.shortage)
      }
    }
  }

  func noteFailure(_ request: RoomRequest, _ shortage: Shortage, after duration: Duration) {
    guard duration >= Self.cachedDurationMin else { return }
    let expiry: ContinuousClock.Instant = .now + duration * Self.lifetimeToSearchRatio
    self.failures.withLock { failures in
      if failures.count >= Self.failureCountMax { failures.removeFirst() }
      failures.append(Failure(writer: request.writer, reach: request.reach, shortage: shortage, expiry: expiry))
    }
  }

  /// Allows new searches at once, because this process has changed the trash.
  func forgetFailures() { self.failures.withLock { $0 = [] } }
}
