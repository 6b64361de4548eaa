// SPDX-License-Identifier: Apache-2.0

import DaemonClusters
import EmbeddedClusters
import TestSupport
import Testing

@Suite("The sector service for outsiders", .needsMake, .needs("python"), .timeLimit(.minutes(15)), .timed)
struct OutsiderTests {
  @Test("a Python client that knows only the sealed format and the schema verifies, decrypts and changes files")
  func python() async throws {
    let scratch = try Scratch()
    try await EmbeddedCluster.with(2) { cluster in
      let owner = Shell(directory: scratch.path, profile: cluster.profileDirectory)
      try await owner.succeed("btrpc mkdir /site")
      try await cluster.add(1, to: "/site")
      let end = try await owner.run(
        """
        '\(Installed.python)' -B -m pytest --quiet --tb=short -p no:cacheprovider --basetemp=pytest \
        '\(Installed.clients)/python/outsider'
        """, environment: ["GRPC_VERBOSITY": "NONE", "LARGE_DIRECTORY": usually("", soak: "1")])
      #expect(end.status == 0, "\(end.output)\(end.errors)")
    }
  }
}
