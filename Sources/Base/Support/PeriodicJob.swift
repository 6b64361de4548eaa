// SPDX-License-Identifier: Apache-2.0

/// Repeats work until the task is cancelled. It uses the ``ProcessWideTimer``, so it adds no wake-ups of the process.
package enum PeriodicJob {
  /// - Parameter body: gets the number of the round, from 0.
  package static func run(every interval: Duration, startsAtOnce: Bool = false, _ body: (Int) async -> Void) async {
    if !startsAtOnce { try? await ProcessWideTimer.next(every: interval) }
    for round in 0... {
      if Task.isCancelled { return }
      await body(round)
      try? await ProcessWideTimer.next(every: interval)
    }
  }

  /// Continues after a failure. Logs it, unless the previous round failed in the same way or the task is cancelled.
  package static func run(every interval: Duration, _ body: () async throws -> Void, logFailure: (String) -> Void) async
  {
    var lastFailure: String?
    await self.run(every: interval) { _ in
      var failure: String?
      do { try await body() } catch { failure = "\(error)" }
      if let failure, failure != lastFailure, !Task.isCancelled { logFailure(failure) }
      lastFailure = failure
    }
  }
}
