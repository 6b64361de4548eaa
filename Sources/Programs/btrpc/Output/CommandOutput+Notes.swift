// SPDX-License-Identifier: Apache-2.0

internal import Administration
internal import Trees

extension CommandOutput {
  /// Prints a remark about a command that succeeds, on standard error.
  static func printNote(_ note: String, about path: String) { self.printNote("\(path): \(note)") }

  /// Prints a remark that names its own subject, on standard error.
  static func printNote(_ note: String) {
    self.flushQuietly()
    self.printError(Terminal.escaped("btrpc: \(note)"))
  }

  /// Qualifies the times until which the trash keeps items. Prints only at a terminal, because scripts parse the rows.
  static func noteEarlyDeletions() {
    guard Terminal.isErrorTerminal else { return }
    self.printNote(
      "when space runs out, the oldest items go sooner; versions that their author replaced are thinned out")
  }

  /// Warns on standard error that the output for a path may be stale.
  static func noteStale(_ path: String) {
    self.printNote("this may be stale, as the parent cluster cannot be reached", about: path)
  }
}
