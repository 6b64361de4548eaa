// SPDX-License-Identifier: Apache-2.0

internal import Foundation

/// A process's resident memory (proc_pid_status(5)).
struct ProcessMemory: Sendable {
  let pid: Int32

  /// Resets the peak to the current value (proc_pid_clear_refs(5)). If this is not permitted, the peak since the start
  /// of the process remains.
  func resetPeak() {
    guard let file = FileHandle(forWritingAtPath: "/proc/\(self.pid)/clear_refs") else { return }
    try? file.write(contentsOf: Data("5\n".utf8))
    try? file.close()
  }

  /// The peak in millions of bytes; nil if the process has ended.
  var peakMegabytes: Double? { self.megabytes("VmHWM:") }

  /// The current size of heap and stacks, without program code, in millions of bytes; nil if the process has ended.
  var anonymousMegabytes: Double? { self.megabytes("RssAnon:") }

  private func megabytes(_ field: String) -> Double? {
    guard let text = try? String(contentsOfFile: "/proc/\(self.pid)/status", encoding: .utf8) else { return nil }
    for line in text.split(separator: "\n") where line.hasPrefix(field) {
      return line.split(whereSeparator: \.isWhitespace).dropFirst().first.flatMap { Double($0) }.map {
        $0 * 1_024 / 1e6
      }
    }
    return nil
  }
}
