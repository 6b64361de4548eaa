// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser

/// `--runs`
struct RunsOption: ParsableArguments {
  static let allowedCounts = 1...100

  @Option(help: "The number of runs.")
  var runs: Int?

  func validate() throws {
    guard Self.allowedCounts.contains(self.runs ?? 1) else { throw ValidationError("--runs must be 1 to 100.") }
  }
}
