// SPDX-License-Identifier: Apache-2.0

private import Support
internal import Trees
internal import ArgumentParser
internal import BlocktreeClient
private import Glibc
internal import Signals

/// `btrpc forward`
struct ForwardCommand: ClientCommand {
  static let configuration = CommandConfiguration(
    commandName: "forward",
    abstract: "Forward a local port to one node, for any gRPC client.",
    discussion: """
      EXAMPLES:
        btrpc forward /site-b/nas1 --port 7001
        btrpc forward /site-b/nas1 -- python3 client.py

      A command after -- gets BLOCKTREE_FORWARD_ADDRESS and BLOCKTREE_FORWARD_TLS_NAME, and btrpc returns its exit \
      status. See docs/firewalls.md#reach-a-node-behind-nat-with-any-grpc-client.
      """)

  @OptionGroup var options: GlobalOptions

  @Option(help: ArgumentHelp("Listen on this port; 0 chooses a free one.", valueName: "number"))
  var port: UInt16 = 0

  @Option(
    help: ArgumentHelp(
      "Listen at this address; 0.0.0.0 admits other machines.", valueName: "host"))
  var bind = "127.0.0.1"

  @Argument(
    help: ArgumentHelp("The node.", valueName: "path"), completion: RemotePath.completion,
    transform: RemotePath.parse)
  var process: RemotePath

  @Argument(parsing: .postTerminator, help: "A command to run while the port is open, and its arguments.")
  var command: [String] = []

  private struct Report: Encodable {
    var process: String
    var address: String
    var host: String
    var port: Int
    var tlsName: String
  }

  func run(_ client: Client) async throws {
    let lastComplaint = Mutex("")
    do {
      try await PortForwarder(client, to: self.process.text).withPort(at: self.bind, Int(self.port)) { error in
        // A client that retries usually causes the same error each time. Print it once.
        let line = ErrorText.line(for: error)
        let isNew = lastComplaint.withLock { last in
          defer { last = line }
          return last != line
        }
        if isNew { CommandOutput.printError(line) }
      } _: { port in
        try await self.command.isEmpty ? self.printAndWaitForSignal(port) : self.runCommand(port)
      }
    } catch let error as PortForwarder.CannotListen {
      throw CommandFailure("cannot listen at \(self.bind), port \(self.port): \(error.reason)")
    }
  }

  /// Prints the address of the port, and returns when a signal ends the program.
  private func printAndWaitForSignal(_ port: PortForwarder.Port) async throws {
    // Handle signals before printing: a reader may send one as soon as it knows that the port is open.
    let signals = Signals.receivedNumbers([SIGINT, SIGTERM, SIGHUP])
    if self.options.json {
      let report = Report(
        process: port.process, address: port.address, host: port.host, port: port.number, tlsName: port.tlsName)
      // Print a single line, so that a reader knows when the output is complete.
      try CommandOutput.write(try JSONOutput.text(report, pretty: false) + "\n")
    } else {
      try CommandOutput.printLine("node      \(port.process)")
      try CommandOutput.printLine("address   \(port.address)")
      try CommandOutput.printLine("tls-name  \(port.tlsName)")
    }
    try CommandOutput.flush()
    for await _ in signals { return }
  }

  private func runCommand(_ port: PortForwarder.Port) async throws {
    ChildProcessTree.adoptOrphans()
    let command = SupervisedCommand(in: getpgrp())
    let signals = Signals.received([SIGINT, SIGTERM, SIGHUP, SIGQUIT].filter { !Signals.isIgnored($0) })
    let relay = Task { for await signal in signals { _ = command.forward(signal) } }
    defer { relay.cancel() }
    let status = try await command.run(
      self.command,
      environment: ["BLOCKTREE_FORWARD_ADDRESS": port.address, "BLOCKTREE_FORWARD_TLS_NAME": port.tlsName])
    if status != 0 { throw ExitCode(status) }
  }
}
