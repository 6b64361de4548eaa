// SPDX-License-Identifier: Apache-2.0

/// The violations that one command has caused, with all commands that led to them.
package struct BrokenPromise: Error, CustomStringConvertible {
  let violations: [String]
  let steps: [String]
  let before: Snapshot
  let after: Snapshot

  package var description: String {
    var lines: [String] = self.violations + ["Steps:"] + self.steps.map { "  \($0)" }
    for (title, snapshot) in [("Before the last step:", self.before), ("After it:", self.after)] {
      lines += [title] + snapshot.entries.map { "  \($0)" }.sorted()
    }
    return lines.joined(separator: "\n")
  }
}
