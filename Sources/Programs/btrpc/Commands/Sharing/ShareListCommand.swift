// SPDX-License-Identifier: Apache-2.0

internal import Administration
internal import ArgumentParser
internal import BlocktreeClient
internal import Trees

/// `btrpc share list`
struct ShareListCommand: ClientCommand {
  static let configuration: CommandConfiguration = CommandConfiguration(
    commandName: "list",
    abstract: "List your shared folders, and the users with access.",
    discussion: """
      EXAMPLES:
        btrpc share list
        btrpc --json share list /team | jq -r '.[].share.writers[]'

      The owner of / sees all shared folders.
      """)

  @OptionGroup var options: GlobalOptions

  @Argument(
    help: "List only the share that decides about this path, and those below it.", completion: RemotePath.completion,
    transform: RemotePath.parse)
  var path: RemotePath?

  func run(_ client: Client) async throws {
    let found: SharedFolders = try await client.shares()
    var folders: [RemotePath] = found.folders.map { RemotePath(text: $0.path) }
    var missing: [RemotePath] = found.unreachable.map(RemotePath.init(text:))
    if let path = self.path {
      let report: AccessReport = try await withErrorPath(path.text) { try await client.access(to: path.text) }
      let top: RemotePath = RemotePath(text: report.path)
      folders = folders.filter { $0 != top && top.isSameOrAncestor(of: $0) }
      if let own = report.sharedFolder { folders.insert(RemotePath(text: own.path), at: 0) }
      missing = missing.filter { top.isSameOrAncestor(of: $0) || $0.isSameOrAncestor(of: top) }
    }
    let search: AccessSearch = AccessSearch(client)
    var tables: [AccessTable] = []
    for folder in folders {
      if let report = try? await client.access(to: folder.text) {
        tables.append(await AccessTable(report, client, search))
      } else {
        missing.append(folder)
      }
    }
    if self.options.json {
      try JSONOutput.print(tables)
    } else {
      if tables.isEmpty, missing.isEmpty { try CommandOutput.printLine("no shared folders") }
      for var table in tables {
        table.holders.removeAll(where: \.isSystem)
        try CommandOutput.printLine(table.path + (table.share.map { ", managed by \($0.manager)" } ?? ""))
        for line in table.lines { try CommandOutput.printLine("  " + line) }
      }
    }
    for folder in missing {
      CommandOutput.printNote("could not be examined, so the list may be incomplete", about: folder.text)
    }
    if !missing.isEmpty { throw ExitCode.failure }
  }
}
