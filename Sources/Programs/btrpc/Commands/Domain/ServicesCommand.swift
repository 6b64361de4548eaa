// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser
internal import BlocktreeClient
internal import Trees

/// `btrpc services`
struct ServicesCommand: ClientCommand {
  static let configuration: CommandConfiguration = CommandConfiguration(
    commandName: "services",
    abstract: "List the services that programs host in a directory.",
    discussion: """
      EXAMPLES:
        btrpc services --scope /site-b
        btrpc --json services --scope / --service shout | jq -r '.hosts[].actor'

      The list shows services from 'btrpc message serve', 'btrpc expose' and the client libraries. An exposed gRPC \
      server has a line for each node, with the user or program that exposes it, and its health: serving, late, \
      not-serving, down or stopping.

      DETAILS:
      In JSON, exposed servers are in 'servers', and 'hosts' has only the services that accept calls.

      You need permission to read the scope. Its cluster must have a quorum, although calls can work without one. The \
      command names each node that does not respond within two seconds.

      The exit status is 0 if the list is complete, even if it is empty, and 1 if a node's programs may be missing.
      """)

  @OptionGroup var options: GlobalOptions

  @Option(
    help: ArgumentHelp("The directory of the services.", valueName: "path"), completion: RemotePath.completion,
    transform: RemotePath.parse)
  var scope: RemotePath

  @Option(help: ArgumentHelp("List only the hosts of this service.", valueName: "name"))
  var service: String?

  func run(_ client: Client) async throws {
    let list: ServicesReport = try await withErrorPath(self.scope.text) {
      ServicesReport(try await client.listHosts(of: self.service, in: self.scope.text, withServers: true))
    }
    if self.options.json {
      try JSONOutput.print(list)
    } else {
      for line in list.lines { try CommandOutput.printLine(line) }
    }
    guard !list.unlistedProcesses.isEmpty else { return }
    CommandOutput.flushQuietly()
    for process in list.unlistedProcesses {
      CommandOutput.printNote("cannot list the programs of this node", about: process)
    }
    throw ExitCode.failure
  }
}
