// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser
internal import BlocktreeClient
private import Support
internal import Trees
private import Web

/// `btrpc search`
struct SearchCommand: ClientCommand {
  static let configuration: CommandConfiguration = CommandConfiguration(
    commandName: "search",
    abstract: "Find files and directories by name.",
    discussion: """
      EXAMPLES:
        btrpc search tax
        btrpc search .pdf /projects

      Case and accents are ignored, and there are no wildcards. The exit status is 1 if a directory could not be \
      searched.
      """)

  @OptionGroup var options: GlobalOptions

  @Argument(help: "A part of the name.")
  var text: String

  @Argument(help: "Where to search (default: /).", completion: RemotePath.completion, transform: RemotePath.parse)
  var path: RemotePath?

  private struct Match: Encodable {
    let path: String
    let name: String
    let type: String
  }

  func validate() throws {
    guard !self.text.utf8.contains(UInt8(ascii: "/")) else {
      throw ValidationError("A name contains no /. Give the text first, and then the directory.")
    }
  }

  func run(_ client: Client) async throws {
    let top: RemotePath = self.path ?? RemotePath(text: "/")
    _ = try await client.isDirectory(top, required: true)
    let (filter, isJSON): (NameFilter, Bool) = (
      NameFilter(LocalNameEncoding.decodeArgument(self.text)), self.options.json
    )
    let hasFound: LatchingFlag = LatchingFlag()
    let array: Mutex<JSONArrayWriter> = Mutex(JSONArrayWriter())
    try await DirectoryWalk(from: top, client, reportGap: ListingGaps.report)
      .forEachPage(includesInfo: false) { directory, entries in
        for entry in entries where filter.matches(entry.name) {
          hasFound.set()
          let match: Match = Match(path: directory.appending(entry.name).text, name: entry.name, type: "\(entry.type)")
          try array.withLock { isJSON ? try $0.append(match) : try CommandOutput.printLine(match.path) }
        }
        if Terminal.isOutputTerminal { try array.withLock { _ in try CommandOutput.flush() } }
      }
    if !hasFound.isSet, self.text.contains(where: "*?".contains) {
      CommandOutput.printNote("no name contains '\(self.text)'; the text has no wildcards")
    }
    if isJSON { try array.withLock { try $0.finish() } }
  }
}
