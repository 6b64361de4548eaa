// SPDX-License-Identifier: Apache-2.0

internal import Trees
internal import ArgumentParser
internal import BlocktreeClient

/// `btrpc trash restore`
struct TrashRestore: ClientCommand {
  static let configuration = CommandConfiguration(
    commandName: "restore",
    abstract: "Restore files from the trash.",
    discussion: """
      EXAMPLES:
        btrpc trash restore /projects/plan.txt
        btrpc trash restore /projects/plan.txt --to /projects/old-plan.txt
        btrpc trash restore /projects/photos --since 2h

      For an existing directory, the command undoes the last deletion below it. If it is interrupted, run it again.

      See docs/trash.md#restore-a-deleted-file.
      """)

  @OptionGroup var options: GlobalOptions

  @Option(
    help: ArgumentHelp(
      "Where to restore it: a new path, or an existing directory (default: the original path).", valueName: "path"),
    completion: RemotePath.completion, transform: RemotePath.parse)
  var to: RemotePath?

  @Option(help: "The id of the file, if several were deleted from the same path.")
  var id: String?

  @Option(
    help: ArgumentHelp(
      "For a directory: restore all files that were deleted from it in this time, such as 10m or 2d.",
      valueName: "time"), transform: TrashRestore.seconds)
  var since: UInt32?

  @Flag(
    name: .customLong("accept-readers"),
    help: "Allow this even if the keys of the new directory give more users access to the file.")
  var acceptsMoreReaders = false

  @Argument(
    help: ArgumentHelp("The paths that the files were deleted from.", valueName: "paths"),
    completion: RemotePath.completion, transform: RemotePath.parse)
  var originalPaths: [RemotePath]

  func validate() throws {
    if self.id != nil, self.originalPaths.count > 1 { throw ValidationError("With --id, name only one path.") }
  }

  func run(_ client: Client) async throws {
    var array = JSONArrayWriter()
    var (intoDirectory, isComplete) = (false, true)
    if let to { intoDirectory = try await client.isDirectory(to, required: self.originalPaths.count > 1) }
    let restorer = TrashRestorer(
      client, copier: CrossClusterRestore(client: client, note: CommandOutput.printNote),
      acceptsReaders: self.acceptsMoreReaders, sharesSearch: self.originalPaths.count > 1)
    let since = self.since.map { Timestamp(seconds: Timestamp.now.seconds - Int64($0), fraction: 0) }
    try await self.forEach(self.originalPaths) { path in
      var target = self.to ?? path
      if intoDirectory, let name = path.name, try await !restorer.isUnfinished(target.text, restoring: path.text) {
        target = target.appending(name)
      }
      let report = try await withErrorPath(path.text, label: self.to == nil ? nil : "\(path) to \(target)") {
        try await restorer.restore(path.text, id: self.id, to: target.text, since: since)
      }
      if self.options.json {
        try array.append(FileJSON(path: target.text, info: report.info))
      } else {
        try CommandOutput.printLine(Terminal.escaped(TrashText.summary(of: report, at: target)))
      }
      if self.id == nil, report.file?.isVersion == true {
        CommandOutput.printNote("the trash had only former versions, not the file's last content", about: path.text)
      }
      for note in TrashText.notes(on: report) { CommandOutput.printNote(note.description) }
      if !report.failures.isEmpty { isComplete = false }
    }
    if self.options.json { try array.finish() }
    if !isComplete { throw ExitCode.failure }
  }

  private static func seconds(_ text: String) throws -> UInt32 {
    guard case .kept(let seconds)? = try? TrashRetention.parse(text).rule, seconds > 0 else {
      throw ValidationError("A time is a number with s, m, h or d, such as 2h, at most 3650d.")
    }
    return seconds
  }
}
