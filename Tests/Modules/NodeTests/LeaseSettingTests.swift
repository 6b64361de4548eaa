// SPDX-License-Identifier: Apache-2.0

import Raft
import Sectors
import TestSupport
import Testing

@testable import Node

@Suite("The setting for read leases")
struct LeaseSettingTests {
  @Test("Leases are used only if configured")
  func setting() throws {
    let scratch = try Scratch()
    let directory = NodeDirectory(scratch.path)
    try StoredNodeState(listen: "127.0.0.1:7001", advertise: []).write(to: directory.stateFile)
    let cases: [(String?, Bool)] = [(nil, false), ("false", false), ("true", true)]
    for (value, hasLeases) in cases {
      let environment = value.map { ["BLOCKTREE_CLUSTER_LEASES": $0] } ?? [:]
      let configuration = try NodeConfiguration(
        flags: [:], environment: environment, file: nil, directory: directory)
      #expect((configuration.timing.clockDriftBound != nil) == hasLeases)
    }
    #expect(throws: NodeError.self) {
      try NodeConfiguration(
        flags: [:], environment: ["BLOCKTREE_CLUSTER_LEASES": "often"], file: nil, directory: directory)
    }
  }
}
