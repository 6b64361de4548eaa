// SPDX-License-Identifier: Apache-2.0

import DaemonClusters
import Foundation
import TestSupport
import Testing

/// Runs `btrpc doctor` for healthy and damaged domains of real processes. `DiagnosisTests` covers the conclusions
/// from single facts.
@Suite("btrpc doctor", .needsMake, .timeLimit(.minutes(15)), .timed)
struct DoctorTests {
  private struct Report: Decodable {
    struct Finding: Decodable {
      var severity: String
      var about: [String]
      var problem: String
      var command: String?
    }

    var isWell: Bool
    var processCount: Int
    var clusterCount: Int
    var findings: [Finding]
  }

  private static func run(_ cluster: DaemonCluster, _ arguments: String...) async throws -> Program.End {
    try await Program.run("btrpc", ["--profile", cluster.profileDirectory, "doctor"] + arguments)
  }

  /// Runs the doctor until it prints these lines: on a busy machine, an answer may come too late.
  private static func eventuallySays(
    _ cluster: DaemonCluster, status: Int32, _ lines: [String], _ place: SourceLocation = #_sourceLocation
  ) async throws {
    var last: Program.End?
    do {
      try await eventually("the doctor says it", sourceLocation: place) {
        let end = try await self.run(cluster)
        last = end
        return end.status == status && end.lines == lines
      }
    } catch {
      print("The doctor said last: \(last.map { "\($0)" } ?? "nothing")")
      throw error
    }
  }

  @Test("the doctor tells an ordinary user that it has examined only a part")
  func ordinaryUser() async throws {
    try await DaemonCluster.with(1) { cluster in
      let profile: String = "\(cluster.profileDirectory)-ann"
      try await cluster.btrpc("user", "add", "/ann", "--create-profile", profile)
      try await eventually("the doctor says it") {
        let end = try await Program.run("btrpc", ["--profile", profile, "doctor"])
        return end.status == 0 && end.lines.first == "No problems in the part that you may see: 1 node in 1 cluster"
      }
    }
  }

  @Test("the doctor names a job that keeps failing, until it succeeds")
  func failingJob() async throws {
    try await DaemonCluster.with(1) { cluster in
      let path: String = "\(cluster.directory(0))/members.json"
      try await cluster.stop(0)
      try? FileManager.default.removeItem(atPath: path)
      try FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: false)
      try await cluster.start(0)
      let problem: String = "writing the list of members has been failing on /node1 since "
      try await eventually("the doctor names the job") {
        let end: Program.End = try await Self.run(cluster)
        return end.status == 1 && end.lines.contains { $0.contains(problem) && $0.contains("members.json") }
      }
      try FileManager.default.removeItem(atPath: path)
      try await eventually("all is well") { try await Self.run(cluster).status == 0 }
    }
  }

  @Test("the doctor finds no problem in a domain of two clusters, and then reports each loss")
  func domain() async throws {
    try await DaemonCluster.with(3) { cluster in
      let unkept = [
        "- no backups are scheduled with this profile",
        "  schedule some, unless they are made in another way: btrpc backup schedule FOLDER",
      ]
      let open: [String] = [
        "- anonymous callers can read /, and all files with default modes outside closed and shared folders",
        "  shut them out, unless the domain is meant to be public: btrpc chmod o= /",
      ]
      try await Self.eventuallySays(cluster, status: 0, ["All is well: 3 nodes in 1 cluster"] + unkept + open)
      let key = try Data(contentsOf: URL(filePath: cluster.directory(0) + "/root-key.pem"))
      for name in ["root-key.pem", "copy"] {
        let file = URL(filePath: "\(cluster.directory(1))/\(name)")
        try key.write(to: file)
        try await eventually("the doctor fails for \(name)") {
          let end = try await Self.run(cluster)
          return end.status == 1 && end.output.contains("the root key is in the directory of /node2")
            && end.output.contains("shred -u DIR/\(name)")
        }
        try FileManager.default.removeItem(at: file)
      }
      try await cluster.btrpc("chmod", "o=", "/")
      try await cluster.btrpc("mkdir", "/site")
      let site = try await cluster.add(1, to: "/site")
      try await Self.eventuallySays(
        cluster, status: 0,
        [
          "All is well: 4 nodes in 2 clusters",
          "- /site is stored by only one node, and would be lost with its disk",
          "  add two nodes, or keep backups: btrpc backup schedule --path /site FOLDER",
        ])

      // Lose a whole cluster, which the processes above still know.
      let siteAddress = try cluster.networkAddress(of: site[0])
      await cluster.kill(site[0])
      let start = "start it on its machine: btnode run --dir DIR"
      let page = "see docs/clusters.md#node-failure"
      let lost = "\(cluster.path(of: site[0])) does not answer: nothing listens at \(siteAddress)"
      let restore: [String] = [
        "- no node of /site answers",
        "  only if none of them has its data any more, run 'btrpc node invite \(cluster.path(of: site[0])) --replace', "
          + "enter the code in 'btnode setup --dir DIR --no-start' on a new machine, and restore a backup there: "
          + "btnode restore --dir DIR --from BACKUPS --root-key -",
      ]
      let remarks: [String] = restore + unkept
      try await Self.eventuallySays(cluster, status: 1, ["1. \(lost)", "   \(start)", "   \(page)"] + remarks)
      let list = try await Program.run(
        "btrpc", ["--profile", cluster.profileDirectory, "--json", "--timeout", "10", "node", "list"])
      #expect(list.status == 1 && list.errors.contains(#""path":"/site""#), "\(list)")

      // Lose one of three members. The doctor warns of losing another one.
      let leader = try await cluster.leader()
      let (first, second) = ((leader + 1) % 3, (leader + 2) % 3)
      let firstAddress = try cluster.networkAddress(of: first)
      await cluster.kill(first)
      try await Self.eventuallySays(
        cluster, status: 1,
        [
          "1. \(lost)", "   \(start)", "   \(page)",
          "2. \(DaemonCluster.path(first)) does not answer: nothing listens at \(firstAddress); "
            + "/ stops if it loses another node", "   \(start)", "   \(page)",
          "- \(DaemonCluster.path(first)) needs a replacement if it is lost for good",
          "  add a node with 'btrpc node invite /NAME', and remove the lost one: "
            + "btrpc node remove \(DaemonCluster.path(first))",
        ] + remarks)

      // Lose the majority. No process can list the members any more, but the members know each other.
      await cluster.kill(second)
      try await eventually("the cluster has stopped") {
        let end = try await Self.run(cluster, "--json")
        let report = try JSONDecoder().decode(Report.self, from: end.bytes)
        guard end.status == 1, let worst = report.findings.first else { return false }
        let silent = report.findings.flatMap { $0.command == "btnode run --dir DIR" ? $0.about : [] }
        return !report.isWell && report.processCount == 1 && worst.severity == "critical" && worst.about == ["/"]
          && worst.problem == "/ can be neither read nor changed: 1 of its 3 nodes answer, and it needs 2"
          && Set(silent).isSuperset(of: [DaemonCluster.path(first), DaemonCluster.path(second)])
      }

      // Lose all processes. The proposed commands repair the domain.
      await cluster.kill(leader)
      let none = try await Self.run(cluster)
      #expect(none.status == 1 && none.output.contains(" not answer: nothing listens at "), "\(none)")
      #expect(none.output.contains("machine: btnode run --dir DIR"), "\(none)")
      for member in cluster.members + site { try await cluster.start(member) }
      try await cluster.settle()
      try await eventually("all is well again") { try await Self.run(cluster).status == 0 }
    }
  }

  @Test("the doctor does not miss a program that has a credential and hosts services only now and then")
  func program() async throws {
    try await DaemonCluster.with(1) { cluster in
      let directory = "\(cluster.directory(0))/program"
      let request = try await Program.run("btrpc", ["profile", "request", directory])
      try Data(request.output.utf8).write(to: URL(filePath: "\(directory).request"))
      let package = try await cluster.btrpc(
        "node", "add", "/program", "--services", "shout", "--request", "\(directory).request")
      try Data((package.joined(separator: "\n") + "\n").utf8).write(to: URL(filePath: "\(directory).join"))
      let joined = try await Program.run(
        "btrpc", ["profile", "join", directory, "--credential", "\(directory).join"])
      #expect(joined.status == 0, "\(joined)")
      // On a busy machine, the only process may answer too late.
      try await eventually("the doctor finds no problem") {
        let end = try await Self.run(cluster)
        return end.status == 0 && !end.output.contains("/program")
      }
      let call = try await Program.run(
        "btrpc",
        ["--profile", cluster.profileDirectory, "message", "call", "--scope", "/", "--service", "shout", "hello"])
      #expect(call.status != 0 && call.errors.contains("nobody hosts the service"), "\(call)")
    }
  }

  @Test("the doctor does not wait for a process that hangs, and reports an unusable profile")
  func hanging() async throws {
    try await DaemonCluster.with(3) { cluster in
      let hanging = (try await cluster.leader() + 1) % 3
      cluster.pause(hanging)
      let expected = "\(DaemonCluster.path(hanging)) does not answer: no response from "
      try await eventually("it is missed") {
        let end = try await Self.run(cluster)
        return end.status == 1 && end.output.contains(expected)
      }
      cluster.resume(hanging)

      let nowhere = "\(cluster.directory(0))/nothing"
      let end = try await Program.run("btrpc", ["--profile", nowhere, "doctor"])
      #expect(end.status == 1 && end.lines.first == "1. the profile cannot be used", "\(end)")
      #expect(end.output.contains("\(nowhere) is missing"), "\(end)")
    }
  }

  @Test(
    "the doctor tells a process behind a firewall from a stopped one",
    .needs("network-namespaces"))
  func relayed() async throws {
    try await DaemonCluster.with(1, on: .namespaces, spare: 2, [1: .firewalled]) { cluster in
      try await cluster.btrpc("mkdir", "/site")
      let site = try await cluster.enroll(in: "/site")
      try await cluster.start(site)
      let place = cluster.reservePlace()
      let expected = "- \(cluster.path(of: site)) can only be reached through /node1, which is slower"
      try await eventually("the relay is named") {
        (try? await cluster.btrpc(at: place, "doctor"))?.contains(expected) ?? false
      }
    }
  }
}
