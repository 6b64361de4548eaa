// SPDX-License-Identifier: Apache-2.0

import DaemonClusters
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
  var notes: [String]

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
  ///
  /// - Parameter excuse: part of an error that a busy machine can cause. The benchmark then runs again.
  static func ofQuickRun(
    _ arguments: [String], environment: [String: String] = [:], repeatingAfter excuse: String? = nil
  ) async throws -> BenchReport {
    let scratch = try Scratch()
    let results = try Scratch()
    defer { withExtendedLifetime(results) {} }
    let json = "\(results.path)/report.json"
    try await eventually("the benchmark runs undisturbed") {
      let end = try await Program.run(
        "btbench", arguments + ["--quick", "--dir", scratch.path, "--json", json], environment: environment)
      if end.status == 0 { return true }
      guard let excuse, end.errors.contains(excuse) else { throw TestError("btbench \(arguments): \(end)") }
      return false
    }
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

  @Test("the benchmark measures a watch at the leader and at another member", .soak)
  func watch() async throws {
    let report = try await BenchReport.ofQuickRun(["cluster", "--peer", "blocktree", "--only", "files"])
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

  @Test("the benchmark measures failover with and without leases", .soak)
  func leases() async throws {
    // An election before the kill ends all leases.
    let report = try await BenchReport.ofQuickRun(["leases"], repeatingAfter: "lost its lease before the leader")
    try report.expectMeasured(["failover.unleased", "failover.elsewhere", "failover.leased"])
    #expect(report.rows.count == 2 && report.rows.allSatisfy { $0.ratio != nil })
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

@Suite("btbench reads", .timeLimit(.minutes(15)), .timed)
struct ReadRoutesBenchTests {
  @Test("the benchmark measures reads over all routes, counts their calls, and leaves no files behind")
  func quick() async throws {
    let scratch = try Scratch()
    let results = try Scratch()
    let json = "\(results.path)/report.json"
    let lines = try await Program.succeed(
      "btbench", ["reads", "--quick", "--dir", scratch.path, "--json", json]
    ).lines
    let report = try BenchReport(contentsOf: json)
    for load in ["4k.1", "4k.16", "large"] {
      for way in ["own", "warm", "again", "above", "stored", "warm-to-own", "stored-to-above"] {
        let values = try report.values("\(load).\(way)")
        #expect(values.count == 1 && values.allSatisfy { $0 > 0 && $0.isFinite }, "\(load).\(way)")
        #expect(lines.contains { $0.hasPrefix("\(load).\(way) ") })
      }
    }
    // These are counts, which do not depend on the machine.
    let counts = try [
      ("warm.asked-above", 0), ("cold.from-above.calls-above", 1), ("cold.from-above.calls-own", 1),
      ("find.cold.1.trips", 1),
      ("find.cold.2.trips", 2), ("find.warm.1.trips", 0), ("find.warm.2.trips", 0),
      ("find.again.1.trips", 1), ("find.again.2.trips", 1),
    ].map { (try report.values($0.0), $0.1) }
    for (values, expected) in counts { #expect(Set(values) == [Double(expected)]) }
    #expect(try FileManager.default.contentsOfDirectory(atPath: scratch.path) == [])
  }

  @Test("the benchmark measures reads over a relay, and messages on a busy machine, and leaves no files behind", .soak)
  func relay() async throws {
    let scratch = try Scratch()
    let results = try Scratch()
    let json = "\(results.path)/report.json"
    try await Program.succeed("btbench", ["relay", "--quick", "--dir", scratch.path, "--json", json])
    let report = try BenchReport(contentsOf: json)
    for name in [
      "large.direct", "large.relayed", "large.relayed-to-direct", "4k.1.relayed", "4k.16.direct",
      "message.ask.1.direct", "message.ask.1.direct.busy", "message.tell.direct.busy",
    ] {
      let values = try report.values(name)
      #expect(values.count == 1 && values.allSatisfy { $0 > 0 && $0.isFinite }, "\(name)")
    }
    #expect(try FileManager.default.contentsOfDirectory(atPath: scratch.path) == [])
  }
}

@Suite(
  "btbench mount", .timeLimit(.minutes(15)), .timed,
  .enabled("\(MountedFolder.condition)") { try await MountedFolder.isPossible() })
struct MountBenchTests {
  private static let loads = [
    "large.write", "large.read", "random.read", "small.create", "small.create-synced", "small.stat",
    "small.stat-repeated", "small.unlink", "tree.tar", "tree.git-status", "tree.git-status-repeated",
  ]
  private static let sshd = Built.package.appending(path: ".build/openssh-server/usr/sbin/sshd").path()

  private static func measure(_ kinds: [String], _ options: [String] = [], environment: [String: String] = [:])
    async throws -> BenchReport
  {
    try await BenchReport.ofQuickRun(
      ["mount", "--members", "1"] + kinds.flatMap { ["--kind", $0] } + options, environment: environment)
  }

  private static func canRunSSHFS() async throws -> Bool {
    guard (try? Program.path(of: "sshfs")) != nil, FileManager.default.isExecutableFile(atPath: self.sshd) else {
      return false
    }
    return try await Program.run("unshare", ["--user", "true"]).status == 0
  }

  @Test("the benchmark compares a mounted directory with a folder on the disk, and leaves no files behind", .soak)
  func quick() async throws {
    let mounts = ["mount", "unleased", "cached"]
    let report = try await Self.measure(["disk", "async"] + mounts)
    try report.expectMeasured(Self.loads.flatMap { load in (["disk"] + mounts).map { "\(load).\($0)" } })
    try report.expectMeasured(mounts.map { "tree.git-status-cold.\($0)" } + ["small.create.async", "tree.tar.async"])
    #expect(!report.figures.contains { $0.name == "large.read.async" || $0.name.hasSuffix(".sshfs") })
    let row = try #require(report.rows.first { $0.name == "mounted: large file, read" })
    let (own, disk) = (try report.values("large.read.mount")[0], try report.values("large.read.disk")[0])
    #expect(row.blocktree?.median == own && row.beside?.median == disk && row.ratio?.median == own / disk)
  }

  @Test(
    "the benchmark compares a mounted directory with sshfs", .soak,
    .enabled("It needs sshfs, user namespaces, and 'scripts/install-program openssh-server sshd'.") {
      try await MountBenchTests.canRunSSHFS()
    })
  func sshfs() async throws {
    let report = try await Self.measure(["mount", "sshfs"], ["--sshd", Self.sshd])
    try report.expectMeasured((Self.loads + ["tree.git-status-cold"]).map { "\($0).sshfs" })
    let row = try #require(report.rows.first { $0.name == "mounted: large file, read, beside sshfs" })
    #expect(try row.beside?.median == report.values("large.read.sshfs")[0])
  }

  @Test("the benchmark measures the other folders if the programs for sshfs are missing")
  func withoutSSHFS() async throws {
    let report = try await Self.measure(
      ["disk", "sshfs"], ["--only", "small"], environment: ["PATH": "/nonexistent"])
    try report.expectMeasured(["small.create.disk"])
    #expect(report.notes.count == 1 && report.notes.allSatisfy { $0.contains("ssh") }, "\(report.notes)")
  }
}
