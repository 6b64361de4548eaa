// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser
internal import Foundation

/// The common options of all benchmarks that start processes.
struct NodeOptions: ParsableArguments {
  @Flag(help: "A smoke run that takes seconds: one run, with short loads and small files.")
  var quick = false

  @Option(help: ArgumentHelp("Write all figures to this file.", valueName: "file"), completion: .file())
  var json: String?

  @Option(
    help: ArgumentHelp(
      "Work in a new directory below this one, on the disk to be measured. Default: $BENCH_DIR, then beside this program.",
      valueName: "dir"))
  var dir: String?

  @Option(
    name: .customLong("node"),
    help: ArgumentHelp("The btnode executable. Default: btnode beside this program.", valueName: "file"))
  var customBtnodePath: String?

  @Option(
    name: .customLong("tool"),
    help: ArgumentHelp("The btrpc executable. Default: btrpc beside this program.", valueName: "file"))
  var customBtrpcPath: String?

  /// Measures in a new temporary directory, and prints the results, even if the user interrupts the measurement.
  ///
  /// - Parameters:
  ///   - runCount: the number of runs that the user chose.
  ///   - defaultRunCount: the number of runs if the user chose none, and did not pass `--quick`.
  func measureAndPrint(
    runCount: Int?, default defaultRunCount: Int, _ makeBench: (BenchSetup) -> any Bench
  ) async throws {
    let directory = try BTBench.makeWorkDirectory(in: self.dir)
    defer { try? FileManager.default.removeItem(atPath: directory) }
    let setup = BenchSetup(
      runCount: runCount ?? (self.quick ? 1 : defaultRunCount), workDirectory: directory,
      btnodePath: self.customBtnodePath ?? "\(BTBench.programDirectory)/btnode",
      btrpcPath: self.customBtrpcPath ?? "\(BTBench.programDirectory)/btrpc")
    let bench: any Bench = makeBench(setup)
    let record = try await BTBench.cancelOnSignal { await RunResults.gather { try await bench.run(&$0) } }
    let comparisons = bench.comparisons(of: record.figures)
    try Report(scale: bench.scale, roundCount: setup.runCount, comparisons: comparisons, runResults: record)
      .show(json: self.json)
  }
}
