// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import DaemonClusters
import EmbeddedClusters
import Foundation
import Synchronization
import TestSupport
import Testing
import Trees

@Suite("Comparing a tree that changes", .timeLimit(.minutes(5)))
struct TreeComparisonTests {
  @Test("Local files that are written, added or removed after their comparison are reported, unless they are excluded")
  func localChanges() async throws {
    try await EmbeddedCluster.with { cluster in
      let scratch = try Scratch()
      defer { withExtendedLifetime(scratch) {} }
      try await Shell(directory: scratch.path, profile: cluster.profileDirectory).succeed(
        "mkdir -p t/a/b; touch t/{same,edited,x.tmp} t/a/{same,removed}; btrpc put -r t /; touch t/a/b/missing")
      let tree = scratch.path + "/t"
      let gaps = Mutex<[String]>([])
      try await cluster.withClient { client in
        let walk = DirectoryWalk(from: RemotePath(text: "/t"), client) { _, error in
          gaps.withLock { $0.append(String(error.message.dropFirst(tree.count).prefix { $0 != " " })) }
        }
        // The only difference is in the deepest directory, which is compared last.
        let comparison = TreeComparison(
          walk, exclusions: try Exclusions(["*.tmp"]), isOneWay: false,
          progress: ProgressLine("", total: nil, isQuiet: true), isMounted: { _ in false },
          report: { _, _, _ in
            for name in ["edited", "added", "x.tmp"] {
              try LocalFile.writeWhole([1], to: "\(tree)/\(name)", mode: 0o644, modified: nil)
            }
            try FileManager.default.removeItem(atPath: tree + "/a/removed")
          })
        try await comparison.run(local: tree)
      }
      #expect(gaps.withLock { $0 }.sorted() == ["/a", "/added", "/edited"])
    }
  }
}
