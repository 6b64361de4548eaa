// SPDX-License-Identifier: Apache-2.0

import Foundation
import TestSupport
import Testing

@Suite("btbench", .timeLimit(.minutes(15)), .timed)
struct BenchCommandTests {
  private struct Report: Decodable {
    struct Figure: Decodable {
      var name: String
      var median: Double
    }

    struct Row: Decodable {
      var name: String
    }

    var figures: [Figure]
    var rows: [Row]
    var failures: [String]
  }

  @Test("the benchmark measures each phase that needs no other program, and leaves nothing behind")
  func quick() async throws {
    let scratch = try Scratch()
    let results = try Scratch()
    let phases = ["start", "transfer"]
    let json = "\(results.path)/report.json"
    let end = try await Program.succeed(
      "btbench",
      ["--quick", "--dir", scratch.path, "--json", json] + phases.flatMap { ["--only", $0] })
    let report = try JSONDecoder().decode(Report.self, from: Data(contentsOf: URL(filePath: json)))
    #expect(report.figures.allSatisfy { $0.median > 0 && $0.median.isFinite }, "\(report)")
    #expect(report.failures == [])
    #expect(end.output.contains("\nmemory.node.transfer "), "\(end.output)")
    #expect(report.rows.map(\.name).contains("one process: large file, read"))
    for row in report.rows { #expect(end.output.contains("\n\(row.name) "), "\(end.output)") }
    try scratch.expectNothingLeft()
  }

  @Test("the benchmark keeps its results when a phase fails, and names that phase")
  func failure() async throws {
    let scratch = try Scratch()
    let results = try Scratch()
    let json = "\(results.path)/report.json"
    // Use a command line tool that fails, and no grpc-go to compare with.
    let end = try await Program.run(
      "btbench",
      [
        "--quick", "--only", "start", "--only", "grpc", "--only", "transfer", "--tool", "/bin/false", "--grpc",
        scratch.path,
        "--dir", scratch.path, "--json", json,
      ])
    #expect(end.status == 1 && end.errors.contains("run 1, start: "), "\(end)")
    #expect(end.output.contains("\nmemory.node.transfer ") && end.output.contains("grpcload is missing"), "\(end)")
    let report = try JSONDecoder().decode(Report.self, from: Data(contentsOf: URL(filePath: json)))
    #expect(report.figures.contains { $0.name == "transfer.read" })
    #expect(report.failures.count == 1 && report.failures.allSatisfy { $0.hasPrefix("run 1, start: ") }, "\(report)")
    try scratch.expectNothingLeft()
  }

  @Test(
    "the benchmarks of everyday work, efficiency and upkeep print their tables, and leave nothing behind", .soak,
    .needs("user-namespaces"),
    arguments: [
      ("everyday --only local turns --jobs trees large --peers --files 20 --mib 16", "| get -r, files/s |"),
      ("efficiency --only cp copies slow-wait --mib 16", "| copies of each uploaded byte at the leader |"),
      ("upkeep --only start backup catch-up --sizes 4:100 --missed 1", "| catch-up: sent, MiB |"),
    ])
  func scripts(command: String, row: String) async throws {
    let scratch = try Scratch()
    let programs = try Built.programs
    let python: [String] = ["-C", Installed.path("scripts"), Installed.python, "-B", "-m"]
    let options: [String] = ["--rounds", "1", "--programs", programs, "--dir", scratch.path]
    let end = try await Program.succeed("env", python + "benchmarks.\(command)".components(separatedBy: " ") + options)
    #expect(end.output.contains(row), "\(end)")
    try scratch.expectNothingLeft()
  }

  @Test("'btbench table' joins the reports of several benchmarks into one table, with all failures")
  func table() async throws {
    let results = try Scratch()
    let files = [
      """
      {"rows": [
        {"name": "puts", "unit": "ops/s", "blocktree": {"median": 3000, "least": 2800.4, "most": 3100},
         "peer": "etcd", "beside": {"median": 1500, "least": 1500, "most": 1500},
         "ratio": {"median": 2, "least": 1.87, "most": 2.07}},
        {"name": "gap", "unit": "ms", "blocktree": {"median": 900, "least": 900, "most": 900}}
      ], "failures": ["run 2, etcd, idle: there is no leader\\nlast words"]}
      """,
      #"{"trie": {"scopeCount": 1}}"#,
      """
      {"rows": [{"name": "gap", "unit": "ms", "blocktree": {"median": 148.6, "least": 99, "most": 160}}]}
      """,
    ].enumerated().map { ("\(results.path)/\($0.offset).json", $0.element) }
    for (file, text) in files { try text.write(toFile: file, atomically: true, encoding: .utf8) }
    let end = try await Program.succeed("btbench", ["table"] + files.map(\.0))
    #expect(
      end.lines == [
        "|  | Blocktree | beside | ratio |",
        "| --- | --- | --- | --- |",
        "| puts | 3,000 (2,800 – 3,100) ops/s | etcd: 1,500 ops/s | 2 (1.87 – 2.07) |",
        "| gap | 149 (99 – 160) ms |  |  |",
        "",
        "Not measured: run 2, etcd, idle: there is no leader last words",
      ])
    let wrong = try await Program.run("btbench", ["table", "/dev/null"])
    #expect(wrong.status == 1 && wrong.errors.contains("/dev/null is not a benchmark result"))
  }

  @Test("the benchmark measures messages between two programs")
  func messages() async throws {
    let results = try Scratch()
    let json = "\(results.path)/report.json"
    try await Program.succeed(
      "btbench", ["messages", "--quick", "--dir", results.path, "--peers", results.path, "--json", json])
    let report = try JSONDecoder().decode(Report.self, from: Data(contentsOf: URL(filePath: json)))
    for name in ["ask.1", "ask.64", "tell"] {
      #expect(report.figures.contains { $0.name == "message.\(name)" && $0.median > 0 }, "\(name)")
    }
  }
}
