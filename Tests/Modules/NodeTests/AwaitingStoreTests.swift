// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import GRPCCore
import NIOPosix
import Node
import SwiftProtobuf
import TestSupport
import Testing
import Transport
import Trust

@Suite("A process that waits for its store", .timeLimit(.minutes(15)), .timed)
struct AwaitingStoreTests {
  /// A process without a store, and the only process from which it can get one, which does not run.
  private struct Situation {
    let only: NodeUnderTest
    let waiting: NodeUnderTest
    let process: Program
    let address: NetworkAddress
    /// A backup that the waiting process could restore.
    let backup: String
  }

  private func begin() async throws -> Situation {
    let node = try await NodeUnderTest.initialized()
    let first = try await node.start()
    let second = try NodeUnderTest()
    let enrollment = Enrollment(NodeDirectory(second.directory))
    let request = try await enrollment.makeCredentialRequest(
      listen: ListenAddress(host: NodeUnderTest.newHost(), port: 0), advertise: nil)
    let backup = "\(node.scratch.path)/backup"
    let package = try await withClient(node.profile) { client in
      let package = try await client.issueCredential(
        .process(services: ["sector", "filesystem"]), at: "/node2", request: request, lifetime: .seconds(3_600))
      _ = try await client.cluster.backup(toFile: backup) { _ in }
      return package
    }
    _ = try enrollment.join(package)
    let address = try NetworkAddress(parsing: #require(package.newProcess?.addresses.first))
    try await first.stop()
    let process = try second.launch(["run", "--dir", second.directory])
    try await eventually { second.logText.contains("this node has no store yet") }
    return Situation(only: node, waiting: second, process: process, address: address, backup: backup)
  }

  @Test("Anonymous clients learn that they must retry, and are served later")
  func anonymous() async throws {
    let test = try await self.begin()
    for call in Call.allCases {
      var answer: StatusDetails?
      try await eventually("the process answers") {
        do { try await self.perform(call, at: test.address) } catch let error as RPCError {
          answer = StatusDetails(error)
        } catch is ConnectionError {
          // It does not listen yet.
        }
        return answer?.reason != nil || answer?.code == .unimplemented
      }
      #expect(answer?.code == .unavailable && answer?.reason == "NOT_SERVING", "\(call): \(answer as Any)")
    }
    let restarted = try await test.only.start()
    try await test.process.ready()
    try await self.perform(.stat, at: test.address)
    try await restarted.stop()
  }

  @Test("No backup can be restored while the process runs")
  func restore() async throws {
    let test = try await self.begin()
    let restore = ["restore", "--dir", test.waiting.directory, "--backup", test.backup]
    #expect(try await test.waiting.run(restore).status == 1)
    #expect(test.waiting.logText.contains("\(test.waiting.directory) is in use"), "\(test.waiting.logText)")
    try await test.process.stop()
    // The backup has another member.
    #expect(try await test.waiting.run(restore).status == 1)
    #expect(test.waiting.logText.contains("add --root-key"), "\(test.waiting.logText)")
    let withKey = restore + ["--root-key", "\(test.only.directory)/root-key.pem"]
    #expect(try await test.waiting.run(withKey).status == 0, "\(test.waiting.logText)")
  }

  private enum Call: CaseIterable {
    case stat, read, find
  }

  private func perform(_ call: Call, at address: NetworkAddress) async throws {
    try await UnverifiedConnection.withClient(
      address, group: .singletonMultiThreadedEventLoopGroup, within: .seconds(60)
    ) { client in
      let files = Blocktree_V1_FilesystemService.Client(wrapping: client)
      switch call {
      case .stat: _ = try await files.stat(.with { $0.path = "/" })
      case .read: try await files.read(.with { $0.path = "/file" }) { for try await _ in $0.messages {} }
      case .find:
        _ = try await Blocktree_V1_DiscoveryService.Client(wrapping: client).find(.with { $0.scope = "/" })
      }
    }
  }
}
