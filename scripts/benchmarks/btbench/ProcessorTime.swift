// SPDX-License-Identifier: Apache-2.0

private import Glibc

/// The processor time that processes have used.
enum ProcessorTime {
  /// The processor time of this process, in seconds.
  static var ofThisProcess: Double { self.of([getpid()]) }

  /// The total processor time of these processes, in seconds. Processes that have ended count as 0.
  static func of(_ pids: [Int32]) -> Double {
    pids.reduce(0) { sum, pid in
      // Use the process's clock: /proc has steps of 10 ms, which an idle process uses in several seconds.
      var clock = clockid_t()
      guard clock_getcpuclockid(pid, &clock) == 0 else { return sum }
      // The layout of a `timespec`, whose fields have no names here: Foundation's C module also defines the type.
      var time: (seconds: Int, nanoseconds: Int) = (0, 0)
      let result = withUnsafeMutableBytes(of: &time) { bytes in
        bytes.baseAddress.map { clock_gettime(clock, $0.assumingMemoryBound(to: timespec.self)) }
      }
      return result == 0 ? sum + Double(time.seconds) + Double(time.nanoseconds) / 1e9 : sum
    }
  }
}
