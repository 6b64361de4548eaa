// SPDX-License-Identifier: Apache-2.0

extension CommandOutput {
  /// Prints a remark about a command that succeeds, on standard error.
  static func printNote(_ note: String, about path: String) {
    self.flushQuietly()
    self.printError(Terminal.escaped("btrpc: \(path): \(note)"))
  }
}
