// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser
private import FoundationEssentials
internal import Trees

/// `--exclude`, for `put`, `get` and `diff`.
struct ExcludeOption: ParsableArguments {
  @Option(
    name: .customLong("exclude"),
    help: ArgumentHelp("Skip matching files and directories, such as '*.tmp'. Can be repeated.", valueName: "pattern"))
  var patterns: [String] = []

  func validate() throws {
    do { _ = try Exclusions(self.patterns) } catch { throw ValidationError("--exclude: \(error.message).") }
  }

  func exclusions() throws -> Exclusions {
    self.patterns.isEmpty ? Exclusions() : try Exclusions(self.patterns, from: FileManager.default.currentDirectoryPath)
  }

  static func warn(afterCopyWith exclusions: Exclusions) {
    self.warnOfUnusedPatterns(in: exclusions)
    if exclusions.leavesNoFile {
      CommandOutput.printNote("warning: --exclude has left out everything, so no file is copied")
    }
  }

  /// A pattern in another program's syntax matches nothing, and would let secrets be copied without a word.
  static func warnOfUnusedPatterns(in exclusions: Exclusions) {
    for pattern in exclusions.unusedPatterns { CommandOutput.printNote("--exclude '\(pattern)' has matched nothing") }
  }
}
