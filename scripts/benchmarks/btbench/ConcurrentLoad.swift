// SPDX-License-Identifier: Apache-2.0

/// Runs small operations with a fixed number in flight, until the time is over or none is left. Run it on the event
/// loop of the connection.
struct ConcurrentLoad: Sendable {
  let inFlight: Int
  /// Nil for no limit.
  let duration: Duration?

  private var deadline: ContinuousClock.Instant? { self.duration.map { .now + $0 } }

  /// Makes a call for each operation. `body` performs one operation, and returns false if none is left.
  ///
  /// - Returns: operations per second.
  func measureCallRate(_ body: @escaping @Sendable () async throws -> Bool) async throws -> Double {
    let deadline = self.deadline
    let start = ContinuousClock.now
    let count = try await withThrowingTaskGroup(of: Int.self) { group in
      for _ in 0..<self.inFlight {
        group.addTask {
          var count = 0
          while deadline.map({ $0 > .now }) ?? true, try await body() { count += 1 }
          return count
        }
      }
      return try await group.reduce(0, +)
    }
    return Self.rate(count, since: start)
  }

  static func rate(_ count: Int, since start: ContinuousClock.Instant) -> Double {
    Double(count) / ((ContinuousClock.now - start) / .seconds(1))
  }
}
