// SPDX-License-Identifier: Apache-2.0

import DaemonClusters
import Foundation
import TestSupport
import Testing

@Suite("Three daemons, called through btrpc", .timeLimit(.minutes(15)), .timed)
struct ThreeNodeTests {
  @Test("the demo gets a response from each of the four services, survives a killed leader, and leaves nothing behind")
  func demo() async throws {
    let scratch = try Scratch()
    let programs = try Built.programs
    let end = try await Program.succeed(
      Installed.path("scripts/demo"), [programs], environment: ["TMPDIR": scratch.path, "HOME": scratch.path])
    let size = try Data(contentsOf: Installed.page("docs/design.md")).count
    let steps = end.output.components(separatedBy: "\n$ ").map { $0.split(separator: "\n", maxSplits: 1) }
    for (command, response) in [
      "sed ": "message blocktree.v1.StatRequest",
      "rpc FilesystemService/Stat": #""size":"\#(size)""#, "SectorService/Status": #""generation":"1""#,
      "DiscoveryService/Find": #""/node3""#, "RelayService/Call": Data("HELLO".utf8).base64EncodedString(),
      "btrpc cat /plan.txt": "Meet at noon.",
    ] {
      let step = try #require(steps.first { $0[0].contains(command) }, "\(end)")
      #expect(step.dropFirst().joined().contains(response), "\(step)")
    }
    try scratch.expectNothingLeft()
  }

  @Test("a delegated directory has its own cluster, and both keep their files when the parent's leader is killed")
  func delegation() async throws {
    let scratch = try Scratch()
    defer { withExtendedLifetime(scratch) {} }
    try await DaemonCluster.with(3) { cluster in
      let shell = Shell(directory: scratch.path, profile: cluster.profileDirectory)
      try await shell.succeed("btrpc mkdir /site")
      _ = try await cluster.add(1, to: "/site")
      try await shell.succeed(
        """
        head -c 1000000 /dev/urandom > data
        chmod 644 data
        btrpc mkdir /site/lab
        btrpc put -m 0600 data /top
        btrpc put -m go= data /site/lab/below
        echo small > small
        btrpc put -m 0700 small /small
        btrpc stat /small | grep 0600
        chmod 600 data
        btrpc stat /top | grep -x 'generation: *1'
        btrpc stat /site/lab/below | grep -x 'generation: *2'
        """)
      let leader = try await cluster.leader()
      await cluster.kill(leader)
      try await shell.succeed(
        """
        btrpc put data /after
        for path in /top /site/lab/below /after; do
          btrpc cat $path | cmp - data
          denied btrpc --anonymous cat $path
        done
        """)
      try await cluster.start(leader)
      try await cluster.settle()
    }
  }
}
