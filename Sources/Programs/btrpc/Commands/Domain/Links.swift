// SPDX-License-Identifier: Apache-2.0

internal import Trees
internal import ArgumentParser
internal import BlocktreeClient

/// `btrpc links`: lists the open connections of a process.
struct ConnectionsCommand: ClientCommand {
  static let configuration = CommandConfiguration(
    commandName: "links",
    abstract: "List a node's open connections, with their kind, age, traffic and latency.",
    discussion: """
      EXAMPLES:
        btrpc links
        btrpc --json links /node2 | jq '.connections[] | select(.kind == "relayed")'

      See docs/firewalls.md#a-relay.
      """)

  @OptionGroup var options: GlobalOptions

  @Argument(
    help: ArgumentHelp("The node.", valueName: "path"), completion: RemotePath.completion,
    transform: RemotePath.parse)
  var process: RemotePath?

  private struct Report: Encodable {
    struct Connection: Encodable {
      var peer: String?
      var kind: String
      var isServing: Bool
      var address: String
      var relay: String?
      var ageMilliseconds: Int64
      var sentBytes: UInt64
      var receivedBytes: UInt64
      var roundTripMicroseconds: Int64?
    }

    struct Tunnel: Encodable {
      var caller: String
      var target: String
      var ageMilliseconds: Int64
      var bytes: UInt64
    }

    var process: String
    var connections: [Connection]
    var tunnels: [Tunnel]
    var relayedBytes: UInt64
  }

  func run(_ client: Client) async throws {
    var list = try await client.connections(of: self.process?.text)
    list.connections.sort {
      ($0.peer ?? "", $0.kind.rawValue, $0.address) < ($1.peer ?? "", $1.kind.rawValue, $1.address)
    }
    list.tunnels.sort { ($0.caller, $0.target) < ($1.caller, $1.target) }
    if self.options.json { return try JSONOutput.print(Self.report(list)) }
    let header = ["With", "Kind", "Calls", "Address", "Age", "Sent", "Received", "Round trip"]
    let rows = list.connections.map { link in
      [
        link.peer ?? "(anonymous)", link.kind.rawValue + (link.relay.map { " by \($0)" } ?? ""),
        link.isServing ? "from there" : "from here", link.address, Format.duration(link.age),
        Format.size(link.sentByteCount), Format.size(link.receivedByteCount),
        link.roundTrip.map { "\($0.microseconds) µs" } ?? "-",
      ].map(Terminal.escaped)
    }
    for line in Format.table([header] + rows, right: [4, 5, 6, 7]) { try CommandOutput.printLine(line) }
    if list.relayedByteCount > 0 || !list.tunnels.isEmpty {
      try CommandOutput.printLine("")
      try CommandOutput.printLine("relayed for other nodes and programs: \(Format.exactSize(list.relayedByteCount))")
      for tunnel in list.tunnels {
        let text =
          "  \(tunnel.caller) to \(tunnel.target), \(Format.size(tunnel.byteCount)) in \(Format.duration(tunnel.age))"
        try CommandOutput.printLine(Terminal.escaped(text))
      }
    }
  }

  private static func report(_ list: ConnectionList) -> Report {
    Report(
      process: list.process,
      connections: list.connections.map {
        .init(
          peer: $0.peer, kind: $0.kind.rawValue, isServing: $0.isServing, address: $0.address, relay: $0.relay,
          ageMilliseconds: $0.age.milliseconds, sentBytes: $0.sentByteCount, receivedBytes: $0.receivedByteCount,
          roundTripMicroseconds: $0.roundTrip?.microseconds)
      },
      tunnels: list.tunnels.map {
        .init(
          caller: $0.caller, target: $0.target, ageMilliseconds: $0.age.milliseconds, bytes: $0.byteCount)
      }, relayedBytes: list.relayedByteCount)
  }
}
