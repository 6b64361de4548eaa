// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
private import Glibc
internal import Node

/// Measures messages through one process, and the same messages with other systems. The measurements alternate.
struct MessagesBench: Bench {
  let setup: BenchSetup
  let scale: Scale
  /// The directory with NATS, Erlang and their load generators.
  let referenceSystemsDirectory: String

  private static let scope: String = "/"

  private var log: String { "\(self.setup.workDirectory)/node.log" }

  func comparisons(of figures: Figures) -> [SystemComparison] {
    let loads: [(String, String, [ReferenceMessagingSystems.Name])] = [
      ("tells", "tell", [.nats]), ("asks, 1 in flight", "ask.1", [.nats, .erlang]),
      ("asks, 64 in flight", "ask.64", [.nats, .erlang]),
    ]
    return loads.map { name, load, peers in
      SystemComparison(name, "message.\(load)", beside: peers.map { .init(name: $0.text, figure: "\($0).\(load)") })
    }
  }

  func run(_ record: inout RunResults) async throws {
    try await record.attempt("messages", log: self.log) { record in
      let node = try await BenchNode.start(self.setup.btnodePath, home: self.setup.domainDirectory, log: self.log)
      try await self.measure(node, &record)
      try await node.stop()
    }
  }

  private func measure(_ node: BenchNode, _ record: inout RunResults) async throws {
    let echo = try ExternalProgram.start(
      "\(BTBench.programDirectory)/btbench",
      ["message-echo", "--profile", node.profileDirectory, "--scope", Self.scope], log: self.log)
    defer { echo.signal(SIGKILL) }
    guard try await echo.line(within: .seconds(30)) == "hosting" else { throw BenchFailure("message-echo failed") }
    var peers = ReferenceMessagingSystems(
      programs: self.referenceSystemsDirectory, directory: "\(self.setup.workDirectory)/peers")
    defer { peers.stop() }
    for run in 1...self.setup.runCount {
      try Task.checkCancellation()
      BTBench.printProgress("run \(run) of \(self.setup.runCount)")
      record.figures.currentRound = run
      if !run.isMultiple(of: 2) { try await peers.measure(self.scale, &record) }
      try await record.attempt("run \(run), our messages", log: self.log) { record in
        try await withClient(node.ownerProfile) { client in
          try await MessageLoads(client: client, scope: Self.scope, scale: self.scale, pids: [echo.pid, node.pid])
            .measure(&record.figures)
        }
      }
      if run.isMultiple(of: 2) { try await peers.measure(self.scale, &record) }
    }
  }
}
