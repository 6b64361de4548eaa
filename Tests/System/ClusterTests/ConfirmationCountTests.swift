// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import DaemonClusters
import Foundation
import GRPCCore
import SwiftProtobuf
import TestSupport
import Testing
import Transport

/// Each confirmation is a round trip between the members, and a span in the call's trace.
@Suite("The confirmations that calls wait for", .needsMake, .timeLimit(.minutes(15)), .timed)
struct ConfirmationCountTests {
  private struct Call {
    let name: String
    let count: Int
    let trace = UUID().uuidString.lowercased().filter { $0 != "-" }
  }

  @Test("A leader's commit confirms its reads, and a follower asks once")
  func counts() async throws {
    try await TestCollector.run { collector in
      let settings = [
        "OTEL_EXPORTER_OTLP_ENDPOINT": collector.endpoint, "BLOCKTREE_TRACES_RATIO": "0",
        "BLOCKTREE_CLUSTER_HEARTBEAT_MILLISECONDS": "500",
      ]
      try await DaemonCluster.with(3, settings: settings) { cluster in
        let leader = try await cluster.leader()
        var calls: [Call] = []
        for member in [leader, (leader + 1) % 3] {
          calls += try await cluster.withConnection(to: member) { try await Self.call($0, isLeader: member == leader) }
        }
        for call in calls {
          var spans: [TestCollector.Span] = []
          try await eventually("all members have reported \(call.name)") {
            spans = collector.spans.filter { $0.traceId == call.trace }
            // Kind 2 is a served call, and 3 an outgoing one.
            return spans.contains { $0.name.contains("FilesystemService/") }
              && spans.count { $0.kind == 2 } > spans.count { $0.kind == 3 }
          }
          func count(_ name: String) -> Int { spans.count { $0.name == name } }
          // A forwarded piece can overtake its predecessor. The leader then refuses it, and confirms that refusal.
          let refused = call.name.hasPrefix("large") ? max(0, count("forward") - count("log")) : 0
          #expect((0...refused).contains(count("confirm") - call.count), "\(call.name): \(spans.map(\.name))")
        }
      }
    }
  }

  private static func call(_ connection: NodeConnection, isLeader: Bool) async throws -> [Call] {
    let files = Blocktree_V1_FilesystemService.Client(wrapping: connection.client)
    let top = isLeader ? "/leader" : "/follower"
    var calls: [Call] = []
    func expect(_ name: String, leader: Int = 0, follower: Int = 1) -> Metadata {
      let call = Call(name: "\(name) at \(top)", count: isLeader ? leader : follower)
      calls.append(call)
      return ["traceparent": "00-\(call.trace)-b7ad6b7169203331-01"]
    }
    func write(_ name: String, _ mode: Blocktree_V1_WriteMode, messages: Int = 1, _ metadata: Metadata) async throws {
      _ = try await files.write(metadata: metadata) { writer in
        for number in 1...messages {
          try await writer.write(
            .with {
              if number == 1 { ($0.header.path, $0.header.writeMode) = ("\(top)/\(name)", mode) }
              $0.data = Data(repeating: 1, count: messages == 1 ? 4_096 : 512 << 10)
              if messages > 1, number == 1 { $0.header.endsExplicitly = true }
              if messages > 1, number == messages { $0.totalByteCount = UInt64(messages) * (512 << 10) }
            })
        }
      }
    }
    // The first change also reserves inode numbers, and connects to the leader.
    _ = try await files.makeDirectory(.with { $0.path = top })
    _ = try await files.openSession(.init(), metadata: expect("session"))
    _ = try await files.makeDirectory(.with { $0.path = "\(top)/d" }, metadata: expect("mkdir"))
    try await write("a", .replace, expect("small write"))
    try await write("a", .replace, expect("replacement"))
    try await write("a", .append, expect("append", follower: 2))
    try await write("large", .replace, messages: 10, expect("large write", leader: 1, follower: 3))
    try await files.read(.with { $0.path = "\(top)/a" }, metadata: expect("read", leader: 1)) { response in
      for try await _ in response.messages {}
    }
    _ = try await files.truncate(.with { $0.path = "\(top)/a" }, metadata: expect("truncate"))
    _ = try await files.rename(.with { ($0.from, $0.to) = ("\(top)/a", "\(top)/d/b") }, metadata: expect("rename"))
    _ = try await files.remove(.with { $0.path = "\(top)/d/b" }, metadata: expect("remove"))
    guard isLeader else { return calls }
    _ = try await files.makeDirectory(
      .with { ($0.path, $0.parents) = ("\(top)/x/y/z", true) }, metadata: expect("mkdir -p"))
    let opened = try await files.openFile(
      .with { ($0.path, $0.creates, $0.writes) = ("\(top)/new", true, true) }, metadata: expect("create"))
    _ = try await files.closeFiles(.with { $0.openFiles = [opened.openFile] }, metadata: expect("close"))
    _ = try await files.grant(
      .with { ($0.path, $0.principal, $0.isGroup, $0.permission) = ("\(top)/new", "/", true, 4) },
      metadata: expect("grant", leader: 1))
    return calls
  }
}
