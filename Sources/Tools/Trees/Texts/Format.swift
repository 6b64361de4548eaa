// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient
private import Glibc

/// Formats numbers, times and modes for users.
package enum Format {
  /// Such as `0`, `999`, `1.0K`, `12K` or `1.5M`. Uses powers of 1,024 and rounds up, like `ls -h`.
  package static func size(_ byteCount: UInt64) -> String {
    let units = ["K", "M", "G", "T", "P", "E"]
    guard byteCount >= 1024 else { return "\(byteCount)" }
    var value = Double(byteCount)
    var unit = -1
    while value >= 1024, unit + 1 < units.count {
      value /= 1024
      unit += 1
    }
    // Rounding may reach the next unit.
    if value > 1023, unit + 1 < units.count { return "1.0\(units[unit + 1])" }
    let tenths = (value * 10).rounded(.up)
    if tenths < 100 { return "\(Int(tenths) / 10).\(Int(tenths) % 10)\(units[unit])" }
    return "\(Int(value.rounded(.up)))\(units[unit])"
  }

  /// Such as `12.3 MiB (12,897,485 bytes)`.
  package static func exactSize(_ byteCount: UInt64) -> String {
    let exact = "\(self.grouped(byteCount)) byte\(byteCount == 1 ? "" : "s")"
    if byteCount < 1024 { return exact }
    let size = self.size(byteCount)
    return "\(size.dropLast()) \(size.suffix(1))iB (\(exact))"
  }

  package static func grouped(_ number: UInt64) -> String {
    var text = ""
    for (index, digit) in "\(number)".reversed().enumerated() {
      if index > 0, index % 3 == 0 { text.append(",") }
      text.append(digit)
    }
    return String(text.reversed())
  }

  /// Such as `2026-03-01 12:00:05`, in this machine's time zone.
  package static func time(_ time: Timestamp, seconds: Bool = false) -> String {
    var clock = time_t(time.seconds)
    var parts = tm()
    guard localtime_r(&clock, &parts) != nil else { return time.description }
    let date =
      "\(self.padded(Int(parts.tm_year) + 1900, 4))-\(self.padded(parts.tm_mon + 1))-\(self.padded(parts.tm_mday))"
    let time = "\(self.padded(parts.tm_hour)):\(self.padded(parts.tm_min))"
    return seconds ? "\(date) \(time):\(self.padded(parts.tm_sec))" : "\(date) \(time)"
  }

  /// Such as `-rw-r--r--`, followed by `+` if there is an access list.
  package static func mode(_ mode: FileMode, _ type: FileType, hasAccessList: Bool = false) -> String {
    var text =
      switch type {
      case .directory: "d"
      case .symbolicLink: "l"
      case .credential: "c"
      case .superblock: "s"
      default: "-"
      }
    for (shift, special, letter) in [(6, 0o4000, "s"), (3, 0o2000, "s"), (0, 0o1000, "t")] {
      let bits = Int(mode.rawValue) >> shift & 7
      text += bits & 4 != 0 ? "r" : "-"
      text += bits & 2 != 0 ? "w" : "-"
      if Int(mode.rawValue) & special != 0 {
        text += bits & 1 != 0 ? letter : letter.uppercased()
      } else {
        text += bits & 1 != 0 ? "x" : "-"
      }
    }
    return hasAccessList ? text + "+" : text
  }

  /// Such as `1m 05s`, `12s` or `0.4s`.
  package static func duration(_ duration: Duration) -> String {
    let milliseconds = duration.milliseconds
    if milliseconds < 10_000 { return "\(milliseconds / 1000).\(milliseconds % 1000 / 100)s" }
    let seconds = milliseconds / 1000
    if seconds < 60 { return "\(seconds)s" }
    if seconds < 3600 { return "\(seconds / 60)m \(self.padded(Int(seconds % 60)))s" }
    return "\(seconds / 3600)h \(self.padded(Int(seconds / 60 % 60)))m"
  }

  /// The time that the remaining bytes take, such as `1m 05s`. Nil if it is unknown or exceeds a hundred hours: the
  /// size comes from the other side and can be up to 2^64-1, and the rate can be close to zero.
  package static func timeLeft(byteCount: UInt64, bytesPerSecond: Double) -> String? {
    let seconds = Double(byteCount) / bytesPerSecond
    return seconds < 360_000 ? self.duration(.milliseconds(Int64(seconds * 1000))) : nil
  }

  /// Aligns the columns of a table. Columns in `right` are aligned to the right. The last column is not padded.
  package static func table(_ rows: [[String]], right: Set<Int> = []) -> [String] {
    var widths: [Int] = []
    for row in rows {
      for (column, cell) in row.enumerated() {
        if column == widths.count { widths.append(0) }
        widths[column] = max(widths[column], cell.count)
      }
    }
    return rows.map { row in
      row.enumerated().map { column, cell in
        let padding = String(repeating: " ", count: widths[column] - cell.count)
        if right.contains(column) { return padding + cell }
        return column == row.count - 1 ? cell : cell + padding
      }.joined(separator: "  ")
    }
  }

  private static func padded(_ value: some BinaryInteger, _ width: Int = 2) -> String {
    let digits = "\(value)"
    return String(repeating: "0", count: max(0, width - digits.count)) + digits
  }
}

// Whole numbers, without a detour through Double: the longest duration in the answer of a process would be rounded up,
// and would not fit into an Int64 any more.
extension Duration {
  package var milliseconds: Int64 {
    self.components.seconds * 1_000 + self.components.attoseconds / 1_000_000_000_000_000
  }

  package var microseconds: Int64 {
    self.components.seconds * 1_000_000 + self.components.attoseconds / 1_000_000_000_000
  }
}
