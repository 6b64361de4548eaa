// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import DaemonClusters
import EmbeddedClusters
import TestSupport
import Testing

@Suite("The requests that clients send to a node", .timeLimit(.minutes(15)), .timed)
struct RequestCountTests {
  /// Waits until the node has counted exactly these calls of the filesystem service, by method.
  private func expectCalls(_ expected: [String: Int], at endpoint: MetricsTests.Endpoint) async throws {
    let prefix = #"blocktree_calls_total{method="blocktree.v1.FilesystemService/"#
    var counts: [String: Int] = [:]
    // A call may be counted shortly after its answer arrives.
    try await eventually {
      counts = [:]
      for (name, value) in try await endpoint.metrics().values where name.hasPrefix(prefix) {
        counts[String(name.dropFirst(prefix.count).prefix { $0 != "\"" }), default: 0] += Int(value)
      }
      return expected.allSatisfy { counts[$0.key, default: 0] >= $0.value }
    }
    #expect(counts == expected)
  }

  @Test("btrpc put sends a small file without examining the destination")
  func smallPut() async throws {
    try await EmbeddedCluster.with(settings: MetricsTests.Endpoint.settings) { cluster in
      let endpoint = try await MetricsTests.Endpoint(of: cluster)
      let scratch = try Scratch()
      let bash = Shell(directory: scratch.path, profile: cluster.profileDirectory)
      try await bash.succeed("echo plan > plan; chmod 644 plan; btrpc put plan /plan")
      try await self.expectCalls(["OpenSession": 1, "Write": 1], at: endpoint)
      try await bash.succeed("btrpc mkdir /a; btrpc put plan /a/")
      try await self.expectCalls(["OpenSession": 3, "MakeDirectory": 1, "Write": 2], at: endpoint)
      // Without a final slash, the first write finds the directory.
      try await bash.succeed("btrpc mkdir /b; btrpc put plan /b")
      try await self.expectCalls(["OpenSession": 5, "MakeDirectory": 2, "Write": 4], at: endpoint)
      try await bash.succeed(
        """
        for path in /plan /a/plan /b/plan; do btrpc cat $path | cmp - plan; done
        btrpc put --json plan / > json
        grep --quiet '"/plan"' json
        (! btrpc put plan /plan/ 2> error)
        grep --quiet '/plan: this is not a directory' error
        (! btrpc put plan /missing/plan 2> error)
        grep --quiet '/missing/plan: its parent directory does not exist' error
        """)
      withExtendedLifetime(scratch) {}
    }
  }
}
