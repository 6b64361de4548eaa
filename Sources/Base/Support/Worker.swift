// SPDX-License-Identifier: Apache-2.0

/// Runs the rounds of a periodic job in the caller's task, until that task is cancelled.
///
/// All workers wait on the ``ProcessWideTimer``, so a worker adds no wake-ups of the process. A round that can throw
/// needs a ``JobMonitor``, which logs the error. The next round then runs as usual.
package struct Worker: Sendable {
  /// One round of a job. The round can change the wait that follows it.
  package struct Round {
    /// Counts from 0.
    package let number: Int
    /// The next round begins at the timer's next multiple of this interval; at once for zero.
    package var interval: Duration
    /// Begins the next round as soon as it returns true. The timer calls it on each tick, so it must be quick.
    package var wakesEarly: (@Sendable () -> Bool)?
    /// Ends the worker after this round.
    package var isLast: Bool = false
  }

  private let name: String
  private let interval: Duration
  private let startsAtOnce: Bool
  private let wakesEarly: (@Sendable () -> Bool)?

  /// - Parameter name: the job's name in the log and in `btrpc doctor`, such as "removing stale locks".
  package init(
    _ name: String, every interval: Duration, startsAtOnce: Bool = false,
    orWhen wakesEarly: (@Sendable () -> Bool)? = nil
  ) {
    (self.name, self.interval, self.startsAtOnce, self.wakesEarly) = (name, interval, startsAtOnce, wakesEarly)
  }

  /// Runs rounds that cannot fail.
  package func run(_ body: (inout Round) async -> Void) async {
    var round: Round = Round(
      number: -1, interval: self.startsAtOnce ? .zero : self.interval, wakesEarly: self.wakesEarly)
    while !round.isLast {
      if round.interval > .zero { try? await ProcessWideTimer.next(every: round.interval, orWhen: round.wakesEarly) }
      if Task.isCancelled { return }
      round = Round(number: round.number + 1, interval: self.interval, wakesEarly: self.wakesEarly)
      await body(&round)
    }
  }

  /// Runs rounds, and reports each result to `jobs`.
  ///
  /// - Parameter applies: as for ``JobMonitor/attempt(_:at:_:applies:)``.
  package func run(
    reportingTo jobs: JobMonitor, _ body: (inout Round) async throws -> Void,
    applies: @escaping @Sendable () -> Bool = { true }
  ) async {
    await self.run { round in await jobs.attempt(self.name, { try await body(&round) }, applies: applies) }
  }
}
