// SPDX-License-Identifier: Apache-2.0

internal import Administration
internal import ArgumentParser
internal import BlocktreeClient
internal import Trees

/// `btrpc access`
struct AccessCommand: ClientCommand {
  static let configuration: CommandConfiguration = CommandConfiguration(
    commandName: "access",
    abstract: "Show who can read and write a file or directory, and why.",
    discussion: """
      EXAMPLES:
        btrpc access /team/plan.txt
        btrpc --json access /team | jq -r '.holders[] | select(.mayWrite).path'

      For a directory, reading means listing it, and writing means adding files.

      See docs/access-reference.md#the-report-of-btrpc-access.
      """)

  @OptionGroup var options: GlobalOptions

  @Argument(help: "A file or directory.", completion: RemotePath.completion, transform: RemotePath.parse)
  var path: RemotePath

  func run(_ client: Client) async throws {
    let report: AccessReport = try await withErrorPath(self.path.text) { try await client.access(to: self.path.text) }
    var table: AccessTable = await AccessTable(report, client, AccessSearch(client, timeLimit: .seconds(60)))
    table.notes += report.notes
    if self.options.json {
      try JSONOutput.print(table)
    } else {
      for line in table.lines { try CommandOutput.printLine(line) }
    }
    if report.info.isStale { CommandOutput.noteStale(self.path.text) }
  }
}
