// SPDX-License-Identifier: Apache-2.0

package import ArgumentParser
package import BlocktreeClient
private import Synchronization

/// `btrpc trash`
package struct TrashCommand: AsyncParsableCommand {
  package static let configuration = CommandConfiguration(
    commandName: "trash",
    abstract: "Restore removed files, and set how long they are kept.",
    discussion: """
      The trash keeps removed and replaced files for a while: for 30 days in domains made by 'btnode setup', unless \
      'btrpc trash keep' changes that for a directory. Every user who was allowed to remove a file can list it here, and \
      restore it or remove it for good. 'btrpc versions' lists the former versions of one file.
      """,
    subcommands: [SetTrashRetention.self, TrashList.self, TrashRestore.self, TrashEmpty.self])

  package init() {}
}

/// `btrpc trash keep`: sets how long files are kept that are removed from a directory.
package struct SetTrashRetention: ClientCommand {
  package static let configuration = CommandConfiguration(
    commandName: "keep",
    abstract: "Set how long files are kept that are removed from a directory.",
    discussion: """
      This also applies to all directories below that have no setting of their own. With 'off', files that are removed \
      from then on are not kept; with 'above', the setting of the parent directory applies. Only the owner of the \
      directory or of the root directory can do this. 'btrpc stat' shows the setting.

      EXAMPLES:
        btrpc trash keep /projects 30d
        btrpc trash keep /projects/build off
      """)

  @OptionGroup package var options: GlobalOptions

  @Argument(help: "The directory.", completion: RemotePath.completion, transform: RemotePath.parse)
  var directory: RemotePath

  @Argument(
    help: "A number with s, m, h or d for seconds to days, at most 3650d; or off, or above.",
    transform: TrashRetention.parse)
  var time: TrashRetention

  package init() {}

  package func run(_ client: Client) async throws {
    let path = self.directory.text
    let info = try await withErrorPath(path) {
      try await client.setAttributes(path, AttributeChanges(trash: self.time.rule))
    }
    guard info.trash ?? .asAbove == self.time.rule else {
      throw CommandFailure("\(path): nothing was changed, as the process runs a release that has no trash; upgrade it")
    }
    if self.options.json { try JSONOutput.print(FileJSON(path: path, info: info)) }
  }
}

/// The time for which removed files are kept, as an argument.
package struct TrashRetention: Hashable, Sendable {
  package let rule: TrashRule

  private static let units: [Character: UInt32] = ["s": 1, "m": 60, "h": 3_600, "d": 86_400]
  private static let secondsMax: UInt32 = 3_650 * 86_400

  package static func parse(_ text: String) throws -> TrashRetention {
    switch text {
    case "off": return TrashRetention(rule: .kept(seconds: 0))
    case "above": return TrashRetention(rule: .asAbove)
    default: break
    }
    guard let unit = text.last.flatMap({ Self.units[$0] }), text.first != "+", let number = UInt32(text.dropLast()),
      number > 0, case let (seconds, hasOverflown) = number.multipliedReportingOverflow(by: unit), !hasOverflown,
      seconds <= Self.secondsMax
    else {
      throw ValidationError("A time is a number with s, m, h or d, such as 30d, at most 3650d; or off, or above.")
    }
    return TrashRetention(rule: .kept(seconds: seconds))
  }

  /// Such as `30d`. Uses the largest unit of which the time is a whole multiple.
  package static func text(_ seconds: UInt32) -> String {
    for (unit, length) in Self.units.sorted(by: { $0.value > $1.value }) where seconds % length == 0 {
      return "\(seconds / length)\(unit)"
    }
    return "\(seconds)s"
  }
}

/// `btrpc trash list`
package struct TrashList: ClientCommand {
  package static let configuration = CommandConfiguration(
    commandName: "list",
    abstract: "List removed files that can be restored.",
    discussion: """
      For a directory, this lists everything that was removed at or below it; for any other path, the files that were \
      removed from that path.

      EXAMPLES:
        btrpc trash list /projects
        btrpc --json trash list / | jq -r '.[] | select(.owner == "/people/ann") | .path'
      """)

  @OptionGroup package var options: GlobalOptions

  @Argument(
    help: "Directories and removed files (default: /).", completion: RemotePath.completion, transform: RemotePath.parse)
  var paths: [RemotePath] = []

  package init() {}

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

    init(_ file: TrashedFile) {
      self.path = file.originalPath.text
      self.id = file.id
      self.type = file.entry.type.description
      self.size = file.entry.info?.size
      self.owner = file.entry.info?.owner
      self.removed = file.item.removed.description
      self.keptUntil = file.item.keptUntil.description
      self.place = file.currentPath.text
    }
  }

  package func run(_ client: Client) async throws {
    let paths = self.paths.isEmpty ? RemotePath(argument: "/").map { [$0] } ?? [] : self.paths
    let files = Mutex<[TrashedFile]>([])
    let search = TrashSearch(client: client)
    try await self.forEach(paths) { path in
      let found = try await withErrorPath(path.text) { try await search.all(atOrBelow: path) }
      files.withLock { $0 += found }
    }
    let found = files.withLock { $0 }
    if self.options.json { return try JSONOutput.print(found.map(Item.init)) }
    if found.isEmpty {
      // After an error, there may be some.
      if ContinueOnError.hasFailedPath.isSet { return }
      let hidden = search.hiddenDirectory.map { directory in
        "; only users who may remove files from \(Terminal.escaped(directory.text)) can see those from there"
      }
      return try CommandOutput.printLine("there are no removed files to restore" + (hidden ?? ""))
    }
    let rows = found.map { file in
      [
        Format.time(file.item.removed), Format.time(file.item.keptUntil),
        file.entry.info.map { Format.size($0.size) } ?? "?", file.id,
        Terminal.escaped(file.originalPath.text) + (file.entry.type == .directory ? "/" : ""),
      ]
    }
    for line in Format.table([["Removed", "Kept until", "Size", "Id", "Path"]] + rows, right: [2]) {
      try CommandOutput.printLine(line)
    }
  }
}

/// `btrpc trash restore`
package struct TrashRestore: ClientCommand {
  package static let configuration = CommandConfiguration(
    commandName: "restore",
    abstract: "Restore removed files to their old path, or to another one.",
    discussion: """
      Directories are restored with everything in them. Existing files are never replaced: if the name is taken, or \
      the parent directory does not exist any more, name another path with --to. If several files were removed from \
      the same path, the last one is restored; to choose another one, use --id with an id from 'btrpc trash list'.

      EXAMPLES:
        btrpc trash restore /projects/plan.txt
        btrpc trash restore /projects/plan.txt --to /projects/plan-of-monday.txt
      """)

  @OptionGroup package var options: GlobalOptions

  @Option(
    help: ArgumentHelp(
      "Where to restore it: a new path, or an existing directory (default: the original path).", valueName: "path"),
    completion: RemotePath.completion, transform: RemotePath.parse)
  var to: RemotePath?

  @Option(help: "The id of the file, if several were removed from the same path.")
  var id: String?

  @Flag(
    name: .customLong("accept-readers"),
    help: "Allow this even if the keys of the new directory give more people access to the file.")
  var acceptsMoreReaders = false

  @Argument(
    help: ArgumentHelp("The paths that the files were removed from.", valueName: "paths"),
    completion: RemotePath.completion, transform: RemotePath.parse)
  var originalPaths: [RemotePath]

  package init() {}

  package func validate() throws {
    if self.id != nil, self.originalPaths.count > 1 { throw ValidationError("With --id, name only one path.") }
  }

  package func run(_ client: Client) async throws {
    var array = JSONArrayWriter()
    var intoDirectory = false
    if let to { intoDirectory = try await client.isDirectory(to, required: self.originalPaths.count > 1) }
    try await self.forEach(self.originalPaths) { path in
      let search = TrashSearch(client: client)
      let files = try await withErrorPath(path.text) { try await search.filesRemovedExactly(at: path) }
      guard let file = files.last(where: { self.id == nil || $0.id == self.id }) else {
        throw try await Self.missingFileError(path, search)
      }
      let target = self.to.map { intoDirectory ? $0.appending(file.item.originalName) : $0 } ?? path
      let info = try await client.restore(file, to: target, acceptsReaders: self.acceptsMoreReaders)
      if self.options.json { return try array.append(FileJSON(path: target.text, info: info)) }
      try CommandOutput.printLine(
        Terminal.escaped("restored \(target), removed at \(Format.time(file.item.removed))"))
    }
    if self.options.json { try array.finish() }
  }

  /// Says why a file cannot be restored from its path.
  private static func missingFileError(_ path: RemotePath, _ search: TrashSearch) async throws -> CommandFailure {
    if let directory = search.hiddenDirectory {
      return CommandFailure("\(path): only users who may remove files from \(directory) can restore files there")
    }
    if let directory = try await search.removedDirectory(containing: path) {
      return CommandFailure("\(path): this was removed together with \(directory); restore that directory")
    }
    return CommandFailure("\(path): this is not in the trash; see 'btrpc trash list'")
  }
}

extension Client {
  /// Moves a file out of the trash. Replaces nothing.
  ///
  /// - Parameter acceptsReaders: whether to allow this even if the key of a directory above the new path gives more
  ///   users access to the file.
  func restore(_ file: TrashedFile, to target: RemotePath, acceptsReaders: Bool) async throws -> FileInfo {
    do {
      return try await self.move(
        file.currentPath, to: target, replaces: false, acceptsReaders: acceptsReaders, isVerbose: false)
    } catch let failure as PathFailure {
      guard let error = failure.error as? BlocktreeError else { throw failure }
      switch error.reason {
      case .alreadyExists:
        throw CommandFailure(
          "\(target): nothing was restored, as the name is taken; name another path with --to, or replace the present "
            + "file with 'btrpc versions --restore'")
      case .notFound:
        throw CommandFailure(
          "\(target): its parent directory does not exist; restore that first, or name another path with --to")
      default: throw PathFailure(path: target.text, error: error)
      }
    }
  }
}

/// `btrpc trash empty`
package struct TrashEmpty: ClientCommand {
  package static let configuration = CommandConfiguration(
    commandName: "empty",
    abstract: "Delete removed files for good.",
    discussion: """
      For a directory, this deletes everything that was removed at or below it; for any other path, the files that \
      were removed from that path. Files that are not in the trash stay. This frees space at once, and cannot be \
      undone.

      EXAMPLES:
        btrpc trash empty /projects
        btrpc trash empty /projects/large.iso
      """)

  @OptionGroup package var options: GlobalOptions

  @Flag(name: .shortAndLong, help: "Print each deleted path.")
  var verbose = false

  @Argument(
    help: "Directories and removed files.", completion: RemotePath.completion, transform: RemotePath.parse)
  var paths: [RemotePath]

  package init() {}

  private struct Removed: Encodable {
    var path: String
    var id: String
  }

  package func run(_ client: Client) async throws {
    var array = JSONArrayWriter()
    var isAllRemoved = true
    let removal = FileRemoval(
      client: client, options: self.options, isPermanent: true, isVerbose: false)
    try await self.forEach(self.paths) { path in
      // Skip files in a removed directory: they are removed with it.
      let files = try await withErrorPath(path.text) { try await TrashSearch(client: client).all(atOrBelow: path) }
      for file in files where !file.isInRemovedDirectory {
        guard case .removed = try await removal.remove(file.currentPath, directories: .all) else {
          isAllRemoved = false
          continue
        }
        if self.options.json { try array.append(Removed(path: file.originalPath.text, id: file.id)) }
        if self.verbose, !self.options.json {
          try CommandOutput.printLine(Terminal.escaped("removed \(file.originalPath)"))
        }
      }
    }
    if self.options.json { try array.finish() }
    if !isAllRemoved { throw ExitCode.failure }
  }
}
