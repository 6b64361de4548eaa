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
}
