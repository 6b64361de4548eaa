// SPDX-License-Identifier: Apache-2.0

/// The counters of a transfer, and their text for a terminal.
struct TransferStatus {
  var byteCount: UInt64 = 0
  var fileCount: Int = 0
  /// The files that needed no transfer, such as unchanged ones with `--update`.
  var skippedFileCount: Int = 0
  var skippedByteCount: UInt64 = 0
  /// Nil while unknown.
  var totalByteCount: UInt64?
  /// Nil while unknown.
  var totalFileCount: Int?
  /// Whether any remaining file may turn out to need no transfer. The remaining time is then unknown.
  var maySkipFiles: Bool = false

  private static let labelWidthMin: Int = 8

  /// The progress line. It is shorter than `width`, because a wrapped line could not be erased.
  func line(label: String, elapsed: Duration, width: Int) -> String {
    let rate: Double = elapsed > .zero ? Double(self.byteCount) / (elapsed / .seconds(1)) : 0
    let done: UInt64 = self.byteCount + min(self.skippedByteCount, .max - self.byteCount)
    let doneFileCount: Int = self.fileCount + self.skippedFileCount
    // Files can grow during a copy. A total that was exceeded is wrong, so it is no longer shown.
    let total: UInt64? = self.totalByteCount.flatMap { $0 >= done ? $0 : nil }
    var text: String = Format.size(done) + (total.map { "/\(Format.size($0))" } ?? "")
    text += "  \(Format.size(UInt64(min(rate, 1e18))))B/s"
    if let totalFileCount, totalFileCount >= doneFileCount {
      text += "  \(doneFileCount)/\(totalFileCount) files"
    } else if doneFileCount > 0 {
      text += "  \(doneFileCount) files"
    }
    if let total, total > 0 {
      if !self.maySkipFiles, done < total, let left = Format.timeLeft(byteCount: total - done, bytesPerSecond: rate) {
        text += "  \(left) left"
      }
      if let barWidth = [20, 10].first(where: { Self.labelWidthMin + $0 + text.count + 7 <= width }) {
        text = "\(Self.bar(Double(done) / Double(total), width: barWidth))  \(text)"
      }
    }
    let room: Int = max(Self.labelWidthMin, width - text.count - 3)
    let label: String = Terminal.escaped(label)
    return String("\(label.count > room ? "…" + label.suffix(room - 1) : label)  \(text)".prefix(max(0, width - 1)))
  }

  /// Such as `Copied 1,204 files (3.4MB) in 2.1s, skipped 17.`
  func summary(elapsed: Duration, hasFailures: Bool) -> String {
    let files: String = "\(Format.grouped(UInt64(self.fileCount))) file\(self.fileCount == 1 ? "" : "s")"
    var text: String = "Copied \(files) (\(Format.size(self.byteCount))B) in \(Format.duration(elapsed))"
    if self.skippedFileCount > 0 { text += ", skipped \(Format.grouped(UInt64(self.skippedFileCount)))" }
    return text + (hasFailures ? ". There were errors; see above." : ".")
  }

  private static func bar(_ fraction: Double, width: Int) -> String {
    let filled: Int = min(width, max(0, Int(fraction * Double(width))))
    return "[\(String(repeating: "#", count: filled))\(String(repeating: ".", count: width - filled))]"
  }
}
