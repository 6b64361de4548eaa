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

  /// Warns a program that hosts a service in the directory of a storage-only node.
  static func printWarning(storageOnlyNode node: String) {
    let finding: Finding = Finding(storageOnlyNodeBesideServices: node)
    self.printNote("warning: \(finding.problem); \(finding.remedy)")
  }

  /// Warns on standard error that the output for a path may be stale.
  static func noteStale(_ path: String) {
    self.printNote("this may be stale, as the parent cluster cannot be reached", about: path)
  }
}
