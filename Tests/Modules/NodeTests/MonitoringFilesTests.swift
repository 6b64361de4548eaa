// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Foundation
import TestSupport
import Testing

/// Checks the files for Prometheus and Grafana in `share` against a node's metrics.
@Suite("Alerts and dashboard", .timeLimit(.minutes(15)), .timed)
struct MonitoringFilesTests {
  private static let rules = Built.package.appending(path: "packaging/share/prometheus/blocktree.rules.yml")
  private static let dashboard = Built.package.appending(path: "packaging/share/grafana/blocktree.json")

  @Test("Alerts and dashboard use only metrics that exist")
  func metrics() async throws {
    let node = try await NodeUnderTest.initialized()
    let process = try await node.start(environment: MetricsTests.Endpoint.settings)
    let endpoint = try await MetricsTests.Endpoint(of: node)
    var known: Set<String> = []
    try await withClient(node.profile) { client in
      _ = try await client.stat("/")
      // Counters exist from their first event on.
      let counted: Set = ["blocktree_calls_total", "blocktree_cluster_leader_changes_total"]
      try await eventually {
        known = Set(try await endpoint.metrics().text.matches(of: #/# TYPE (\w+) /#).map { String($0.1) })
        return known.isSuperset(of: counted)
      }
    }
    known.formUnion(try await Self.backupMetrics(node))
    try await process.stop()
    let expressions = try Self.alerts().map(\.expression) + Self.panels().flatMap { $0.targets ?? [] }.map(\.expr)
    var asked: Set<String> = []
    for expression in expressions {
      let names = expression.matches(of: #/\b(blocktree|process|telemetry)_\w+/#).map { String($0.0) }
      // An expression without our metrics uses Prometheus's own `up`.
      #expect(!names.isEmpty || expression == #"up{job="blocktree"} == 0"#, "\(expression)")
      asked.formUnion(names.map { $0.replacing(/_(bucket|sum|count)$/, with: "") })
    }
    #expect(asked.count > 20 && asked.isSubset(of: known), "\(asked.subtracting(known))")
  }

  /// The names of the metrics that `btrpc backup run` writes.
  private static func backupMetrics(_ node: NodeUnderTest) async throws -> [String] {
    let scratch = try Scratch()
    let (target, file) = ("\(scratch.path)/kept", "\(scratch.path)/backups.prom")
    let profile = ["--profile", "\(node.directory)/profile", "backup"]
    try await Program.succeed("btrpc", profile + ["schedule", "--no-timer", target])
    try await Program.succeed("btrpc", profile + ["run", "--metrics", file])
    let text = try String(contentsOfFile: file, encoding: .utf8)
    #expect(text.contains(#"blocktree_backup_damaged{path="/",target="\#(target)"} 0"#), "\(text)")
    #expect(!text.contains(#"blocktree_backup_last_time_seconds{path="/",target="\#(target)"} 0"#), "\(text)")
    return text.matches(of: #/# TYPE (\w+) /#).map { String($0.1) }
  }

  // MARK: Alerts

  private struct Alert {
    var name: String
    var expression = ""
    var patience = ""
    var severity = ""
    var summary = ""
    var page = ""
  }

  /// Reads the alerting rules. They all have the same form, and a line of another form fails the test.
  private static func alerts() throws -> [Alert] {
    let lines = try String(contentsOf: self.rules, encoding: .utf8).split(separator: "\n").map(String.init)
    let frame = ["groups:", "  - name: blocktree", "    rules:"]
    let body = lines.filter { !$0.trimmingPrefix(while: \.isWhitespace).hasPrefix("#") }
    try #require(body.starts(with: frame))
    var alerts: [Alert] = []
    for line in body.dropFirst(frame.count) {
      if let start = line.wholeMatch(of: #/      - alert: (\w+)/#) {
        alerts.append(Alert(name: String(start.1)))
        continue
      }
      let last = try #require(alerts.indices.last, "\(line)")
      if let match = line.wholeMatch(of: #/        expr: (.+)/#) {
        alerts[last].expression = match.1 == ">-" ? "" : String(match.1)
      } else if let match = line.wholeMatch(of: #/        for: (\d+[mh])/#) {
        alerts[last].patience = String(match.1)
      } else if let match = line.wholeMatch(of: #/          severity: (\w+)/#) {
        alerts[last].severity = String(match.1)
      } else if let match = line.wholeMatch(of: #/          summary: "([^"\\]+)"/#) {
        alerts[last].summary = String(match.1)
      } else if let match = line.wholeMatch(of: #/          manual: (docs/\w+\.md#[\w-]+)/#) {
        alerts[last].page = String(match.1)
      } else if let match = line.wholeMatch(of: #/          (\S.+)/#), alerts[last].patience.isEmpty {
        // Another line of a long expression.
        alerts[last].expression += (alerts[last].expression.isEmpty ? "" : " ") + match.1
      } else {
        #expect(["        labels:", "        annotations:"].contains(line), "\(line)")
      }
    }
    return alerts
  }

  @Test("Each alert has a severity and a link to the manual, and waits for longer than a restart")
  func rules() async throws {
    let alerts = try Self.alerts()
    #expect(alerts.count > 10 && Set(alerts.map(\.name)).count == alerts.count)
    for alert in alerts {
      #expect(!alert.expression.isEmpty && !alert.summary.isEmpty && !alert.patience.isEmpty, "\(alert)")
      #expect(["critical", "warning", "info"].contains(alert.severity), "\(alert)")
      let place = alert.page.split(separator: "#").map(String.init)
      try #require(place.count == 2, "\(alert)")
      let page = try String(contentsOf: Built.package.appending(path: place[0]), encoding: .utf8)
      let headings = page.matches(of: #/(?m)^#+ (.+)$/#).map { heading in
        heading.1.lowercased().replacing(#/[^\w\- ]/#, with: "").replacing(" ", with: "-")
      }
      #expect(headings.contains(place[1]) || page.contains("<a id=\"\(place[1])\">"), "\(alert)")
    }
  }

  private static var promtool: String? {
    let fetched = Installed.path(".build/prometheus/usr/bin/promtool")
    return FileManager.default.isExecutableFile(atPath: fetched) ? fetched : try? Program.path(of: "promtool")
  }

  @Test(
    "Alerts fire when their cause exists, and only then",
    .needs("promtool"), arguments: ["alerts", "slow-alerts"])
  func firing(name: String) async throws {
    let tests = Installed.path("Tests/System/Monitoring/\(name).test.yml")
    try await Program.succeed(#require(Self.promtool), ["check", "rules", Self.rules.path(percentEncoded: false)])
    try await Program.succeed(#require(Self.promtool), ["test", "rules", tests])
  }

  // MARK: The dashboard

  private struct Panel: Decodable {
    struct Place: Decodable {
      var x: Int
      var y: Int
      var w: Int
      var h: Int
    }

    struct Target: Decodable { var expr: String }

    var id: Int
    var title: String
    var type: String
    var gridPos: Place
    var targets: [Target]?
  }

  private static func panels() throws -> [Panel] {
    struct Dashboard: Decodable {
      var title: String
      var panels: [Panel]
    }
    return try JSONDecoder().decode(Dashboard.self, from: Data(contentsOf: self.dashboard)).panels
  }

  @Test("The dashboard's panels do not overlap")
  func places() throws {
    let panels = try Self.panels()
    #expect(panels.count > 15 && Set(panels.map(\.id)).count == panels.count)
    var taken: Set<[Int]> = []
    for panel in panels {
      #expect(panel.type == "row" || panel.targets?.isEmpty == false, "\(panel.title)")
      let place = panel.gridPos
      #expect(place.x >= 0 && place.x + place.w <= 24, "\(panel.title)")
      for x in place.x..<place.x + place.w {
        for y in place.y..<place.y + place.h { #expect(taken.insert([x, y]).inserted, "\(panel.title)") }
      }
    }
  }
}
