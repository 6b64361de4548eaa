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
    abstract: "Put a gRPC server into the domain, under a scope and a name.",
    discussion: """
      btrpc dials the processes of the scope, so the server can be behind a router. Any gRPC client can then call \
      it through 'btrpc connect'. The server gets the caller's verified path in the metadata blocktree-caller.

      The server must not use TLS. The processes of the scope can read the calls. The server trusts them, and every \
      program that can reach its socket.

      btrpc calls grpc.health.v1.Health/Check every second; the server need not implement it. A server that reports \
      NOT_SERVING gets no new calls. One that does not answer gets them only if no other server answers.

      btrpc prints one line when calls pass, and waits for a server or a domain that is down.

      For ten seconds after the only 'btrpc expose' that allows a caller has ended, that caller gets NOT_EXPOSED \
      instead of PERMISSION_DENIED, so its calls outlast a restart.

      The health check names the empty service. The server always sees the :authority localhost, so it cannot route by \
      host name. If it resets a call, CANCEL becomes CANCELLED, ENHANCE_YOUR_CALM becomes RESOURCE_EXHAUSTED, and \
      INADEQUATE_SECURITY becomes PERMISSION_DENIED. Other codes, except REFUSED_STREAM, become INTERNAL.

      EXAMPLES:
        btrpc expose --scope /site --service stock 127.0.0.1:50051
        btrpc expose --scope /site --service stock --allow /users/sales unix:stock.sock
      """)

  @OptionGroup var options: GlobalOptions

  @Option(
    help: ArgumentHelp("The directory whose processes offer the service.", valueName: "path"),
    completion: RemotePath.completion, transform: RemotePath.parse)
  var scope: RemotePath

  @Option(help: ArgumentHelp("The name of the service.", valueName: "name"))
  var service: String

  @Option(
    help: ArgumentHelp(
      "Allow only this principal, or those below this directory; may be repeated (default: all principals).",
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
          "exposing \(self.service) in \(self.scope.text) at \(processes.count) of \(count) processes")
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
