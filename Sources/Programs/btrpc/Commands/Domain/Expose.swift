// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser
internal import BlocktreeClient
private import Glibc
internal import Signals
internal import Trees

/// `btrpc expose`
struct ExposeCommand: ClientCommand {
  static let configuration: CommandConfiguration = CommandConfiguration(
    commandName: "expose",
    abstract: "Make a local gRPC server available in the domain.",
    discussion: """
      EXAMPLES:
        btrpc expose --scope /site --service stock 127.0.0.1:50051
        btrpc expose --scope /site --service stock --allow /sales unix:stock.sock

      The server must not use TLS. It gets the caller's verified path in the metadata blocktree-caller. Clients call \
      it through 'btrpc connect'.

      See docs/services.md#expose-a-grpc-server.
      """)

  @OptionGroup var options: GlobalOptions

  @Option(
    help: ArgumentHelp("The directory whose nodes offer the service.", valueName: "path"),
    completion: RemotePath.completion, transform: RemotePath.parse)
  var scope: RemotePath

  @Option(help: ArgumentHelp("The name of the service.", valueName: "name"))
  var service: String

  @Option(
    help: ArgumentHelp(
      "Allow only this user or program, or those below this directory; may be repeated (default: everyone in the "
        + "domain).",
      valueName: "path"), completion: RemotePath.completion, transform: RemotePath.parse)
  var allow: [RemotePath] = []

  @OptionGroup var grace: GraceOption

  @Argument(help: "The server: HOST:PORT, or unix:PATH.")
  var address: String

  private struct Report: Encodable {
    var scope: String
    var service: String
    var processes: [String]
  }

  func run(_ client: Client) async throws {
    let exposure = try ServerExposure(
      client, address: self.address, service: self.service, scope: self.scope.text, allowed: self.allow.map(\.text),
      gracePeriod: self.grace.period)
    try await withErrorPath(self.scope.text) {
      try await exposure.run {
        for await _ in Signals.receivedNumbers([SIGINT, SIGTERM, SIGHUP].filter { !Signals.isIgnored($0) }) { return }
      } report: {
        try self.print($0)
      }
    }
  }

  private func print(_ event: ServerExposure.Event) throws {
    switch event {
    case .ready(let processes, let count):
      if self.options.json {
        let report = Report(scope: self.scope.text, service: self.service, processes: processes)
        try CommandOutput.write(try JSONOutput.text(report, pretty: false) + "\n")
      } else {
        try CommandOutput.printLine(
          "exposing \(self.service) in \(self.scope.text) at \(processes.count) of \(count) nodes")
      }
      try CommandOutput.flush()
    case .serving(let process): CommandOutput.printNote("exposing at \(process)")
    case .failed(let process, let error): CommandOutput.printNote("not exposing at \(process): \(error.message)")
    case .serverDown(let reason): CommandOutput.printNote("waiting for the server at \(self.address): \(reason)")
    case .serverLate(let reason): CommandOutput.printNote("the server at \(self.address) is late: \(reason)")
    case .serverRecovered: CommandOutput.printNote("the server at \(self.address) answers again")
    case .domainDown(let error): CommandOutput.printNote("waiting for the domain: \(error.message)")
    }
  }
}
