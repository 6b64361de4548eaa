// SPDX-License-Identifier: Apache-2.0

/// Records the attempts of a process's background jobs, and lists the jobs that keep failing.
///
/// A job is identified by a constant name for people, such as "removing stale locks".
package final class JobMonitor: Sendable {
  /// The failed attempts of a job since its last success.
  package struct Failure: Sendable {
    package let job: String
    package let since: ContinuousClock.Instant
    package let lastError: String
    fileprivate let isLasting: Bool
  }

  private struct Entry {
    let loggedError: String
    let applies: @Sendable () -> Bool
    /// Nil if all errors were temporary.
    var failure: Failure?
  }

  /// A job keeps failing if it fails again this long after its first failure.
  private static let gracePeriod: Duration = .seconds(10)
  private static let errorLengthMax: Int = 500

  private let describe: @Sendable (any Error) -> String?
  private let entries: Mutex<[String: Entry]> = Mutex([:])

  /// - Parameter describe: returns nil for a temporary error, which counts as neither failure nor success.
  package init(describe: @escaping @Sendable (any Error) -> String? = { "\($0)" }) { self.describe = describe }

  /// The jobs that keep failing, sorted by name.
  package var failures: [Failure] {
    let entries: [Entry] = self.entries.withLock { Array($0.values) }
    return entries.filter { $0.applies() }.compactMap(\.failure).filter(\.isLasting).sorted { $0.job < $1.job }
  }

  /// Runs `body` once, and returns whether it has succeeded. Ignores the error if the task is cancelled.
  ///
  /// - Parameters:
  ///   - logFailure: gets each error that differs from that of the previous attempt.
  ///   - applies: hides the failure while it returns false. For jobs whose next attempt may be far away.
  @discardableResult
  package func attempt(
    _ job: String, at now: ContinuousClock.Instant = .now, _ body: () async throws -> Void,
    logFailure: (String) -> Void = { _ in }, applies: @escaping @Sendable () -> Bool = { true }
  ) async -> Bool {
    do {
      try await body()
      self.clear(job)
      return true
    } catch {
      if Task.isCancelled { return false }
      let former: Entry? = self.entries.withLock { $0[job] }
      var entry: Entry = Entry(loggedError: "\(error)", applies: applies, failure: former?.failure)
      if let text = self.describe(error) {
        let since: ContinuousClock.Instant = entry.failure?.since ?? now
        entry.failure = Failure(
          job: job, since: since, lastError: String(text.unicodeScalars.prefix(Self.errorLengthMax)),
          isLasting: now >= since + Self.gracePeriod)
      }
      self.entries.withLock { $0[job] = entry }
      if entry.loggedError != former?.loggedError { logFailure(entry.loggedError) }
      return false
    }
  }

  /// Forgets the failures of a job that has nothing to do.
  package func clear(_ job: String) { self.entries.withLock { $0[job] = nil } }

  package func clearAll() { self.entries.withLock { $0 = [:] } }
}
