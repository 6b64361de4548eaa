// SPDX-License-Identifier: Apache-2.0

package import FoundationEssentials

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
    let (year, date): (Int64, Date) = self.gregorian
    let afterYear: Substring = Self.style.format(date).dropFirst(4).dropLast()
    return "\(Self.padded(year, 4))\(afterYear).\(Self.padded(Int64(self.fraction), 9))Z"
  }

  private static func padded(_ value: Int64, _ width: Int) -> String {
    let digits = "\(value.magnitude)"
    return (value < 0 ? "-" : "") + String(repeating: "0", count: max(0, width - digits.count)) + digits
  }
}

// Foundation uses the Julian calendar before 1582, and does not cover all years. The Gregorian calendar repeats every
// 400 years, including the weekdays. So Foundation gets the same day in a year near ours.
extension Timestamp {
  private static let secondsPer400Years: Int64 = 146_097 * 86_400
  private static let style: Date.ISO8601FormatStyle = Date.ISO8601FormatStyle()

  /// The calendar of UTC.
  package static let calendar: Calendar = {
    var calendar: Calendar = Calendar(identifier: .gregorian)
    calendar.timeZone = .gmt
    return calendar
  }()

  /// The year in UTC, and a date between 1970 and 2770 that has the same month, day, weekday and time, in seconds.
  package var gregorian: (year: Int64, date: Date) {
    let (cycles, rest): (Int64, Int64) = self.seconds.quotientAndRemainder(dividingBy: Self.secondsPer400Years)
    let date: Date = Date(timeIntervalSince1970: Double(rest + Self.secondsPer400Years))
    return (Int64(Self.calendar.component(.year, from: date)) + (cycles - 1) * 400, date)
  }

  /// - Parameters:
  ///   - year: the year in UTC.
  ///   - rest: the month, day and time. Days beyond the end of the month continue in the next one.
  package init?(year: Int16, _ rest: DateComponents) {
    var parts: DateComponents = rest
    parts.year = 2_400 + Int(year % 400)
    guard let date = Self.calendar.date(from: parts) else { return nil }
    self.init(seconds: Int64(date.timeIntervalSince1970) + Int64(year / 400 - 6) * Self.secondsPer400Years, fraction: 0)
  }
}
