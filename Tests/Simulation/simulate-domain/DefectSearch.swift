// SPDX-License-Identifier: Apache-2.0

import DomainSimulation

/// Enables the deliberate bugs of the programs, one after the other, and runs worlds until one detects the bug.
struct DefectSearch {
  private let options: Options

  /// - Parameter options: `worldCount` is the maximum number of worlds for each bug.
  init(_ options: Options) {
    var options = options
    options.endsAtFailure = true
    self.options = options
  }

  /// Prints a table.
  ///
  /// - Returns: whether all bugs were detected.
  func run() throws -> Bool {
    guard Set(DefectNames.all).count == DefectNames.all.count else {
      throw SimulationError("two deliberate bugs have the same name; rename one")
    }
    var lines: [String] = []
    var missedCount = 0
    for name in DefectNames.all {
      var options = self.options
      options.defect = name
      options.runsTransactions = name.hasPrefix(DefectNames.transactionPrefix)
      let summary = try WorldRunner(options).runWorlds()
      let outcome =
        summary.failedCount > 0
        ? "found after \(summary.worldCount) worlds"
        : summary.worldCount == 0 ? "NOT FOUND: no world could begin" : "NOT FOUND in \(summary.worldCount) worlds"
      if summary.failedCount == 0 { missedCount += 1 }
      lines.append("\(name): \(outcome)")
    }
    print("\n" + lines.joined(separator: "\n"))
    print("\(lines.count - missedCount) of \(lines.count) faults were found")
    return missedCount == 0
  }
}
