// SPDX-License-Identifier: Apache-2.0

private import Glibc

/// Tells whether a pending signal will end the program that a thread belongs to. Reads the thread's signals from
/// `/proc`.
struct FatalSignalDetector {
  private var signalMasksByField: [Substring: UInt64] = [:]

  /// - Parameter status: contents of a file `/proc/…/status`.
  init(status: String) {
    for line in status.split(separator: "\n") where line.hasPrefix("S") {
      let parts = line.split(separator: ":", maxSplits: 1)
      guard parts.count == 2, let set = UInt64(parts[1].drop { $0 == "\t" }, radix: 16) else { continue }
      self.signalMasksByField[parts[0]] = set
    }
  }

  /// - Parameter threadID: 0 for a thread that this process cannot see, whose signals are unknown.
  init(of threadID: UInt32) {
    let status = threadID == 0 ? nil : try? readAll("/proc/\(threadID)/status")
    self.init(status: String(decoding: status ?? [], as: UTF8.self))
  }

  /// Whether the thread has a pending signal that will end the program.
  var hasFatalSignal: Bool {
    func set(_ name: Substring) -> UInt64 { self.signalMasksByField[name] ?? 0 }
    let pending = set("SigPnd") | set("ShdPnd")
    return pending & ~(set("SigBlk") | set("SigIgn") | set("SigCgt") | Self.nonfatalSignals) != 0
  }

  /// Signals that do not end a program by default.
  private static let nonfatalSignals = [SIGCHLD, SIGCONT, SIGSTOP, SIGTSTP, SIGTTIN, SIGTTOU, SIGURG, SIGWINCH]
    .reduce(0 as UInt64) { $0 | 1 << UInt64($1 - 1) }
}
