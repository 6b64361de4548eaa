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
    let phases = ["commits", "reads", "stat", "transfer", "files"]
    let json = "\(results.path)/report.json"
    let end = try await Program.succeed(
      "btbench",
      ["--quick", "--dir", scratch.path, "--json", json] + phases.flatMap { ["--only", $0] })
    let report = try JSONDecoder().decode(Report.self, from: Data(contentsOf: URL(filePath: json)))
    #expect(report.figures.allSatisfy { $0.median > 0 && $0.median.isFinite }, "\(report)")
    #expect(report.failures == [])
    for name in phases.map({ "memory.node.\($0)" }) {
      #expect(report.figures.contains { $0.name == name })
      #expect(end.output.contains("\n\(name) "), "\(end.output)")
    }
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
        "--quick", "--only", "start", "--only", "grpc", "--only", "stat", "--tool", "/bin/false", "--grpc",
        scratch.path,
        "--dir", scratch.path, "--json", json,
      ])
    #expect(end.status == 1 && end.errors.contains("run 1, start: "), "\(end)")
    #expect(end.output.contains("\nstat.unary.16 ") && end.output.contains("grpcload is missing"), "\(end)")
    let report = try JSONDecoder().decode(Report.self, from: Data(contentsOf: URL(filePath: json)))
    #expect(report.figures.contains { $0.name == "stat.unary.16" })
    #expect(report.failures.count == 1 && report.failures.allSatisfy { $0.hasPrefix("run 1, start: ") }, "\(report)")
    try scratch.expectNothingLeft()
  }

  @Test("the benchmark measures former versions, limits on space and a file out of a backup", .soak)
  func safeguards() async throws {
    let scratch = try Scratch()
    let results = try Scratch()
    let json = "\(results.path)/report.json"
    try await Program.succeed("btbench", ["safeguards", "--quick", "--dir", scratch.path, "--json", json])
    let report = try JSONDecoder().decode(Report.self, from: Data(contentsOf: URL(filePath: json)))
    let names = ["backup.get", "create.plain", "create.quota", "replace.plain", "replace.versions"]
    #expect(report.figures.map(\.name).sorted() == names)
    #expect(report.figures.allSatisfy { $0.median > 0 && $0.median.isFinite }, "\(report)")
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

  private struct RoutesReport: Decodable {
    struct Trie: Decodable {
      var scopeCount: Int
      var countedBytesPerEntry: Double
    }

    struct Domain: Decodable {
      var processCount: Int
      var findCount: Int
      var wrongCount: Int
    }

    var trie: Trie
    var climbing: [Domain]
    var rootFirst: [Domain]
  }

  @Test("the benchmark fills a trie of routes, and simulates domains without a wrong result")
  func routes() async throws {
    let results = try Scratch()
    let json = "\(results.path)/report.json"
    try await Program.succeed(
      "btbench", ["routes", "--quick", "--scopes", "5000", "--processes", "60", "--json", json])
    let report = try JSONDecoder().decode(RoutesReport.self, from: Data(contentsOf: URL(filePath: json)))
    #expect(report.trie.scopeCount == 5_000)
    // The count does not depend on the machine.
    #expect(report.trie.countedBytesPerEntry > 0 && report.trie.countedBytesPerEntry < 200)
    for domains in [report.climbing, report.rootFirst] {
      #expect(domains.count == 1)
      #expect(domains.allSatisfy { $0.processCount >= 60 && $0.findCount > 0 && $0.wrongCount == 0 })
    }
  }

  @Test("the benchmark measures messages between actors of one process")
  func messages() async throws {
    let results = try Scratch()
    let json = "\(results.path)/report.json"
    try await Program.succeed("btbench", ["messages", "--local", "--quick", "--json", json])
    let report = try JSONDecoder().decode(Report.self, from: Data(contentsOf: URL(filePath: json)))
    for name in ["ask", "ask.async", "ask.async.64", "tell", "tell.async"] {
      #expect(report.figures.contains { $0.name == "local.\(name)" && $0.median > 0 }, "\(name)")
    }
    // The size does not depend on the machine: a million actors fit into 1 GiB.
    #expect(report.figures.allSatisfy { $0.name != "actors.idle" || $0.median < 1_073 })
  }
}
