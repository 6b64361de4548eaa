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

      See docs/services-reference.md#exposed-servers.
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
