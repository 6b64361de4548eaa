// SPDX-License-Identifier: Apache-2.0

/// Records the attempts of a process's background jobs, logs their errors, and lists the jobs that keep failing.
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

  /// The reason for a line in the log.
  package enum Event: Sendable {
    /// The job has a temporary error that differs from its previous error.
    case waits
    /// The job has another error that differs from its previous error.
    case failed
    /// The job has begun to count as one that keeps failing.
    case keepsFailing
    /// The job has succeeded after `keepsFailing` was logged.
    case recovered
  }

  package typealias Log = @Sendable (Event, _ job: String, _ error: String) -> Void

  /// The state of a job since its last success.
  private struct Entry {
    var applies: @Sendable () -> Bool = { true }
    /// Nil if all errors were temporary.
    var failure: Failure?
    /// The last error that was logged for each event.
    var logged: [Event: String] = [:]
  }

  /// The most lines for each job and event in one `logPeriod`. Errors can differ in each attempt, or come and go.
  private static let logLinesMax: Int = 5
  private static let logPeriod: Duration = .seconds(3_600)
  /// A job keeps failing if it fails again this long after its first failure.
  private static let gracePeriod: Duration = .seconds(10)
  private static let errorLengthMax: Int = 500

  private let describe: @Sendable (any Error) -> String?
  private let log: Log
  private let entries: Mutex<[String: Entry]> = Mutex([:])
  private let logTimes: Mutex<[String: [Event: [ContinuousClock.Instant]]]> = Mutex([:])

  /// - Parameter describe: returns nil for a temporary error, which counts as neither failure nor success.
  package init(describe: @escaping @Sendable (any Error) -> String? = { "\($0)" }, log: @escaping Log = { _, _, _ in })
  {
    (self.describe, self.log) = (describe, log)
  }

  /// The jobs that keep failing, sorted by name.
  package var failures: [Failure] {
    let entries: [Entry] = self.entries.withLock { Array($0.values) }
    return entries.filter { $0.applies() }.compactMap(\.failure).filter(\.isLasting).sorted { $0.job < $1.job }
  }

  /// Runs `body` once, and returns whether it has succeeded. Cancellation is neither a failure nor a success.
  ///
  /// - Parameter applies: hides the failure while it returns false. For jobs whose next attempt may be far away.
  @discardableResult
  package func attempt(
    _ job: String, at now: ContinuousClock.Instant = .now, _ body: () async throws -> Void,
    applies: @escaping @Sendable () -> Bool = { true }
  ) async -> Bool {
    do { try await body() } catch {
      if !Task.isCancelled, !(error is CancellationError) { self.record(error, of: job, at: now, applies) }
      return false
    }
    if let error = self.entries.withLock({ $0.removeValue(forKey: job) })?.logged[.keepsFailing] {
      self.log(.recovered, job, error)
    }
    return true
  }

  private func record(
    _ error: any Error, of job: String, at now: ContinuousClock.Instant, _ applies: @escaping @Sendable () -> Bool
  ) {
    let description: String? = self.describe(error)
    let text: String = String((description ?? "\(error)").unicodeScalars.prefix(Self.errorLengthMax))
    var entry: Entry = self.entries.withLock { $0[job] } ?? Entry()
    entry.applies = applies
    if description != nil {
      let since: ContinuousClock.Instant = entry.failure?.since ?? now
      entry.failure = Failure(job: job, since: since, lastError: text, isLasting: now >= since + Self.gracePeriod)
    }
    var events: [Event] = [description == nil ? .waits : .failed].filter { entry.logged[$0] != text }
    if description != nil, entry.failure?.isLasting == true, entry.logged[.keepsFailing] == nil {
      events.append(.keepsFailing)
    }
    for event in events where self.takeLogLine(for: event, of: job, at: now) {
      entry.logged[event] = text
      self.log(event, job, text)
    }
    self.entries.withLock { $0[job] = entry }
  }

  /// Counts a line, and returns false if there have been too many.
  private func takeLogLine(for event: Event, of job: String, at now: ContinuousClock.Instant) -> Bool {
    self.logTimes.withLock { times in
      let recent: [ContinuousClock.Instant] = times[job]?[event]?.filter { now < $0 + Self.logPeriod } ?? []
      guard recent.count < Self.logLinesMax else { return false }
      times[job, default: [:]][event] = recent + [now]
      return true
    }
  }

  /// Forgets the failures of a job that has nothing to do.
  package func clear(_ job: String) { self.entries.withLock { $0[job] = nil } }

  package func clearAll() { self.entries.withLock { $0 = [:] } }
}
