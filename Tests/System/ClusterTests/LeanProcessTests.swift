// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import DaemonClusters
import Foundation
import TestSupport
import Testing

/// Counts memory allocations and system calls for an operation. These counts are the same on any machine, to within a
/// few percent. Processor time would tell more, but no test may assert times. When a test fails here, find out what has
/// made each operation more expensive before you raise a limit.
///
/// Programs that tests start are only partly optimized, so these numbers are higher than in released programs.
@Suite("The cost of one small operation", .needsMake, .needs("gcc"), .timeLimit(.minutes(15)), .timed)
struct LeanProcessTests {
  private static let content = [UInt8](repeating: 7, count: 4_096)
  private static let path = "/file"

  @Test("a process allocates little, and waits once for the disk, when it stores 4 KiB")
  func put() async throws {
    let each = try await Self.count { _ = try await $0.write(Self.content, to: Self.path) }
    // Usually about 970.
    #expect(each.allocations < 1_200)
    // One each to the log, to its mark, to the event loop, which the disk's thread wakes, and to the connection.
    #expect(each.writes < 5)
    #expect(each.syncs < 1.5)
  }

  /// The calls that a process makes for each of many operations, which run one after the other.
  private static func count(_ operation: @Sendable @escaping (Client) async throws -> Void) async throws -> CallCounts {
    let node = try await NodeUnderTest.initialized()
    let counter = try await CallCounter(in: node.scratch)
    let process = try await node.start(environment: counter.environment)
    let profile = try Profile(contentsOf: "\(node.directory)/profile")
    let each = try await withClient(profile) { client in
      _ = try await client.write(Self.content, to: Self.path)
      // Warm up all caches, and let the client open its own connection for operations.
      for _ in 0..<100 { try await operation(client) }
      var rounds: [CallCounts] = []
      for _ in 0..<10 {
        let before = try counter.counts
        for _ in 0..<20 { try await operation(client) }
        rounds.append(try (counter.counts - before) / 20)
      }
      // Take the lowest counts: occasional work belongs to no operation, and weighs more on a slow machine.
      return CallCounts(
        allocations: rounds.map(\.allocations).min() ?? 0, writes: rounds.map(\.writes).min() ?? 0,
        syncs: rounds.map(\.syncs).min() ?? 0)
    }
    try await process.stop()
    return each
  }
}
