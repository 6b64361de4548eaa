// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
private import Glibc

/// The present time by the machine's clock.
enum WallClock {
  /// Since 1970 UTC.
  static func nanoseconds() -> Int64 {
    var time = timespec()
    clock_gettime(CLOCK_REALTIME, &time)
    return Int64(time.tv_sec) * 1_000_000_000 + Int64(time.tv_nsec)
  }

  static func milliseconds() -> UInt64 { UInt64(max(self.nanoseconds(), 0)) / 1_000_000 }

  static func date() -> Date { Date(timeIntervalSince1970: Double(self.nanoseconds()) / 1e9) }
}
