// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import DaemonClusters
import EmbeddedClusters
import Foundation
import GRPCCore
import SwiftProtobuf
import TestSupport
import Testing
import Transport

@testable import BlocktreeClient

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
            await stall()
            try await stream.write(contentsOf: [piece, piece, piece])
            try await stream.write(.with { $0.totalByteCount = 144 << 10 })
          }
          #expect(response.info.size == 144 << 10)
        }
        let (stalls, stalled) = AsyncStream.makeStream(of: CheckedContinuation<Void, Never>.self)
        try await withThrowingTaskGroup(of: Void.self) { group in
          // These take all slots twice, so the other uploads must wait with small windows.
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
}
