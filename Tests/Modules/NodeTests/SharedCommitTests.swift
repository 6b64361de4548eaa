// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import DaemonClusters
import EmbeddedClusters
import Foundation
import GRPCCore
import SwiftProtobuf
import TestSupport
import Testing
import Transport

@Suite("The log entries that many small files take", .timeLimit(.minutes(15)), .timed)
struct SharedCommitTests {
  private func entryCount(in cluster: EmbeddedCluster, of body: () async throws -> Void) async throws -> UInt64 {
    let before: UInt64 = try await cluster.status(of: cluster.leader()).appliedIndex
    try await body()
    return try await cluster.status(of: cluster.leader()).appliedIndex - before
  }

  /// Writes all files at once, as a plain gRPC client does.
  private func write(_ paths: [String], at member: Int, of cluster: EmbeddedCluster) async throws {
    try await cluster.withConnection(to: member) { connection in
      try await Parallel.forEach(paths, limit: paths.count) { path in
        // A busy machine can cause an election.
        try await eventually {
          do {
            return try await Blocktree_V1_FilesystemService.Client(wrapping: connection.client).write {
              try await $0.write(.with { ($0.header.path, $0.header.writeMode, $0.data) = (path, .replace, Data([1])) })
            }.info.size == 1
          } catch let error as RPCError where error.code == .unavailable {
            return false
          }
        }
      }
    }
  }

  @Test("Small files share their commits, in btrpc put -r and in concurrent calls at a follower")
  func smallFiles() async throws {
    try await EmbeddedCluster.with(3) { cluster in
      let scratch = try Scratch()
      let bash = Shell(directory: scratch.path, profile: cluster.profileDirectory)
      try await bash.succeed(
        """
        umask 022; mkdir -p tree/{1..4} wide/{1..64}
        for file in tree/{1..4}/{1..100} wide/{1..64}/f; do echo $file > $file; done
        : > wide/empty; seq 30000 > wide/medium; seq 60000 > wide/large; ln -s 1/f wide/link
        touch -d 2001-01-01 wide/{1..64}; btrpc mkdir /in
        """)
      let tree: UInt64 = try await self.entryCount(in: cluster) { try await bash.succeed("btrpc put -r tree /in") }
      #expect(tree <= 40)
      let wide: UInt64 = try await self.entryCount(in: cluster) { try await bash.succeed("btrpc put -r wide /in") }
      #expect(wide <= 64, "of 200 changes")
      try await bash.succeed(
        """
        btrpc get -r /in out; diff -r tree out/tree; diff -r --no-dereference wide out/wide
        test "$(stat -c '%Y %a' wide/{1..64})" = "$(stat -c '%Y %a' out/wide/{1..64})"
        """)
      let follower: Int = try await (cluster.leader() + 1) % 3
      for paths in [(1...64).map { "/in/tree/1/\($0)" }, (1...64).map { "/in/wide/\($0)/new" }] {
        let count: UInt64 = try await self.entryCount(in: cluster) {
          try await self.write(paths, at: follower, of: cluster)
        }
        #expect(count <= 32, "\(paths[0])")
      }
      withExtendedLifetime(scratch) {}
    }
  }
}
