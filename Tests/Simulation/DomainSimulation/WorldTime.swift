// SPDX-License-Identifier: Apache-2.0

import CSimulatedSystem

/// A moment of a world, in nanoseconds since its beginning.
struct WorldTime: Hashable, Comparable, Sendable, CustomStringConvertible {
  let nanoseconds: Int64

  static var now: WorldTime { WorldTime(nanoseconds: simulated_time()) }

  /// Sleeps even if the task is cancelled.
  static func pass(_ length: Duration) async { await Task { try? await Task.sleep(for: length) }.value }

  static func < (left: Self, right: Self) -> Bool { left.nanoseconds < right.nanoseconds }
  static func - (left: Self, right: Self) -> Duration { .nanoseconds(left.nanoseconds - right.nanoseconds) }
  static func + (left: Self, right: Duration) -> Self {
    WorldTime(nanoseconds: left.nanoseconds + Int64(right / .nanoseconds(1)))
  }

  /// Seconds with microseconds.
  var description: String {
    let digits = "\(self.nanoseconds / 1000 % 1_000_000)"
    return "\(self.nanoseconds / 1_000_000_000)." + String(repeating: "0", count: 6 - digits.count) + digits
  }
}
