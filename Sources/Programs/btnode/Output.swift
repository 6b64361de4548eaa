// SPDX-License-Identifier: Apache-2.0

private import Glibc
internal import Support

/// Writes lines to standard output and standard error, without buffering.
enum Output {
  static func line(_ text: String) { self.write(text + "\n", to: STDOUT_FILENO) }

  static func text(_ text: String) { self.write(text, to: STDOUT_FILENO) }

  static func error(_ text: String) { self.write(text + "\n", to: STDERR_FILENO) }

  private static func write(_ text: String, to file: Int32) { _ = writeAll(Array(text.utf8), to: file) }
}
