// SPDX-License-Identifier: Apache-2.0

extension CommandOutput {
  /// Prints a remark about a command that succeeds, on standard error.
  static func printNote(_ note: String, about path: String) { self.printNote("\(path): \(note)") }

  /// Prints a remark that names its own subject, on standard error.
  static func printNote(_ note: String) {
    self.flushQuietly()
    self.printError(Terminal.escaped("btrpc: \(note)"))
  }
}
