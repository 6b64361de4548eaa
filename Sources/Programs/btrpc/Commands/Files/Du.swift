// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser
internal import BlocktreeClient
internal import Trees

/// `btrpc du`
struct Du: ClientCommand {
  static let configuration: CommandConfiguration = CommandConfiguration(
    commandName: "du",
    abstract: "Show how much the files and the trash in directories take.",
    discussion: """
      EXAMPLES:
        btrpc du -sh /family
        btrpc du -d 1 /family
        btrpc --json du -d 1 /family | jq 'sort_by(.trashBytes)'

      If a directory cannot be read, the totals that lack it end with +, and the exit status is 1.

      See docs/files.md#find-a-file-and-see-what-takes-the-space.
      """,
    helpNames: .long)

  @OptionGroup var options: GlobalOptions

  @Flag(name: [.customShort("s"), .long], help: "Show only the total of each path.")
  var summarize: Bool = false

  @Option(
    name: [.customShort("d", allowingJoined: true), .long],
    help: ArgumentHelp("Show this many levels of subdirectories.", valueName: "levels"))
  var maxDepth: Int?

  @OptionGroup var sizes: HumanReadableOption

  @Argument(help: "Directories and files (default: /).", completion: RemotePath.completion, transform: RemotePath.parse)
  var paths: [RemotePath] = []

  private struct Row: Encodable {
    let path: String
    let bytes: UInt64
    let files: UInt64
    let trashBytes: UInt64
    let trashFiles: UInt64
    let isComplete: Bool
    let hasHiddenTrash: Bool
  }

  func validate() throws {
    if let maxDepth, maxDepth < 0 { throw ValidationError("The depth is at least 0.") }
    if self.summarize, self.maxDepth ?? 0 > 0 { throw ValidationError("Use either -s or -d.") }
  }

  func run(_ client: Client) async throws {
    var rows: [Row] = []
    try await self.forEach(self.paths.isEmpty ? [RemotePath(text: "/")] : self.paths) { top in
      let usage: TreeUsage = TreeUsage(of: top, depthMax: self.summarize ? 0 : self.maxDepth ?? .max)
      try await usage.count(client, reportGap: ListingGaps.report)
      rows += usage.totals.map { path, total in
        Row(
          path: path.text, bytes: total.files.byteCount, files: total.files.fileCount,
          trashBytes: total.trash.byteCount, trashFiles: total.trash.fileCount, isComplete: total.isComplete,
          hasHiddenTrash: total.hasHiddenTrash)
      }
      if rows.last?.hasHiddenTrash == true, rows.last?.isComplete == true {
        CommandOutput.printNote("the trash is not counted in directories that you may not change", about: top.text)
      }
    }
    if self.options.json {
      var array: JSONArrayWriter = JSONArrayWriter()
      for row in rows { try array.append(row) }
      return try array.finish()
    }
    let cells: [[String]] = rows.map { row in
      [
        Format.size(row.bytes) + (row.isComplete ? "" : "+"),
        Format.size(row.trashBytes) + (row.isComplete && !row.hasHiddenTrash ? "" : "+"), Terminal.escaped(row.path),
      ]
    }
    for line in Format.table([["Files", "Trash", "Path"]] + cells, right: [0, 1]) { try CommandOutput.printLine(line) }
  }
}
