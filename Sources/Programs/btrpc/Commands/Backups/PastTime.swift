// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser
package import BlocktreeClient
private import Glibc

/// A time in the past, as given on the command line: a day, a minute, a second, or how long ago it was.
package enum PastTime: Hashable, Sendable, ExpressibleByArgument {
  /// The whole day; 0 is today.
  case daysAgo(Int32)
  case secondsAgo(Int64)
  /// Year, month and day, and optionally hour, minute, second and nanosecond.
  case calendar([Int32], isUTC: Bool)

  private static let units: [Character: Int64] = ["m": 60, "h": 3_600, "d": 86_400, "w": 7 * 86_400]
  private static let secondsAgoMax: Int64 = 100 * 366 * 86_400

  package init?(argument: String) {
    switch argument {
    case "today": self = .daysAgo(0)
    case "yesterday": self = .daysAgo(1)
    default:
      guard let time = Self.ago(argument) ?? Self.calendarTime(argument) ?? Self.exactTime(argument) else { return nil }
      self = time
    }
  }

  private static func ago(_ text: String) -> PastTime? {
    guard let unit = text.last.flatMap({ self.units[$0] }), let count = self.number(text.dropLast(), digitsMax: 6),
      Int64(count) * unit <= self.secondsAgoMax
    else { return nil }
    return .secondsAgo(Int64(count) * unit)
  }

  /// Such as `2026-12-20`, `2026-12-20T14:30`, or the name of a backup, `2026-12-20T02-00-05Z`.
  private static func calendarTime(_ text: String) -> PastTime? {
    let isUTC = text.hasSuffix("Z")
    let halves = (isUTC ? text.dropLast() : text[...]).split(omittingEmptySubsequences: false) {
      $0 == "T" || $0 == " "
    }
    guard let date = halves.first.flatMap({ self.numbers($0, separators: "-") }), date.count == 3, halves.count <= 2
    else {
      return nil
    }
    var fields = date
    if halves.count == 2 {
      guard let time = self.numbers(halves[1], separators: ":-"), 2...3 ~= time.count else { return nil }
      fields += time
    }
    guard 1_970...9_999 ~= fields[0], self.isValidCalendarTime(fields) else { return nil }
    return .calendar(fields, isUTC: isUTC)
  }

  /// A time with a fraction of a second, as in JSON: `2026-12-20T02:00:05.123456789Z`.
  private static func exactTime(_ text: String) -> PastTime? {
    let zone: String = text.hasSuffix("Z") ? "Z" : ""
    let halves: [Substring] = text.dropLast(zone.count).split(separator: ".", omittingEmptySubsequences: false)
    guard halves.count == 2, case .calendar(let fields, let isUTC) = self.calendarTime(halves[0] + zone),
      fields.count == 6, let digits = self.number(halves[1], digitsMax: 9)
    else { return nil }
    return .calendar(fields + [(halves[1].count..<9).reduce(digits) { number, _ in number * 10 + 9 }], isUTC: isUTC)
  }

  private static func numbers(_ text: Substring, separators: String) -> [Int32]? {
    let parts = text.split(omittingEmptySubsequences: false) { separators.contains($0) }
    let numbers = parts.compactMap { self.number($0, digitsMax: 4) }
    return numbers.count == parts.count ? numbers : nil
  }

  private static func number(_ text: Substring, digitsMax: Int) -> Int32? {
    guard 1...digitsMax ~= text.utf8.count, text.utf8.allSatisfy({ UInt8(ascii: "0")...UInt8(ascii: "9") ~= $0 }) else {
      return nil
    }
    return Int32(text)
  }

  /// Whether the calendar has this time. The system's functions count a 30 February as 2 March.
  private static func isValidCalendarTime(_ fields: [Int32]) -> Bool {
    var parts = self.parts(fields)
    var time = timegm(&parts)
    var found = tm()
    guard gmtime_r(&time, &found) != nil else { return false }
    let same = [found.tm_year + 1_900, found.tm_mon + 1, found.tm_mday, found.tm_hour, found.tm_min, found.tm_sec]
    return fields.elementsEqual(same.prefix(fields.count))
  }

  private static func parts(_ fields: [Int32]) -> tm {
    var parts = tm()
    (parts.tm_year, parts.tm_mon, parts.tm_mday) = (fields[0] - 1_900, fields[1] - 1, fields[2])
    if fields.count > 3 { (parts.tm_hour, parts.tm_min) = (fields[3], fields[4]) }
    if fields.count > 5 { parts.tm_sec = fields[5] }
    // Let the system find out whether daylight saving time applied.
    parts.tm_isdst = -1
    return parts
  }

  /// The last nanosecond of the day, minute or second, in the time zone of this machine unless the time is in UTC.
  package func end(now: Timestamp) -> Timestamp {
    var parts: tm
    var isUTC = false
    var fraction: Int = -1
    switch self {
    case .secondsAgo(let seconds): return Timestamp(seconds: now.seconds - seconds, fraction: now.fraction)
    case .daysAgo(let days):
      var (clock, today) = (time_t(now.seconds), tm())
      localtime_r(&clock, &today)
      parts = Self.parts([today.tm_year + 1_900, today.tm_mon + 1, today.tm_mday])
      parts.tm_mday += 1 - days
    case .calendar(let fields, let utc):
      parts = Self.parts(fields)
      isUTC = utc
      switch fields.count {
      case 3: parts.tm_mday += 1
      case 5: parts.tm_min += 1
      case 7: fraction = Int(fields[6])
      default: parts.tm_sec += 1
      }
    }
    // Unless a fraction was given, `parts` is the beginning of the next day, minute or second.
    return Timestamp(seconds: Int64(isUTC ? timegm(&parts) : mktime(&parts)), fraction: fraction)
  }
}
