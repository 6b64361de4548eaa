// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import DaemonClusters
import EmbeddedClusters
import Foundation
import GRPCCore
import Glibc
import NIOPosix
import SwiftProtobuf
import TestSupport
import Testing
import Transport
import Trust

@Suite("A running node", .timeLimit(.minutes(15)), .timed)
struct ServicesTests {
  private static let services = SchemaDescriptors.fileSet.file.flatMap { file in
    file.service.filter { $0.name != "LockService" }.map { "\(file.package).\($0.name)" }
  }

  @Test("The health service reports SERVING for the node and each service, also to anonymous callers")
  func health() async throws {
    try await EmbeddedCluster.with { cluster in
      for caller in [try cluster.profile, try cluster.profile.anonymous] {
        try await cluster.withConnection(to: 0, as: caller) { connection in
          let health = Grpc_Health_V1_Health.Client(wrapping: connection.client)
          for service in [""] + Self.services.filter({ $0.hasPrefix("blocktree.") }) {
            let status = try await health.check(.with { $0.service = service }).status
            #expect(status == .serving)
          }
          let error = await #expect(throws: RPCError.self) {
            try await health.check(.with { $0.service = "blocktree.v1.Nothing" })
          }
          #expect(error?.code == .notFound)
        }
      }
    }
  }

  @Test("A backup is complete although its caller does not ask for progress")
  func backupWithoutProgress() async throws {
    try await EmbeddedCluster.with { cluster in
      let scratch = try Scratch()
      let path = "\(scratch.path)/backup"
      let summary = try await cluster.withClient { client in try await client.cluster.backup(toFile: path) }
      #expect(summary.recordCount > 0)
      #expect(try await ClusterClient.verifyBackup(path).itemCount == summary.itemCount)
      withExtendedLifetime(scratch) {}
    }
  }

  @Test("Health watchers learn that the node stops")
  func healthWatch() async throws {
    let node = try await NodeUnderTest.initialized()
    let process = try await node.start(["--grace", "60"])
    let seen = try await node.withConnection { connection in
      let health = Grpc_Health_V1_Health.Client(wrapping: connection.client)
      return try await health.watch(.init()) { response in
        var seen: [Grpc_Health_V1_HealthCheckResponse.ServingStatus] = []
        for try await answer in response.messages {
          seen.append(answer.status)
          if seen.count == 1 { process.signal(SIGTERM) }
        }
        return seen
      }
    }
    #expect(seen == [.serving, .notServing])
    #expect(try await process.end().status == 0, "\(node.logText)")
  }

  @Test("Reflection describes the services to tools without a schema")
  func reflection() async throws {
    try await EmbeddedCluster.with { cluster in
      let answers = try await cluster.withConnection(to: 0, as: cluster.profile.anonymous) { connection in
        let reflection = Grpc_Reflection_V1_ServerReflection.Client(wrapping: connection.client)
        return try await reflection.serverReflectionInfo { stream in
          try await stream.write(.with { $0.listServices = "*" })
          try await stream.write(.with { $0.fileContainingSymbol = "blocktree.v1.FilesystemService.Stat" })
          try await stream.write(.with { $0.fileByFilename = "blocktree/v1/types.proto" })
          try await stream.write(.with { $0.fileContainingSymbol = "blocktree.v1.Nothing" })
          try await stream.write(.with { $0.allExtensionNumbersOfType = "blocktree.v1.StatRequest" })
          try await stream.write(.init())
        } onResponse: { response in
          var answers: [Grpc_Reflection_V1_ServerReflectionResponse] = []
          for try await answer in response.messages { answers.append(answer) }
          return answers
        }
      }
      try #require(answers.count == 6)
      #expect(answers[0].listServicesResponse.service.map(\.name) == Self.services.sorted())
      let files = try answers[1].fileDescriptorResponse.fileDescriptorProto.map {
        try Google_Protobuf_FileDescriptorProto(serializedBytes: $0)
      }
      #expect(files.first?.service.contains { $0.name == "FilesystemService" } == true)
      // The answer includes all imported files, so that a tool needs one request.
      let names = Set(files.map(\.name))
      #expect(files.allSatisfy { $0.dependency.allSatisfy(names.contains) })
      #expect(answers[2].fileDescriptorResponse.fileDescriptorProto.count >= 1)
      #expect(answers[3].errorResponse.errorCode == Int32(Status.Code.notFound.rawValue))
      #expect(answers[4].allExtensionNumbersResponse.extensionNumber == [])
      #expect(answers[5].errorResponse.errorCode == Int32(Status.Code.invalidArgument.rawValue))
    }
  }

  @Test("A credential of another domain is refused, and the node continues to serve")
  func foreignCredential() async throws {
    try await EmbeddedCluster.with { cluster in
      let profile = try cluster.profile
      let point = try #require(profile.startingPoints.first)
      let key = SigningKey()
      let foreign = try CertificateAuthority(newRoot: SigningKey(), at: .now)
      let chain = try foreign.issueCredential(
        .user, at: try TreePath(parsing: "/owner"), key: key.verifyingKey,
        validity: Validity(from: .now, lifetime: .seconds(600)))
      let security = try TransportSecurity(
        root: profile.root, identity: TransportSecurity.Identity(chain: chain, key: key))
      await expectError("the TLS handshake failed") {
        try await Dialer(security, group: .singletonMultiThreadedEventLoopGroup)
          .withConnection(to: point.address, expecting: point.path) { _ in }
      }
      try await withClient(profile) { client in _ = try await client.stat("/") }
    }
  }

  @Test("When a credential is removed, its connections are closed and new ones refused")
  func revocation() async throws {
    try await EmbeddedCluster.with { cluster in
      let owner = try cluster.profile
      let profile = try await cluster.addUser("/guest")
      let caller = try #require(profile.caller)
      let point = try #require(profile.startingPoints.first)
      let security = try TransportSecurity(
        root: profile.root,
        identity: TransportSecurity.Identity(chain: caller.credential.chain, key: caller.keys.signing))
      let dialer = Dialer(security, group: .singletonMultiThreadedEventLoopGroup)
      let connection = try await dialer.dial(point.address, expecting: point.path)
      await withTaskGroup(of: Void.self) { group in
        // This call returns when the node has closed the connection.
        group.addTask { await connection.run() }
        do {
          let filesystem = Blocktree_V1_FilesystemService.Client(wrapping: connection.client)
          _ = try await filesystem.stat(.with { $0.path = "/" })
          try await withClient(owner) { client in try await client.removeCredential("/guest") }
        } catch {
          Issue.record(error)
          connection.close()
        }
      }
      await expectError("the TLS handshake failed") {
        try await dialer.withConnection(to: point.address, expecting: point.path) { _ in }
      }
    }
  }
}
