// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser
internal import BlocktreeClient
internal import Trees

/// `btrpc services`
struct ServicesCommand: ClientCommand {
  static let configuration: CommandConfiguration = CommandConfiguration(
    commandName: "services", abstract: "List the services that programs host in a directory.",
    discussion: """
      Exit status: 0 when the list is complete, even if it is empty; 1 when the programs of a process may be missing.

      EXAMPLES:
        btrpc services --scope /site-b
        btrpc --json services --scope / --service shout | jq -r '.hosts[].actor'
      """)

  @OptionGroup var options: GlobalOptions

  @Option(
    help: ArgumentHelp("The directory of the services.", valueName: "path"), completion: RemotePath.completion,
    transform: RemotePath.parse)
  var scope: RemotePath

  @Option(help: ArgumentHelp("List only the hosts of this service.", valueName: "name"))
  var service: String?

  private struct Report: Encodable {
    struct Host: Encodable {
      var service: String
      var kind: String
      var process: String
      var actor: String?
    }

    var hosts: [Host]
    var unlistedProcesses: [String]
  }

  func run(_ client: Client) async throws {
    let list = try await withErrorPath(self.scope.text) {
      try await client.hosts(of: self.service, in: self.scope.text)
    }
    let hosts = list.hosts.map {
      Report.Host(
        service: $0.service, kind: $0.kind.rawValue, process: $0.process, actor: $0.actor.isEmpty ? nil : $0.actor)
    }
    if self.options.json {
      try JSONOutput.print(Report(hosts: hosts, unlistedProcesses: list.unlistedProcesses))
    } else if !hosts.isEmpty {
      let rows = hosts.map { [$0.service, $0.kind, $0.process, $0.actor ?? "-"].map(Terminal.escaped) }
      for line in Format.table([["Service", "Kind", "Process", "Program"]] + rows) { try CommandOutput.printLine(line) }
    }
    guard !list.unlistedProcesses.isEmpty else { return }
    CommandOutput.flushQuietly()
    for process in list.unlistedProcesses {
      CommandOutput.printNote("cannot list the programs of this process", about: process)
    }
    throw ExitCode.failure
  }
}
