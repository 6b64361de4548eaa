// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient

/// Measures how long a cluster accepts no writes.
enum WriteGap {
  /// The timeout of each write in milliseconds. It is short, so that the writer soon finds a new leader.
  static let timeoutMilliseconds = 50

  /// A random time for killing the leader, counted from the writer's start.
  static var timeUntilKill: Duration { .milliseconds(Int.random(in: 1_500...2_500)) }

  /// Writes again and again. Measures the longest time between two successful writes, or between the last one and the
  /// end.
  ///
  /// - Parameter prepare: returns the next write. The time for its preparation is not part of its latency.
  static func measure(
    for duration: Duration, _ prepare: () throws -> () async throws -> Void
  ) async throws -> LoadResult {
    var latencies = LatencyHistogram()
    var failures = 0
    var gap = Duration.zero
    var last: ContinuousClock.Instant?
    let start = ContinuousClock.now
    while ContinuousClock.now - start < duration {
      let write = try prepare()
      let begun = ContinuousClock.now
      do {
        try await write()
        let now = ContinuousClock.now
        latencies.record(now - begun)
        if let last { gap = max(gap, now - last) }
        last = now
      } catch is BlocktreeError {
        failures += 1
        try await Task.sleep(for: .milliseconds(1))
      }
    }
    let end = ContinuousClock.now
    gap = max(gap, end - (last ?? start))
    return LoadResult(
      operations: latencies.total, failures: failures, seconds: (end - start) / .seconds(1),
      processorSeconds: ProcessorTime.ofThisProcess, latencies: latencies.counts,
      gapMilliseconds: gap / .milliseconds(1))
  }
}
