// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import DaemonClusters
import EmbeddedClusters
import Foundation
import GRPCCore
import Links
import Logging
import NIOPosix
import SwiftProtobuf
import TestSupport
import Testing
import Transport
import Trust

@testable import Node

/// Imitates older nodes by their protocol number. `UpgradeTests` uses the programs of the previous release.
@Suite("Nodes with an older protocol number", .needsMake, .timeLimit(.minutes(15)), .timed)
struct ProtocolNumberTests {
  private static func older(_ node: Int, in cluster: EmbeddedCluster) throws -> TransportSecurity {
    let identity = try cluster.directory(node).identity(at: Date())
    return try TransportSecurity(
      root: identity.root, identity: identity.transportIdentity, protocolNumber: NodeProtocol.current - 1)
  }

  /// Answers at the address of a stopped node, until the task is cancelled.
  private static func serveAsOlder(_ node: Int, in cluster: EmbeddedCluster) async throws {
    let address = try cluster.networkAddress(of: node)
    let transport = try NodeServerTransport(
      security: self.older(node, in: cluster), listeningOn: [ListenAddress(host: address.host, port: address.port)],
      group: MultiThreadedEventLoopGroup.singleton, logger: Logger(label: "older") { _ in SwiftLogNoOpLogHandler() })
    try await GRPCServer(transport: transport, services: []).serve()
  }

  /// The errors of a direct call, and of the same request as a message.
  private static func failures(
    at node: Int, as security: TransportSecurity, in cluster: EmbeddedCluster
  ) async throws -> [StatusDetails] {
    let dialer = Dialer(security, group: .singletonMultiThreadedEventLoopGroup)
    return try await dialer.withConnection(to: cluster.networkAddress(of: node)) { connection in
      let request = Blocktree_V1_StatRequest.with { $0.path = "/" }
      let message = try Blocktree_V1_CallRequest.with {
        ($0.scope, $0.service) = ("/", "filesystem")
        ($0.payload.typeName, $0.payload.data) = ("blocktree.v1.StatRequest", try request.serializedBytes())
      }
      var failures: [StatusDetails] = []
      do { _ = try await Blocktree_V1_FilesystemService.Client(wrapping: connection.client).stat(request) } catch {
        failures.append(StatusDetails(describing: error))
      }
      do { _ = try await Blocktree_V1_RelayService.Client(wrapping: connection.client).call(message) } catch {
        failures.append(StatusDetails(describing: error))
      }
      return failures
    }
  }

  @Test("members and gateways refuse older nodes, but serve older clients")
  func callers() async throws {
    try await EmbeddedCluster.with { cluster in
      try await cluster.withClient { _ = try await $0.makeDirectory("/site") }
      let gateway = try await cluster.addGateway()
      let older = [
        try await cluster.enroll(in: "/", services: ["filesystem"]),
        try await cluster.enroll(in: "/site", services: ["sector"]),
      ]
      let owner = try cluster.profile(startingFrom: 0)
      let user = try TransportSecurity(
        root: owner.root, identity: owner.caller.map { .init(chain: $0.credential.chain, key: $0.keys.signing) },
        protocolNumber: NodeProtocol.current - 1)
      for node in [0, gateway] {
        #expect(try await Self.failures(at: node, as: user, in: cluster).isEmpty)
        for caller in older {
          let failures = try await Self.failures(at: node, as: Self.older(caller, in: cluster), in: cluster)
          #expect(
            failures.map { [$0.reason, $0.metadata["cause"]] }
              == [[String?]](repeating: ["NOT_SERVING", "RELEASE"], count: 2))
          #expect(failures.allSatisfy { $0.code == .unavailable })
          let lines = cluster.logText(of: node).split(separator: "\n")
          #expect(lines.count { $0.contains("upgrade it") && $0.contains(cluster.path(of: caller)) } == 1)
        }
      }
      #expect(try await cluster.status(of: 0).nodesToUpgrade == older.map(cluster.path).sorted())
      try await cluster.start(older[0])
      #expect(try await cluster.status(of: 0).nodesToUpgrade == [cluster.path(of: older[1])])
    }
  }

  @Test("a relay tells a caller that an unreachable node is outdated, and forgets a removed node")
  func hiddenNode() async throws {
    try await EmbeddedCluster.with { cluster in
      let hidden = try await cluster.enroll(in: "/", services: ["filesystem"])
      _ = try await Self.failures(at: 0, as: Self.older(hidden, in: cluster), in: cluster)
      let path = try TreePath(parsing: cluster.path(of: hidden))
      let owner = try cluster.profile(startingFrom: 0)
      let caller = try #require(owner.caller)
      let identity = TransportSecurity.Identity(chain: caller.credential.chain, key: caller.keys.signing)
      let dialer = Dialer(
        try TransportSecurity(root: owner.root, identity: identity), group: .singletonMultiThreadedEventLoopGroup)
      let relay = LinkBroker.Helper(path: nil, addresses: [try cluster.networkAddress(of: 0)])
      let broker = LinkBroker(
        identity, dialer: dialer, nowMilliseconds: { UInt64(Date().timeIntervalSince1970 * 1_000) },
        helpers: { _ in [relay] })
      async let _ = broker.run()
      let error = await #expect(throws: ConnectionError.self) { _ = try await broker.channel(to: path) }
      #expect(error?.outdatedNode == path)
      try await cluster.withClient { try await $0.removeCredential(cluster.path(of: hidden)) }
      #expect(try await cluster.status(of: 0).nodesToUpgrade.isEmpty)
    }
  }

  @Test("without a quorum, clients, the log and the doctor name older members, and a recovery objects")
  func members() async throws {
    try await EmbeddedCluster.with(3) { cluster in
      for member in [1, 2] { await cluster.stop(member) }
      async let _ = Self.serveAsOlder(1, in: cluster)
      async let _ = Self.serveAsOlder(2, in: cluster)
      let older = [1, 2].map(cluster.path)
      try await eventually("the log names both") {
        let lines = cluster.logText(of: 0).split(separator: "\n").filter { $0.contains("upgrade it") }
        return older.allSatisfy { path in lines.contains { $0.contains(path) } }
      }
      try await withClient(cluster.profile(cluster.profile(startingFrom: 0), startingFrom: [1, 2])) { client in
        let error = await #expect(throws: BlocktreeError.self) { try await client.makeDirectory("/d") }
        #expect(error?.isOlderRelease == true && error?.message.hasSuffix("upgrade it") == true)
      }
      try await withClient(cluster.profile(startingFrom: 0)) { client in
        let outdated = try await client.cluster.overview().members.filter {
          if case .failure(let error) = $0.own { error.isOlderRelease } else { false }
        }
        #expect(outdated.map(\.member.process) == older)
        #expect(try await client.cluster.recoverySurvey().processesWithUnknownLogs == older)
      }
      let doctor = try await Program.run("btrpc", ["--profile", cluster.profileDirectory, "doctor"])
      #expect(doctor.status == 1 && !doctor.output.contains("recover"), "\(doctor.output)")
      #expect(doctor.output.contains("\(older.joined(separator: ", ")) run an older release"), "\(doctor.output)")
    }
  }
}
