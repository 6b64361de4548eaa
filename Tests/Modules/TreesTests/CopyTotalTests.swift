// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import DaemonClusters
import EmbeddedClusters
import TestSupport
import Testing
import Trees

@Suite("The total of a tree copy", .timeLimit(.minutes(5)))
struct CopyTotalTests {
  @Test("The total leaves out excluded files, follows no links, and counts the bytes of hard links once")
  func totals() async throws {
    try await EmbeddedCluster.with { cluster in
      let scratch = try Scratch()
      defer { withExtendedLifetime(scratch) {} }
      try await Shell(directory: scratch.path, profile: cluster.profileDirectory).succeed(
        """
        mkdir -p t/sub t/cache; echo 1234 > t/a; echo 12 > t/sub/b; echo 1 > t/cache/c; echo 1 > t/sub/d.tmp
        ln t/a t/sub/hard; ln -s sub t/soft
        btrpc put -r t /
        """)
      let exclusions = try Exclusions(["cache/", "*.tmp"])
      let expected = CopyTotal(fileCount: 4, byteCount: 8)
      #expect(
        try await CopyTotal.ofLocalTrees(["\(scratch.path)/t"], exclusions: exclusions) { _ in false } == expected)
      try await cluster.withClient { client in
        for top in ["/t", "/t/."] {
          let tops = [RemotePath(text: top)]
          let kept = try await CopyTotal.ofRemoteTrees(tops, exclusions: exclusions, keepsHardLinks: true, client)
          let separate = try await CopyTotal.ofRemoteTrees(tops, keepsHardLinks: false, client)
          #expect(kept == expected && separate == CopyTotal(fileCount: 6, byteCount: 17))
        }
        await #expect(throws: BlocktreeError.self) {
          try await CopyTotal.ofRemoteTrees([RemotePath(text: "/missing")], keepsHardLinks: true, client)
        }
      }
    }
  }
}
