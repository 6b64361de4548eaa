// SPDX-License-Identifier: Apache-2.0

import Foundation
import TestSupport
import Testing

/// The report that benchmarks write with `--json`.
private struct BenchReport: Decodable {
  struct Figure: Decodable {
    var name: String
    var values: [Double]
  }

  struct Spread: Decodable {
    var median: Double
  }

  struct Row: Decodable {
    var name: String
    var blocktree: Spread?
    var beside: Spread?
    var ratio: Spread?
  }

  var figures: [Figure]
  var rows: [Row]

  func values(_ name: String) throws -> [Double] {
    try #require(self.figures.first { $0.name == name }, "\(name)").values
  }

  /// Expects one positive value for each of these figures.
  func expectMeasured(_ names: [String]) throws {
    for name in names {
      let values = try self.values(name)
      #expect(values.count == 1 && values.allSatisfy { $0 > 0 && $0.isFinite }, "\(name)")
    }
  }

  /// Runs a benchmark with `--quick`, and expects that it leaves no files behind.
  static func ofQuickRun(_ arguments: [String]) async throws -> BenchReport {
    let scratch = try Scratch()
    let results = try Scratch()
    defer { withExtendedLifetime(results) {} }
    let json = "\(results.path)/report.json"
    try await Program.succeed("btbench", arguments + ["--quick", "--dir", scratch.path, "--json", json])
    #expect(try FileManager.default.contentsOfDirectory(atPath: scratch.path) == [])
    return try BenchReport(contentsOf: json)
  }

  init(contentsOf path: String) throws {
    self = try JSONDecoder().decode(Self.self, from: Data(contentsOf: URL(filePath: path)))
  }
}

@Suite("btbench cluster", .timeLimit(.minutes(15)), .timed)
struct ClusterBenchTests {

  @Test("the benchmark measures a cluster of one process, and leaves no files behind")
  func quick() async throws {
    let scratch = try Scratch()
    let results = try Scratch()
    let json = "\(results.path)/report.json"
    let lines = try await Program.succeed(
      "btbench",
      [
        "cluster", "--quick", "--peer", "blocktree", "--members", "1", "--only", "puts", "--only", "gets",
        "--in-flight", "1", "--in-flight", "16", "--dir", scratch.path, "--json", json,
      ]
    ).lines
    let report = try BenchReport(contentsOf: json)
    for load in ["puts, 1 in flight", "puts, 16 in flight", "reads, 1 in flight", "reads, 16 in flight"] {
      for name in [load, "\(load): 99 % within"] {
        let row = try #require(report.rows.first { $0.name == name }, "\(name)")
        #expect(row.blocktree?.median ?? 0 > 0 && row.beside == nil && row.ratio == nil)
        #expect(lines.contains { $0.hasPrefix("\(name) ") })
      }
    }
    #expect(try FileManager.default.contentsOfDirectory(atPath: scratch.path) == [])
  }

  @Test("the benchmark measures transactions and snapshots from Go", .needs("grpc-go"))
  func transactions() async throws {
    let programs = try Scratch()
    defer { withExtendedLifetime(programs) {} }
    try await Program.succeed(
      Installed.path("scripts/go"),
      ["build", "-o", "\(programs.path)/blocktreeload"]
        + ["main", "files", "blocktree"].map { Installed.path("scripts/clusterload/\($0).go") })
    let report = try await BenchReport.ofQuickRun([
      "cluster", "--peer", "blocktree", "--members", "1", "--only", "transactions", "--in-flight", "1", "--etcd",
      programs.path,
    ])
    let loads = ["transact", "transact.trash", "transactAcross", "transactAcross.trash", "snapshot"]
    try report.expectMeasured(loads.map { "blocktree.\($0).1" })
    #expect(!report.figures.contains { $0.name.hasSuffix(".failed") })
  }

  @Test("the benchmark measures a watch at the leader and at another member", .soak)
  func watch() async throws {
    let report = try await BenchReport.ofQuickRun(["cluster", "--peer", "blocktree", "--only", "watch"])
    for name in ["watch.p50", "watch.p99", "watch.follower.p50", "watch.follower.p99"] {
      #expect(try report.values("blocktree.\(name)").count == 1)
    }
  }

  @Test("the benchmark compares a large directory with a small one", .soak)
  func directories() async throws {
    let report = try await BenchReport.ofQuickRun(["directories"])
    for size in ["small", "large"] {
      try report.expectMeasured(["fill", "change.1", "change.16", "list", "find.time"].map { "\($0).\(size)" })
      // A cold lookup reads at least one sector of 4 KiB.
      #expect(try report.values("find.read.\(size)").allSatisfy { $0 >= 4 })
      #expect(try report.values("find.memory.\(size)").count == 1)
    }
    // A lookup reads all of the small directory, but only one path through the tree of the large one.
    let sectors = try #require(report.rows.first { $0.name == "large directory: a name found, cold: sectors read" })
    #expect((2.0...5.0).contains(try #require(sectors.blocktree).median))
    #expect(try #require(sectors.beside).median > 5)
    try report.expectMeasured(["find.sectors.small", "find.sectors.large"])
    let row = try #require(report.rows.first { $0.name == "large directory: files created and removed, 1 in flight" })
    #expect(try row.ratio?.median == report.values("change.1.large")[0] / report.values("change.1.small")[0])
  }

  @Test("the benchmark prints its results, and fails, when a member does not stop", .soak)
  func memberStays() async throws {
    let scratch = try Scratch()
    let node = "\(scratch.path)/stays"
    // This wrapper ignores SIGTERM. When it is killed, the real `btnode` dies, too.
    try """
    #!/bin/sh
    trap '' TERM
    setpriv --pdeathsig KILL '\(Program.path(of: "btnode"))' "$@"
    exit $?
    """.write(toFile: node, atomically: true, encoding: .utf8)
    try FileManager.default.setAttributes([.posixPermissions: 0o700], ofItemAtPath: node)
    let end = try await Program.run(
      "btbench",
      [
        "cluster", "--quick", "--peer", "blocktree", "--members", "1", "--only", "puts", "--in-flight", "1", "--dir",
        scratch.path, "--node", node,
      ])
    #expect(end.status == 1 && end.errors.contains("a member did not stop"), "\(end)")
    #expect(end.lines.contains { $0.hasPrefix("puts, 1 in flight ") }, "\(end)")
  }
}
