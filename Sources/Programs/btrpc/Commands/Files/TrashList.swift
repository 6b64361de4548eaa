// SPDX-License-Identifier: Apache-2.0

internal import Trees
internal import ArgumentParser
internal import BlocktreeClient
internal import Trust

/// `btrpc trash list`
struct TrashList: ClientCommand {
  static let configuration = CommandConfiguration(
    commandName: "list",
    abstract: "List the files in the trash.",
    discussion: """
      EXAMPLES:
        btrpc trash list
        btrpc trash list /projects
        btrpc --json trash list / | jq -r '.[] | select(.owner == "/ann") | .path'

      Subdirectories are included. Previous versions follow in a second table.
      """)

  @OptionGroup var options: GlobalOptions

  @Argument(
    help: "Directories, and paths of deleted files (default: /).", completion: RemotePath.completion,
    transform: RemotePath.parse)
  var paths: [RemotePath] = []

  private struct Item: Encodable {
    var path: String
    var id: String
    var type: String
    var size: UInt64?
    var owner: String?
    var removed: String
    var keptUntil: String
    /// The file's current path, at which it can be read.
    var place: String
    /// `removed`, `version`, or `unknown` for an item that was stored without a kind.
    var kind: String
    /// For a version: the current path of its file; nil if the version stayed behind.
    var versionOf: String?
    /// Whether the file was written after it went to the trash: true or nil.
    var isChanged: Bool?

    init(_ file: TrashedFile, foundAt argument: RemotePath) {
      self.path = argument.inSameForm(file.originalPath).text
      self.id = file.id
      self.type = file.entry.type.description
      self.size = file.entry.info?.size
      self.owner = file.entry.info?.owner
      self.removed = file.item.removed.description
      self.keptUntil = file.item.keptUntil.description
      self.place = argument.inSameForm(file.currentPath).text
      self.kind = TrashText.name(of: file.item.kind)
      self.versionOf = file.pathOfFile.map { argument.inSameForm($0).text }
      self.isChanged = file.item.isChanged ? true : nil
    }
  }

  func run(_ client: Client) async throws {
    let paths = self.paths.isEmpty ? RemotePath(argument: "/").map { [$0] } ?? [] : self.paths
    var found: [(file: TrashedFile, argument: RemotePath)] = []
    var hiddenDirectory: TreePath?
    try await self.forEach(paths) { path in
      let findings = try await withErrorPath(path.text) {
        // If the shares cannot be listed, the closed directories above them still count as hidden.
        try await TrashSearch(client).all(atOrBelow: path.text, asking: client) {
          (try? await client.shares().folders.map(\.path)) ?? []
        }
      }
      found += findings.files.map { ($0, path) }
      if findings.files.isEmpty, (try? await client.exists(path.text)) == false {
        CommandOutput.printNote(
          "this does not exist in the domain; for a mounted folder, give the path that it mounts", about: path.text)
      }
      for (place, error) in findings.unsearched.sorted(by: { $0.key < $1.key }) {
        ListingGaps.check(error, at: path.inSameForm(place).text)
      }
      ListingGaps.check(findings.files)
      hiddenDirectory = hiddenDirectory ?? findings.hiddenDirectory
    }
    if self.options.json { return try JSONOutput.print(found.map { Item($0.file, foundAt: $0.argument) }) }
    if found.isEmpty {
      // After an error, there may be some.
      if ContinueOnError.hasFailedPath.isSet { return }
      let hidden = hiddenDirectory.map { directory in
        "; only users who may remove files from \(Terminal.escaped(directory.description)) can see those from there"
      }
      return try CommandOutput.printLine("there are no removed files to restore" + (hidden ?? ""))
    }
    var rows: [[String]] = []
    for (heading, isVersion) in [("Removed", false), ("Replaced", true)] {
      let part = found.filter { $0.file.isVersion == isVersion }.map { Self.row($0.file, foundAt: $0.argument) }
      if !part.isEmpty { rows += [[heading, "Kept until", "Size", "Id", "Path"]] + part }
    }
    for line in Format.table(rows, right: [2]) { try CommandOutput.printLine(line) }
    CommandOutput.noteEarlyDeletions()
  }

  private static func row(_ file: TrashedFile, foundAt argument: RemotePath) -> [String] {
    // A directory's own size says nothing about its contents.
    let size: String = file.entry.type == .directory ? "-" : file.entry.info.map { Format.size($0.size) } ?? "?"
    return [
      Format.time(file.item.removed), Format.time(file.item.keptUntil), size, file.id,
      Terminal.escaped(argument.inSameForm(file.originalPath).text) + (file.entry.type == .directory ? "/" : ""),
    ]
  }
}
