// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import Foundation
import GRPCCore
import Logging
import Node
import SwiftProtobuf
import Testing
import TestSupport
import Transport
import Trust

@Suite("A node whose disk fails", .timeLimit(.minutes(15)), .timed)
struct FailingDiskTests {
  @Test("The node stops acknowledging changes, reports NOT_SERVING, and ends with the cause")
  func syncFails() async throws {
    let node = try await NodeUnderTest.initialized()
    let directory = NodeDirectory(node.directory)
    let configuration = try NodeConfiguration(
      // On a port of its own, because child processes of the test may inherit the socket and keep it open.
      flags: ["listen": "127.0.0.1:0", "shutdown.graceSeconds": "60"], environment: [:], file: nil,
      directory: directory)
    let files = FailingFiles()
    let lines = Notes<[String]>([])
    let logger = Logger(label: "test") { _ in
      LineLogHandler(level: .info, format: .json) { bytes in
        lines.change { $0.append(String(decoding: bytes, as: UTF8.self)) }
      }
    }
    let (ready, isReady) = AsyncStream.makeStream(of: NetworkAddress.self)
    await withTaskGroup(of: Void.self) { group in
      group.addTask {
        defer { isReady.finish() }
        let error = await #expect(throws: NodeError.self) {
          try await Node(directory, configuration, logger: logger, files: files).run(trapsSignals: false) { ready in
            for address in ready.addresses { isReady.yield(address) }
          }
        }
        guard case .storeFailed(let why)? = error else {
          Issue.record("ended with \(String(describing: error))")
          return
        }
        #expect(why.contains("fdatasync"))
      }
      do {
        var addresses = ready.makeAsyncIterator()
        let address = await addresses.next()
        try await self.fail(files, node, at: try #require(address))
      } catch {
        Issue.record(error)
        group.cancelAll()
      }
    }
    #expect(lines.value.contains { $0.contains(#""level":"critical","message":"the store failed""#) })
    // The directory can be opened after the failure, and has all acknowledged changes.
    let process = try await node.start()
    try await withClient(node.profile) { client in
      let bytes = try await client.readAll("/before").bytes
      #expect(bytes == [1])
    }
    #expect(process.isRunning)
  }

  /// Makes the disk fail during a write while a client watches the node's health.
  private func fail(_ files: FailingFiles, _ node: NodeUnderTest, at address: NetworkAddress) async throws {
    try await withClient(node.profile.starting(from: ["\(address)"])) { client in
      _ = try await client.write([1], to: "/before")
    }
    let seen = try await node.withConnection(to: address) { connection in
      let filesystem = Blocktree_V1_FilesystemService.Client(wrapping: connection.client)
      let health = Grpc_Health_V1_Health.Client(wrapping: connection.client)
      let seen = Notes<[Grpc_Health_V1_HealthCheckResponse.ServingStatus]>([])
      // The node ends after reporting its status, and may break open streams.
      try? await health.watch(.init()) { response in
        for try await answer in response.messages {
          let count = seen.change { seen in
            seen.append(answer.status)
            return seen.count
          }
          guard count == 1 else { continue }
          files.breakDown()
          let error = await #expect(throws: RPCError.self) {
            try await filesystem.makeDirectory(.with { $0.path = "/during" })
          }
          #expect(error?.code == .unavailable)
        }
      }
      return seen.value
    }
    #expect(seen == [.serving, .notServing])
  }
}
