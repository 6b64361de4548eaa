// SPDX-License-Identifier: Apache-2.0

internal import Trees
internal import ArgumentParser
internal import BlocktreeClient

/// `btrpc mkdir`
struct Mkdir: ClientCommand {
  static let configuration = CommandConfiguration(
    commandName: "mkdir",
    abstract: "Create directories.",
    discussion: """
      EXAMPLES:
        btrpc mkdir /home/ann/photos
        btrpc mkdir -p -m 0700 /home/ann/private/keys
      """)

  @OptionGroup var options: GlobalOptions

  @Flag(name: .shortAndLong, help: "Also create missing parent directories; accept existing directories.")
  var parents = false

  @Option(name: .shortAndLong, help: "The mode of the new directories (default: 755).")
  var mode: ModeExpression?

  @Argument(help: "The directories to create.", completion: RemotePath.completion, transform: RemotePath.parse)
  var paths: [RemotePath]

  func run(_ client: Client) async throws {
    let mode = self.mode?.applied(to: 0o755, isDirectory: true) ?? 0o755
    var array = JSONArrayWriter()
    try await self.forEach(self.paths) { path in
      try await withErrorPath(path.text, isNew: true) {
        let info = try await client.makeDirectory(path.text, mode: mode, makesParents: self.parents)
        if self.options.json { try array.append(FileJSON(path: path.text, info: info)) }
      }
    }
    if self.options.json { try array.finish() }
  }
}
