// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import DaemonClusters
import Foundation
import TestSupport
import Testing

/// The folder `/team`, with 1,000 directories and 3,000 small files in the trash.
struct FullTrash {
  static let quotas: [(name: String, scope: SpaceLimit.Scope)] = [("a", .directory("/team")), ("b", .owner("/owner"))]

  let cluster: DaemonCluster
  private let scratch: Scratch

  /// A local folder with 100 small files.
  var newFiles: String { self.scratch.path + "/new" }

  init(in cluster: DaemonCluster) async throws {
    (self.cluster, self.scratch) = (cluster, try Scratch())
    let (local, content) = (self.scratch.path, Data(repeating: 1, count: 3_000))
    for directory in (0..<1_000).map({ "team/\($0)" }) + ["new"] {
      try FileManager.default.createDirectory(atPath: "\(local)/\(directory)", withIntermediateDirectories: true)
    }
    let old = (0..<3_000).map { "/team/\($0 % 30)/\($0)" }
    for file in old + (0..<100).map({ "/new/\($0)" }) { try content.write(to: URL(filePath: local + file)) }
    try await cluster.btrpc("put", "-r", local + "/team", "/team")
    try await cluster.btrpc("trash", "keep", "/team", "1d")
    try await Program.succeed("btrpc", ["rm", "--profile", cluster.profileDirectory] + old)
  }

  /// Runs `copy`, which must store 100 files, while a quota is full. Returns how often a member searches the trash.
  func searchCount(at member: Int, limiting scope: SpaceLimit.Scope, _ copy: () async throws -> Void) async throws
    -> Double
  {
    func set(_ limit: UInt64?) async throws {
      try await self.cluster.withClient { client in
        switch scope {
        case .directory(let path): try await client.cluster.setSpaceLimit(below: path, to: limit)
        case .owner(let path): try await client.cluster.setSpaceLimit(ofOwner: path, to: limit)
        }
      }
    }
    func quota() async throws -> SpaceLimit {
      try #require(try await self.cluster.withClient { try await $0.cluster.spaceLimits() }.first)
    }
    try await set(1 << 40)
    try await eventually("the quota applies") { try await !quota().isCounting }
    let used = try await quota().usedByteCount
    try await set(used)
    let before = try await self.cluster.metric("blocktree_trash_searches_total", of: member)
    try await copy()
    // No more items were deleted than the files needed.
    #expect(try await quota().usedByteCount == used)
    try await set(nil)
    return try await self.cluster.metric("blocktree_trash_searches_total", of: member) - before
  }
}
