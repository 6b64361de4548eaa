// SPDX-License-Identifier: Apache-2.0

import DaemonClusters
import TestSupport
import Testing

extension LiveCluster {
  /// How much a counter grows during `body`, for each node at which it grows. Waits until there is such a node, because
  /// a node counts a call after its response.
  func growth(
    of counter: String, _ labels: [String: String] = [:], at nodes: [Int], during body: () async throws -> Void
  ) async throws -> [Int: Int] {
    var before: [Int: Double] = [:]
    for node in nodes { before[node] = try await self.metric(counter, of: node, labels) }
    try await body()
    var growth: [Int: Int] = [:]
    try await eventually("\(counter) grows") {
      for (node, start) in before {
        let count = Int(try await self.metric(counter, of: node, labels) - start)
        if count > 0 { growth[node] = count }
      }
      return !growth.isEmpty
    }
    return growth
  }

  /// The nodes that accept writes of small files during `body`.
  func writers(among nodes: [Int], during body: () async throws -> Void) async throws -> Set<Int> {
    let call = ["method": "blocktree.v1.FilesystemService/Write", "status": "OK"]
    return Set(try await self.growth(of: "blocktree_calls_total", call, at: nodes, during: body).keys)
  }
}
