// SPDX-License-Identifier: Apache-2.0

internal import Trees
internal import ArgumentParser
internal import BlocktreeClient

/// `btrpc stat`
struct Stat: ClientCommand {
  static let configuration = CommandConfiguration(
    commandName: "stat",
    abstract: "Show the details of files and directories.",
    discussion: """
      EXAMPLES:
        btrpc stat /home/ann/notes.txt
        btrpc --json stat /home/ann/notes.txt | jq .version
      """)

  @OptionGroup var options: GlobalOptions

  @Flag(name: .customShort("L"), help: "Describe the target of a symbolic link, not the link.")
  var follow = false

  @Argument(help: "Files and directories.", completion: RemotePath.completion, transform: RemotePath.parse)
  var paths: [RemotePath]

  func run(_ client: Client) async throws {
    var results: [FileJSON] = []
    try await self.forEach(self.paths) { path in
      try await withErrorPath(path.text) {
        let info = try await client.stat(path.text, followsLink: self.follow)
        let target = info.type == .symbolicLink ? try await client.readSymbolicLink(path.text) : nil
        if self.options.json {
          results.append(FileJSON(path: path.text, info: info, target: target))
        } else {
          for line in info.lines(path.text, target) { try CommandOutput.printLine(line) }
          if info.share == nil, info.sharePermission != nil {
            CommandOutput.printNote(
              "a share decides access here, not owner and mode; see 'btrpc access'", about: path.text)
          }
        }
        if info.isStale { CommandOutput.noteStale(path.text) }
      }
    }
    guard self.options.json else { return }
    if self.paths.count == 1, let result = results.first {
      try JSONOutput.print(result)
    } else {
      try JSONOutput.print(results)
    }
  }
}
