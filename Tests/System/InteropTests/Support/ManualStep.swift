// SPDX-License-Identifier: Apache-2.0

import Foundation

/// A command of a page of the manual, and the output that the page shows. CONTRIBUTING.md has the rules.
struct ManualStep: Equatable {
  var command: String
  var output: [String] = []

  /// The exit status that a final comment like `# fails with status 1` names; else 0.
  var status: String {
    self.command.firstMatch(of: /# [a-z ]*status ([0-9]+)$/).map { String($0.1) } ?? "0"
  }

  private enum Block { case none, session, pasted, output, file, skipped }

  /// The steps of a page, after those of the page that it continues.
  ///
  /// - Parameter section: the anchor of the last section to read; nil for the whole page.
  static func all(of page: URL, through section: Substring? = nil) throws -> [ManualStep] {
    var steps: [ManualStep] = []
    var isLastSection = false
    var block = Block.none
    var previous = Block.none
    for line in try String(contentsOf: page, encoding: .utf8).components(separatedBy: "\n") {
      let last = steps.count - 1
      switch block {
      case .none:
        if let section, line.hasPrefix("##") {
          if isLastSection { return steps }
          isLastSection = line.lowercased().split(separator: " ").dropFirst().joined(separator: "-") == section
        } else if let link = line.wholeMatch(of: /<!-- test: after ([^#]+?)(?:#(.+))? -->/) {
          let earlier = page.deletingLastPathComponent().appending(path: String(link.1))
          steps = try self.all(of: earlier, through: link.2) + steps
        } else if line == "```console" || line == "<!-- test" {
          block = .session
        } else if line == "```bash" {
          block = .pasted
          steps.append(ManualStep(command: ""))
        } else if line.hasPrefix("```") {
          block = line == "```text" && previous == .pasted ? .output : .skipped
        }
        previous = .none
      case _ where line == "```" || line == "-->":
        if block == .file { steps[last].command += "\nEND" }
        (previous, block) = (block, .none)
      case .skipped:
        guard let name = line.wholeMatch(of: /(?:#|\/\/) (\w+\.(?:py|proto|sh))/)?.1 else { continue }
        block = .file
        steps.append(ManualStep(command: "cat > \(name) <<'END'"))
      case .session where line.hasPrefix("$ "):
        steps.append(ManualStep(command: String(line.dropFirst(2))))
      case .session where !steps[last].command.hasSuffix("\\"), .output:
        steps[last].output.append(line)
      case .session, .pasted, .file:
        steps[last].command += "\n\(line)"
      }
    }
    return steps
  }

  /// Whether lines of the same shape were printed, in any order. Other lines are allowed if the page has a line `…`.
  func isShown(by printed: String) -> Bool {
    // Bash reports at any time that a job was killed.
    var left = Self.shapes(printed).filter { !$0.contains(" Killed ") }
    for line in Self.shapes(self.output.filter { $0 != "…" }.joined(separator: "\n")) {
      let ends = line.components(separatedBy: "…")
      let place = left.firstIndex { ends.count == 2 ? $0.hasPrefix(ends[0]) && $0.hasSuffix(ends[1]) : $0 == line }
      guard let place else { return false }
      left.remove(at: place)
    }
    return left.isEmpty || self.output.contains("…")
  }

  /// The lines that are not empty, with 0 in place of each id, number, size and time, and one 0 for several in a row.
  private static func shapes(_ text: String) -> [String] {
    let code = /([0-9A-Z]{4}-){3}[0-9A-Z]{5}/
    // Further backups within the same second are numbered.
    let backup = /[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}-[0-9]{2}-[0-9]{2}Z(-[0-9]+)?/
    let named = text.replacing(code, with: "0").replacing(backup, with: "0").replacing(/[a-z0-9]{16,}/, with: "0")
    let counted = named.replacing(/[0-9]+(\.[0-9]+)?/, with: "0")
    let measured = counted.replacing(/0([KMGTP]?i?B?|ms|µs|[smh])(?![A-Za-z0-9])/, with: "0")
    let zeros = /0( 0)+/
    let lines: [String] = measured.components(separatedBy: "\n").map { $0.split(separator: " ").joined(separator: " ") }
    return lines.filter { !$0.isEmpty }.map { $0.replacing(zeros, with: "0") }
  }
}
