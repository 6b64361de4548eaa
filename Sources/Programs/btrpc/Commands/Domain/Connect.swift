// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser
internal import BlocktreeClient
private import Glibc
internal import Signals
internal import Trees

/// `btrpc connect`
struct ConnectCommand: ClientCommand {
  static let configuration: CommandConfiguration = CommandConfiguration(
    commandName: "connect",
    abstract: "Serve Blocktree's API, or an exposed service, at a local address.",
    discussion: """
      EXAMPLES:
        btrpc connect unix:blocktree.sock
        btrpc connect --scope /site --service stock unix:stock.sock
        btrpc connect --scope /site --service etcd 127.0.0.1:2379

      Any gRPC client can call this address without TLS, and acts with your identity. Every user of this machine can \
      use a port, so Blocktree's own API is served only on a Unix socket.

      See docs/api.md and docs/services.md.
      """)

  @OptionGroup var options: GlobalOptions

  @Option(
    help: ArgumentHelp("The directory in which the service is exposed.", valueName: "path"),
    completion: RemotePath.completion, transform: RemotePath.parse)
  var scope: RemotePath?

  @Option(help: ArgumentHelp("The service, as it was named for 'btrpc expose'.", valueName: "name"))
  var service: String?

  @OptionGroup var grace: GraceOption

  @Argument(help: "Listen at unix:PATH, PORT, or a loopback address such as 127.0.0.1:PORT. Port 0 picks a free one.")
  var address: String

  private struct Report: Encodable {
    var scope: String?
    var service: String?
    var address: String
  }

  func validate() throws {
    guard (self.scope == nil) == (self.service == nil) else {
      throw ValidationError("Name an exposed service with both --scope and --service.")
    }
    guard self.service != nil || self.address.hasPrefix("unix:") else {
      throw ValidationError("The address must be unix:PATH, because its callers get all of your rights.")
    }
    _ = try self.port()
  }

  private func port() throws -> ServicePort {
    if let port = ServicePort(at: LocalNameEncoding.decodeArgument(self.address)) { return port }
    throw ValidationError(
      "The address must be unix:PATH with at most 100 bytes, or a loopback port such as 127.0.0.1:7000, because "
        + "its callers act in your name.")
  }

  func run(_ client: Client) async throws {
    // Handle signals before the socket exists, so that they do not leave it behind.
    let signals: AsyncStream<Int32> = Signals.receivedNumbers(
      [SIGINT, SIGTERM, SIGHUP].filter { !Signals.isIgnored($0) })
    let stop: @Sendable () async -> Void = { for await _ in signals { return } }
    do {
      if let service, let scope { return try await self.connect(to: service, in: scope.text, client, until: stop) }
      let address: String = LocalNameEncoding.decodeArgument(self.address)
      try await APIEndpoint(client).run(
        at: String(address.trimmingPrefix("unix:")), gracePeriod: self.grace.period, until: stop
      ) {
        try self.print(.listening(address: address), of: "the API, as \(client.profile.path ?? "an anonymous caller")")
      }
    } catch let error as PortForwarder.CannotListen {
      throw CommandFailure("cannot listen at \(self.address): \(error.reason)")
    }
  }

  private func connect(
    to service: String, in scope: String, _ client: Client, until stop: @escaping @Sendable () async -> Void
  ) async throws {
    var port: ServicePort = try self.port()
    port.gracePeriod = self.grace.period
    guard let principal = client.profile.path else {
      throw CommandFailure("anonymous callers cannot call exposed services; use a profile with a credential")
    }
    if port.isOpenToAllUsers {
      CommandOutput.printNote(
        "every user of this machine can call \(service) as \(principal) at this port; a Unix socket is private")
    }
    try await withErrorPath(scope) {
      try await port.run(to: service, scope: scope, client, until: stop) {
        try self.print($0, of: "\(service) in \(scope)")
      }
    }
  }

  private func print(_ event: ServicePort.Event, of name: String) throws {
    switch event {
    case .listening(let address):
      if self.options.json {
        let report: Report = Report(scope: self.scope?.text, service: self.service, address: address)
        try CommandOutput.write(try JSONOutput.text(report, pretty: false) + "\n")
      } else {
        try CommandOutput.printLine("listening at \(address) for \(name)")
      }
      try CommandOutput.flush()
    case .waiting(let error): CommandOutput.printNote("waiting for \(name): \(error.message)")
    case .available: CommandOutput.printNote("\(name) is available")
    }
  }
}
