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

      Each line names a user or group, its access, and the reason: ownership, the mode, the ACL, a share, a key, a \
      link, or a hard link to the file. The permissions of the directories above are taken into account. For a \
      directory, reading means listing it, and writing means adding files.

      DETAILS:
      A user without a line has the access of the innermost group that is listed. A device has a line only if it has a \
      key of its own. Removed and expired users are marked if you may see their credentials; in JSON, they have the \
      field absence.

      For a directory in a shared folder, the output also lists the files inside that give further access. To check a \
      file in the trash, use its 'place' from 'btrpc --json trash list' as the path.

      Only the file's owner, the manager of its share and the owner of / get the full report. Other users see no hard \
      links, and may not see links that they did not create. They learn nothing about hidden directories, unless they \
      are members of the share. The output says when it is incomplete.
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
