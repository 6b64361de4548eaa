// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient
private import Glibc

/// HTTP dates: `Sun, 06 Nov 1994 08:49:37 GMT` (RFC 9110, 5.6.7).
package enum HTTPDate {
  private static let days = ["Sun", "Mon", "Tue", "Wed", "Thu", "Fri", "Sat"]
  private static let months = [
    "Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec",
  ]

  package static func text(_ time: Timestamp) -> String {
    var clock = time_t(time.seconds)
    var parts = tm()
    guard gmtime_r(&clock, &parts) != nil, Self.days.indices.contains(Int(parts.tm_wday)),
      Self.months.indices.contains(Int(parts.tm_mon))
    else { return "Thu, 01 Jan 1970 00:00:00 GMT" }
    func two(_ number: Int32) -> String { number < 10 ? "0\(number)" : "\(number)" }
    let year = "\(Int(parts.tm_year) + 1900)"
    let date =
      "\(two(parts.tm_mday)) \(Self.months[Int(parts.tm_mon)]) "
      + String(repeating: "0", count: max(0, 4 - year.count)) + year
    return
      "\(Self.days[Int(parts.tm_wday)]), \(date) \(two(parts.tm_hour)):\(two(parts.tm_min)):\(two(parts.tm_sec)) GMT"
  }

  /// Nil for other formats.
  package static func time(_ text: String) -> Timestamp? {
    let fields = text.split(separator: " ")
    guard fields.count == 6, fields[5] == "GMT", let day = Int32(fields[1]), let year = Int32(fields[3]),
      let month = Self.months.firstIndex(of: String(fields[2])), (1...31).contains(day), (0...9999).contains(year)
    else { return nil }
    let clock = fields[4].split(separator: ":").compactMap { Int32($0) }
    guard clock.count == 3, (0...23).contains(clock[0]), (0...59).contains(clock[1]), (0...60).contains(clock[2]) else {
      return nil
    }
    var parts = tm()
    (parts.tm_year, parts.tm_mon, parts.tm_mday) = (year - 1900, Int32(month), day)
    (parts.tm_hour, parts.tm_min, parts.tm_sec) = (clock[0], clock[1], clock[2])
    return Timestamp(seconds: Int64(timegm(&parts)), fraction: 0)
  }
}
