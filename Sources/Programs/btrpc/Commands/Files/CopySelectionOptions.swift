// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser
private import Support
internal import Trees

/// The options by which `put` and `get` choose files.
struct CopySelectionOptions: ParsableArguments {
  @Flag(
    name: .long,
    help: ArgumentHelp(
      "Skip files of the same size and modification time. Newer files at the destination are reported and "
        + "replaced. Implies -p."))
  var update: Bool = false

  @Flag(help: "Like --update, but also skip files that are newer at the destination.")
  var keepNewer: Bool = false

  @OptionGroup var excluding: ExcludeOption

  @Flag(help: "Print the files that would be copied, and change nothing.")
  var dryRun: Bool = false

  var skipsUnchanged: Bool { self.update || self.keepNewer }

  /// The name of an option that was given; nil if all files are simply copied.
  var givenOption: String? {
    [
      (self.update, "--update"), (self.keepNewer, "--keep-newer"), (!self.excluding.patterns.isEmpty, "--exclude"),
      (self.dryRun, "--dry-run"),
    ].first(where: \.0)?.1
  }

  /// - Parameter sources: those in the domain.
  func selection(_ options: GlobalOptions, _ progress: ProgressLine, from sources: [RemotePath] = []) throws
    -> CopySelection
  {
    var selection: CopySelection = CopySelection()
    (selection.skipsUnchanged, selection.keepsNewer) = (self.skipsUnchanged, self.keepNewer)
    selection.isDryRun = self.dryRun
    selection.exclusions = try self.excluding.exclusions()
    selection.exclusions.contentSources = sources.compactMap(\.directoryOfContents)
    if self.update, !options.json, TerminalPrompt.isAvailable {
      let question: NewerFileQuestion = NewerFileQuestion(progress)
      selection.confirmReplacement = { try await question.mayReplace($0) }
    }
    return selection
  }

  /// Prints the files that were copied as JSON, or those of a dry run in any form.
  func print(_ results: CopyResults, asJSON: Bool, line: (CopyResults.PlannedFile) -> String) throws {
    guard self.dryRun else { return asJSON ? try JSONOutput.print(results.files) : () }
    if asJSON { return try JSONOutput.print(results.plannedFiles) }
    for file in results.plannedFiles { try CommandOutput.printLine(Terminal.escaped(line(file))) }
  }
}

/// Asks whether to replace a newer file, until the user answers for all of them.
private final class NewerFileQuestion: Sendable {
  private let progress: ProgressLine
  private let answerForAll: Mutex<Bool?> = Mutex(nil)

  init(_ progress: ProgressLine) { self.progress = progress }

  func mayReplace(_ path: String) async throws -> Bool {
    if let replaces = self.answerForAll.withLock({ $0 }) {
      self.progress.finish()
      CommandOutput.printNote(replaces ? "replacing this newer file" : "kept this newer file", about: path)
      return replaces
    }
    let answer: String = try await self.progress.whileHidden {
      try await TerminalPrompt.ask("\(path) is newer than the source. Replace it? [y/N/all/none]") ?? "none"
    }
    if ["a", "all", "none"].contains(answer) { self.answerForAll.withLock { $0 = answer != "none" } }
    return ["y", "yes", "a", "all"].contains(answer)
  }
}
