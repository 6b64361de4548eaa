// SPDX-License-Identifier: Apache-2.0

internal import Support

/// A point in time, in nanoseconds since the start of its clock.
package struct ActorTime: Hashable, Comparable, Sendable {
  package let elapsedNanoseconds: Int64

  package init(nanoseconds: Int64) { self.elapsedNanoseconds = nanoseconds }

  package static func < (left: Self, right: Self) -> Bool { left.elapsedNanoseconds < right.elapsedNanoseconds }

  /// Later than any other time.
  static let never = ActorTime(nanoseconds: .max)

  /// The time after `duration`, clamped to the range of `Int64`.
  package func advanced(by duration: Duration) -> ActorTime {
    let (sum, overflow) = self.elapsedNanoseconds.addingReportingOverflow(duration.wholeNanoseconds)
    guard overflow else { return ActorTime(nanoseconds: sum) }
    return ActorTime(nanoseconds: duration < .zero ? .min : .max)
  }
}

/// The time source of a runtime. Tests supply their own.
package protocol ActorClock: Sendable {
  /// Monotonic.
  var now: ActorTime { get }

  /// Returns at that time or soon after.
  ///
  /// - Throws: `CancellationError`.
  func sleep(until time: ActorTime) async throws
}

/// The machine's continuous clock, which also advances while the machine is suspended.
package struct ContinuousActorClock: ActorClock {
  private let start = ContinuousClock.now

  package init() {}

  package var now: ActorTime {
    ActorTime(nanoseconds: self.start.duration(to: ContinuousClock.now).wholeNanoseconds)
  }

  package func sleep(until time: ActorTime) async throws {
    try await ContinuousClock().sleep(until: self.start.advanced(by: .nanoseconds(time.elapsedNanoseconds)))
  }
}
