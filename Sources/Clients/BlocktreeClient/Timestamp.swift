// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials

/// A point in time with nanosecond resolution, without leap seconds. It covers all years that a file time can have.
public struct Timestamp: Hashable, Comparable, Sendable, CustomStringConvertible {
  /// Whole seconds since 1970 UTC, rounded down.
  public let seconds: Int64
  /// Nanoseconds to add to the seconds: 0 to 999,999,999.
  public let fraction: Int

  /// Nanoseconds since 1970 UTC. Times that do not fit into 64 bits, before 1678 or after 2262, are clamped.
  public var nanoseconds: Int64 { Int64(clamping: self.sinceEpoch) }

  /// - Parameter nanoseconds: since 1970 UTC.
  public init(nanoseconds: Int64) {
    self.init(sinceEpoch: Int128(nanoseconds))
  }

  /// - Parameters:
  ///   - seconds: since 1970 UTC.
  ///   - fraction: nanoseconds to add.
  public init(seconds: Int64, fraction: Int) {
    self.init(sinceEpoch: Int128(seconds) * 1_000_000_000 + Int128(fraction))
  }

  /// - Parameter sinceEpoch: nanoseconds since 1970 UTC. Times whose seconds do not fit into 64 bits are clamped.
  package init(sinceEpoch: Int128) {
    let (quotient, remainder) = sinceEpoch.quotientAndRemainder(dividingBy: 1_000_000_000)
    self.seconds = Int64(clamping: remainder < 0 ? quotient - 1 : quotient)
    self.fraction = Int(remainder < 0 ? remainder + 1_000_000_000 : remainder)
  }

  /// Nanoseconds since 1970 UTC.
  package var sinceEpoch: Int128 { Int128(self.seconds) * 1_000_000_000 + Int128(self.fraction) }

  /// Whole seconds since 1970 UTC, clamped to the years 1970 to 2255, so that the nanoseconds fit into 64 bits.
  package init(clampingSeconds seconds: Double) {
    self.init(nanoseconds: Int64(min(max(seconds, 0), 9_000_000_000)) * 1_000_000_000)
  }

  /// This machine's clock, accurate to a few hundred nanoseconds.
  public static var now: Timestamp {
    Timestamp(nanoseconds: Int64(Date.now.timeIntervalSince1970 * 1e9))
  }

  public static func < (left: Self, right: Self) -> Bool {
    (left.seconds, left.fraction) < (right.seconds, right.fraction)
  }

  /// RFC 3339 in UTC with all nine digits: `2026-03-01T12:00:00.000000000Z`.
  public var description: String {
    let (days, second) = Self.floor(self.seconds, 86_400)
    let (year, month, day) = Self.gregorianDate(days: days)
    let date = "\(Self.padded(year, 4))-\(Self.padded(month, 2))-\(Self.padded(day, 2))"
    let time = [second / 3600, second / 60 % 60, second % 60].map { Self.padded($0, 2) }.joined(separator: ":")
    return "\(date)T\(time).\(Self.padded(Int64(self.fraction), 9))Z"
  }

  private static func floor(_ value: Int64, _ divisor: Int64) -> (quotient: Int64, remainder: Int64) {
    let (quotient, remainder) = value.quotientAndRemainder(dividingBy: divisor)
    return remainder < 0 ? (quotient - 1, remainder + divisor) : (quotient, remainder)
  }

  /// The Gregorian date of a day counted from 1970-01-01. Here years start in March, so that a leap day comes last.
  private static func gregorianDate(days: Int64) -> (year: Int64, month: Int64, day: Int64) {
    let (era, dayOfEra) = Self.floor(days + 719_468, 146_097)
    let yearOfEra = (dayOfEra - dayOfEra / 1460 + dayOfEra / 36_524 - dayOfEra / 146_096) / 365
    let dayOfYear = dayOfEra - (365 * yearOfEra + yearOfEra / 4 - yearOfEra / 100)
    let marchMonth = (5 * dayOfYear + 2) / 153
    let month = marchMonth < 10 ? marchMonth + 3 : marchMonth - 9
    return (era * 400 + yearOfEra + (month <= 2 ? 1 : 0), month, dayOfYear - (153 * marchMonth + 2) / 5 + 1)
  }

  private static func padded(_ value: Int64, _ width: Int) -> String {
    let digits = "\(value.magnitude)"
    return (value < 0 ? "-" : "") + String(repeating: "0", count: max(0, width - digits.count)) + digits
  }
}
