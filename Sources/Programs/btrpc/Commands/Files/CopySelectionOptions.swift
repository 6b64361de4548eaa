// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser
internal import Trees

/// The options by which `put` and `get` choose files.
struct CopySelectionOptions: ParsableArguments {
  @Flag(
    name: [.customLong("update"), .customLong("keep-newer")],
    help: "Skip files that are newer at the destination, or have the same size and modification time. Implies -p.")
  var update: Bool = false

  @OptionGroup var excluding: ExcludeOption

  @Flag(help: "Print the files that would be copied, and change nothing.")
  var dryRun: Bool = false

  /// The name of an option that was given; nil if all files are simply copied.
  var givenOption: String? {
    [(self.update, "--update"), (!self.excluding.patterns.isEmpty, "--exclude"), (self.dryRun, "--dry-run")]
      .first(where: \.0)?.1
  }

  /// - Parameter sources: those in the domain.
  func selection(from sources: [RemotePath] = []) throws -> CopySelection {
    var selection: CopySelection = CopySelection()
    selection.isUpdate = self.update
    selection.isDryRun = self.dryRun
    selection.exclusions = try self.excluding.exclusions()
    selection.exclusions.contentSources = sources.compactMap(\.directoryOfContents)
    return selection
  }

  /// Prints the files that were copied as JSON, or those of a dry run in any form.
  func print(_ results: CopyResults, asJSON: Bool, line: (CopyResults.PlannedFile) -> String) throws {
    guard self.dryRun else { return asJSON ? try JSONOutput.print(results.files) : () }
    if asJSON { return try JSONOutput.print(results.plannedFiles) }
    for file in results.plannedFiles { try CommandOutput.printLine(Terminal.escaped(line(file))) }
  }
}
