// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import DaemonClusters
import EmbeddedClusters
import Foundation
import GRPCCore
import NIOCore
import NIOPosix
import SwiftProtobuf
import TestSupport
import Testing

@testable import BlocktreeClient
@testable import Transport

@Suite("Many uploads at once", .timeLimit(.minutes(10)))
struct ManyUploadsTests {
  @Test("200 uploads on one connection succeed beside stalled ones, which then succeed, too")
  func besideStalled() async throws {
    try await EmbeddedCluster.with { cluster in
      try await cluster.withClient { client in
        _ = try await client.stat("/")
        let connection = try #require(client.core.defaultCluster.openConnection)
        let piece = Blocktree_V1_WriteRequest.with { $0.data = Data(count: 48 << 10) }
        @Sendable func upload(_ path: String, stall: @escaping @Sendable () async -> Void = {}) async throws {
          let response = try await connection.filesystem.write { stream in
            try await stream.write(.with { ($0.header.path, $0.header.writeMode) = (path, .create) })
            try await stream.write(contentsOf: [piece, piece])
            await stall()
            try await stream.write(contentsOf: [piece, piece, piece, piece])
            try await stream.write(.with { $0.totalByteCount = 288 << 10 })
          }
          #expect(response.info.size == 288 << 10)
        }
        let (stalls, stalled) = AsyncStream.makeStream(of: CheckedContinuation<Void, Never>.self)
        try await withThrowingTaskGroup(of: Void.self) { group in
          // These take all slots twice, so the other uploads must wait for credit.
          for number in 0..<32 {
            group.addTask {
              try await upload("/stalled\(number)") { await withCheckedContinuation { _ = stalled.yield($0) } }
            }
          }
          let waiters = await stalls.prefix(32).reduce(into: [CheckedContinuation<Void, Never>]()) { $0.append($1) }
          do {
            defer { for waiter in waiters { waiter.resume() } }
            for number in 0..<200 { group.addTask { try await upload("/file\(number)") } }
            for _ in 0..<200 { try await group.next() }
          }
          try await group.waitForAll()
        }
      }
    }
  }

  @Test("At the local endpoint, uploads start in turns, too, and stalled ones give up their slots")
  func endpoint() async throws {
    try await EmbeddedCluster.with { cluster in
      try await cluster.withClient { client in
        let endpoint = try APIEndpoint(client)
        let path = "/tmp/endpoint-\(UUID().uuidString).sock"
        let (listening, mayContinue, done) = (Promise<Void>(), Promise<Void>(), Promise<Void>())
        async let serving: Void = endpoint.run(
          at: path, gracePeriod: .zero, until: { try? await done.value }, listening: { listening.settle(.success(())) })
        try await listening.value
        let files = Blocktree_V1_FilesystemService.Client(
          wrapping: GRPCClient(transport: try await Self.connect(toSocket: path)))
        let piece = Blocktree_V1_WriteRequest.with { $0.data = Data(count: 150 << 10) }
        try await withThrowingTaskGroup(of: Void.self) { group in
          for number in 0..<100 {
            group.addTask {
              let response = try await files.write { stream in
                try await stream.write(contentsOf: [.with { $0.header.path = "/file\(number)" }, piece])
                try await mayContinue.value
                try await stream.write(contentsOf: [piece, .with { $0.totalByteCount = 300 << 10 }])
              }
              #expect(response.info.size == 300 << 10)
            }
          }
          try await eventually { endpoint.uploadStarts.waitingCount > 0 }
          try await eventually { endpoint.uploadStarts.waitingCount == 0 }
          mayContinue.settle(.success(()))
          try await group.waitForAll()
        }
        done.settle(.success(()))
        try await serving
      }
    }
  }

  static func connect(toSocket path: String) async throws -> NodeClientTransport {
    let bootstrap = ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton).channelOption(.autoRead, value: false)
    return try await bootstrap.connect(unixDomainSocketPath: path).flatMapThrowing { channel in
      let connection = try HTTP2Connection(isServer: false, limits: TransportLimits(), at: channel.eventLoop.now)
      try channel.pipeline.syncOperations.addHandler(connection)
      try channel.syncOptions?.setOption(.autoRead, value: true)
      return NodeClientTransport(connection, channel, authority: "localhost")
    }.get()
  }
}
