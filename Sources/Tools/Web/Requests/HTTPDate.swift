// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient
private import FoundationEssentials

/// HTTP dates: `Sun, 06 Nov 1994 08:49:37 GMT` (RFC 9110, 5.6.7).
package enum HTTPDate {
  private static let days = ["Sun", "Mon", "Tue", "Wed", "Thu", "Fri", "Sat"]
  private static let months = [
    "Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec",
  ]
  private static let clock: Date.ISO8601FormatStyle = .iso8601.time(includingFractionalSeconds: false)

  package static func text(_ time: Timestamp) -> String {
    let (year, date): (Int64, Date) = time.gregorian
    let parts: DateComponents = Timestamp.calendar.dateComponents([.weekday, .day, .month], from: date)
    // A year that does not fit into C's `struct tm` is shown as 1970.
    guard Int32(exactly: year - 1_900) != nil, let weekday = parts.weekday, let day = parts.day, let month = parts.month
    else { return "Thu, 01 Jan 1970 00:00:00 GMT" }
    let zeros: String = String(repeating: "0", count: max(0, 4 - "\(year)".count))
    return "\(Self.days[weekday - 1]), \(day < 10 ? "0" : "")\(day) \(Self.months[month - 1]) \(zeros)\(year) "
      + "\(Self.clock.format(date)) GMT"
  }

  /// Nil for other formats.
  package static func time(_ text: String) -> Timestamp? {
    let fields = text.split(separator: " ")
    guard fields.count == 6, fields[5] == "GMT", let day = Int(fields[1]), let year = Int16(fields[3]),
      let month = Self.months.firstIndex(of: String(fields[2])), (1...31).contains(day), (0...9999).contains(year)
    else { return nil }
    let clock = fields[4].split(separator: ":").compactMap { Int($0) }
    guard clock.count == 3, (0...23).contains(clock[0]), (0...59).contains(clock[1]), (0...60).contains(clock[2]) else {
      return nil
    }
    return Timestamp(
      year: year, DateComponents(month: month + 1, day: day, hour: clock[0], minute: clock[1], second: clock[2]))
  }
}
