// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import DaemonClusters
import EmbeddedClusters
import Foundation
import GRPCCore
import SwiftProtobuf
import TestSupport
import Testing
import Transport

@Suite("The traces of a cluster", .needsMake, .timeLimit(.minutes(15)), .timed)
struct TraceTests {
  private static let trace = "0af7651916cd43dd8448eb211c80319c"
  private static let caller = "b7ad6b7169203331"
  private static let environment = ["TRACEPARENT": "00-\(trace)-\(caller)-01"]

  @Test("traces show a write and a read through a follower, over all processes that take part")
  func throughFollower() async throws {
    try await eventually("one member leads during the traced calls") {
      try await TestCollector.run { collector in
        // Record only what callers trace.
        let settings = [
          "OTEL_EXPORTER_OTLP_ENDPOINT": collector.endpoint, "BLOCKTREE_TRACES_RATIO": "0",
        ]
        return try await DaemonCluster.with(3, settings: settings) { try await Self.checkTraces(of: $0, collector) }
      }
    }
  }

  /// - Returns: false if an election has changed the roles of the processes, so that the spans were not checked.
  private static func checkTraces(of cluster: DaemonCluster, _ collector: TestCollector) async throws -> Bool {
    try await cluster.settle()
    let leader = try await cluster.leader()
    let term = try await cluster.status(of: leader).term
    let follower = (leader + 1) % 3
    let (here, there) = (cluster.path(of: follower), cluster.path(of: leader))
    let address = try #require(cluster.profile(startingFrom: follower).startingPoints.first?.address)
    func btrpc(_ arguments: String..., environment: [String: String]) async throws {
      let place = ["--profile", cluster.profileDirectory, "--address", "\(address)"]
      try await Program.succeed("btrpc", arguments + place, environment: environment)
    }
    // Our clients would take the write to the leader.
    func write(_ metadata: Metadata) async throws {
      _ = try await cluster.withConnection(to: follower) { connection in
        try await Blocktree_V1_FilesystemService.Client(wrapping: connection.client).write(metadata: metadata) {
          try await $0.write(
            .with { ($0.header.path, $0.header.writeMode, $0.data) = ("/secret", .replace, Data([1])) })
        }
      }
    }
    try await write([:])
    #expect(collector.spans.isEmpty)
    try await write(["traceparent": "00-\(Self.trace)-\(Self.caller)-01"])
    try await btrpc("cat", "/secret", environment: Self.environment)
    let status = try await cluster.status(of: leader)
    guard status.role == .leader, status.term == term else { return false }

    func span(_ name: String, at process: String, in parent: String?) -> TestCollector.Span? {
      collector.spans.first { $0.name == name && $0.process == process && $0.parentSpanId == parent }
    }
    try await eventually("all of it is there") {
      collector.spans.contains { $0.name.hasSuffix("/Write") }
        && collector.spans.contains { $0.name == "blocktree.v1.SectorService/Commit" && $0.process == there }
        && collector.spans.contains { $0.name.hasSuffix("/Read") }
    }
    // The followers are a majority, so the leader's own write can end after the call.
    try await eventually("the leader has written its log") {
      collector.spans.contains { $0.name == "disk write" && $0.process == there }
    }
    let spans = collector.spans
    #expect(spans.allSatisfy { $0.traceId == Self.trace }, "\(spans)")
    // The follower receives the stream, and has the leader commit the change.
    let request = try #require(span("blocktree.v1.FilesystemService/Write", at: here, in: Self.caller), "\(spans)")
    let forwards = spans.filter { $0.name == "forward" && $0.process == here }
    #expect(!forwards.isEmpty && forwards.allSatisfy { Self.isWithin($0, request, spans) }, "\(spans)")
    let commits = spans.filter { $0.name == "blocktree.v1.SectorService/Commit" && $0.process == there }
    let commit = try #require(commits.first, "\(spans)")
    let call = try #require(spans.first { $0.spanId == commit.parentSpanId }, "\(spans)")
    #expect(call.process == here && call.kind == 3 && commit.kind == 2 && call["blocktree.process"] == there)
    #expect(forwards.contains { $0.spanId == call.parentSpanId })
    let judged = try #require(span("commit", at: there, in: commit.spanId), "\(spans)")
    let log = try #require(span("log", at: there, in: judged.spanId), "\(spans)")
    #expect(span("disk write", at: there, in: log.spanId) != nil, "\(spans)")
    let read = try #require(spans.first { $0.name.hasSuffix("/Read") }, "\(spans)")
    #expect(read.process == here && read.parentSpanId == Self.caller)
    #expect(!collector.text.contains("secret"))
    return true
  }

  private static func isWithin(
    _ span: TestCollector.Span, _ other: TestCollector.Span, _ all: [TestCollector.Span]
  ) -> Bool {
    var next: TestCollector.Span? = span
    while let span = next {
      if span.spanId == other.spanId { return true }
      next = all.first { $0.spanId == span.parentSpanId }
    }
    return false
  }

  @Test("traces have the path of a file if the operator asks for that")
  func paths() async throws {
    try await TestCollector.run { collector in
      let settings = [
        "BLOCKTREE_TRACES_ENDPOINT": collector.endpoint, "BLOCKTREE_TRACES_RATIO": "1",
        "BLOCKTREE_TRACES_PATHS": "true",
      ]
      try await EmbeddedCluster.with(settings: settings) { cluster in
        try await cluster.withClient { _ = try await $0.makeDirectory("/shown") }
        try await eventually("the span comes") { collector.spans.contains { $0["blocktree.path"] == "/shown" } }
      }
    }
  }

  @Test("a dead collector keeps no client waiting, and unsent spans are counted", arguments: ["refuses", "is silent"])
  func deadCollector(kind: String) async throws {
    let closed = try await TestCollector.run { $0.endpoint }
    try await TestCollector.run(isSilent: true) { silent in
      let endpoint = kind == "refuses" ? closed : silent.endpoint
      let settings = ["BLOCKTREE_TRACES_ENDPOINT": endpoint, "BLOCKTREE_TRACES_RATIO": "1"]
      // The process must still stop with status 0 at the end.
      try await DaemonCluster.with(metrics: true, settings: settings) { cluster in
        try await cluster.withClient { client in
          for number in 0..<100 { try await client.write([UInt8(number)], to: "/\(number)") }
          #expect(try await client.readAll("/99").bytes == [99])
        }
        #expect(try await cluster.metric("blocktree_trace_spans_sent_total", of: 0) == 0)
        #expect(try await cluster.metric("blocktree_trace_spans_waiting", of: 0) > 0)
      }
    }
  }
}
