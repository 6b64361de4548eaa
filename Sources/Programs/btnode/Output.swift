// SPDX-License-Identifier: Apache-2.0

private import Glibc
internal import Support

/// Writes lines to standard output and standard error, without buffering.
enum Output {
  static func line(_ text: String) { self.write(text + "\n", to: STDOUT_FILENO) }

  static func text(_ text: String) { self.write(text, to: STDOUT_FILENO) }

  static func error(_ text: String) { self.write(text + "\n", to: STDERR_FILENO) }

  /// Why output was lost, unless its reader has merely left. The command finishes its work first, and then fails.
  static var failure: String? { self.firstFailure.withLock { $0 } }

  private static let firstFailure: Mutex<String?> = Mutex(nil)

  private static func write(_ text: String, to file: Int32) {
    guard !writeAll(Array(text.utf8), to: file), file == STDOUT_FILENO, errno != EPIPE else { return }
    let reason: String = String(cString: strerror(errno))
    self.firstFailure.withLock { $0 = $0 ?? reason }
  }
}
