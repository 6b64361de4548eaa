// SPDX-License-Identifier: Apache-2.0

internal import Foundation

/// The data that processes have read (proc_pid_io(5), rchar).
enum ProcessReads {
  /// The total number of bytes that these processes have read from files, whether cached or not, and from sockets.
  static func byteCount(of pids: [Int32]) throws -> Int {
    try pids.reduce(0) { sum, pid in
      let path = "/proc/\(pid)/io"
      let lines = try String(contentsOfFile: path, encoding: .utf8).split(separator: "\n")
      guard let count = lines.first(where: { $0.hasPrefix("rchar:") })?.split(separator: " ").last.flatMap({ Int($0) })
      else { throw BenchFailure("\(path) does not count the bytes read") }
      return sum + count
    }
  }
}
