// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import DaemonClusters
import Foundation
import TestSupport
import Testing

/// Tests the package for Python, as `scripts/install-python` installs it from its wheel.
@Suite("Programs in Python", .needsMake, .needs("python"), .timeLimit(.minutes(15)), .timed)
struct PythonProgramTests {
  private static func start(_ arguments: [String], _ environment: [String: String] = [:]) throws -> Program {
    let settings = ["PYTHONDONTWRITEBYTECODE": "1", "GRPC_VERBOSITY": "NONE"]
    return try Program(Installed.python, arguments, environment: settings.merging(environment) { _, own in own })
  }

  /// Makes a loop over `range` print a line after its first round, and wait for the end of the input before its last.
  private static let heldLoop = """
    import builtins, sys

    def range(*bounds):
        first, *middle, last = builtins.range(*bounds)
        yield first
        print("begun", flush=True)
        yield from middle[:\(usually(100, soak: 1_000))]
        sys.stdin.read()
        yield last

    """

  @Test("the program in the manual goes on when the leader is killed, with at most ten lines")
  func manual() async throws {
    let page = try String(contentsOf: Built.package.appending(path: "docs/python.md"), encoding: .utf8)
    let program = try #require(page.firstMatch(of: /```python\n# count\.py\n([^`]+)```/)).1
    #expect(program.split(separator: "\n", omittingEmptySubsequences: false).count <= 11)
    try await DaemonCluster.with(3) { cluster in
      let counting = try Self.start(
        ["-c", Self.heldLoop + String(program)], ["BLOCKTREE_PROFILE": cluster.profileDirectory])
      try #require(await counting.line() == "begun", "\(counting.errors)")
      await cluster.kill(try await cluster.leader())
      let end = try await counting.end()
      #expect(end.status == 0 && end.output == "begun\ncounted to 1000\n", "\(end)")
    }
  }

  @Test("a batch of fsspec creates each file once when the leader is killed")
  func batch() async throws {
    try await DaemonCluster.with(3) { cluster in
      let writing = try Self.start(
        ["\(Installed.clients)/python/batch_failover.py"], ["BLOCKTREE_PROFILE": cluster.profileDirectory])
      try #require(await writing.line() == "begun", "\(writing.errors)")
      await cluster.kill(try await cluster.leader())
      let end = try await writing.end()
      #expect(end.status == 0 && end.output == "begun\nstored\n", "\(end)")
    }
  }
}
