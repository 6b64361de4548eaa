// SPDX-License-Identifier: Apache-2.0

private import Glibc
internal import Support
internal import Trees

/// Writes lines to standard output and standard error, without buffering.
enum Output {
  /// Escapes control characters other than line ends, because names can contain them.
  static func line(_ text: String) {
    let lines: [String] = text.unicodeScalars.split(separator: "\n", omittingEmptySubsequences: false)
      .map { Terminal.escaped(String($0)) }
    self.write(lines.joined(separator: "\n") + "\n", to: STDOUT_FILENO)
  }

  static func text(_ text: String) { self.write(text, to: STDOUT_FILENO) }

  static func error(_ text: String) { self.write(text + "\n", to: STDERR_FILENO) }

  /// Writes to standard error, after the program's name. Drops control characters, which may come from a server.
  static func note(_ text: String) {
    let shown: String.UnicodeScalarView = text.unicodeScalars.filter {
      $0 == "\n" || ![.control, .format].contains($0.properties.generalCategory)
    }
    self.error("btnode: \(String(shown))")
  }

  /// Why output was lost, unless its reader has merely left. The command finishes its work first, and then fails.
  static var failure: String? { self.firstFailure.withLock { $0 } }

  private static let firstFailure: Mutex<String?> = Mutex(nil)

  private static func write(_ text: String, to file: Int32) {
    guard !writeAll(Array(text.utf8), to: file), file == STDOUT_FILENO, errno != EPIPE else { return }
    let reason: String = String(cString: strerror(errno))
    self.firstFailure.withLock { $0 = $0 ?? reason }
  }
}
