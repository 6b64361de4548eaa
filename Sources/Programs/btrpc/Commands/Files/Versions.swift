// SPDX-License-Identifier: Apache-2.0

internal import Trees
internal import ArgumentParser
internal import BlocktreeClient
internal import Trust

/// `btrpc versions`
struct Versions: ClientCommand {
  static let configuration = CommandConfiguration(
    commandName: "versions",
    abstract: "List the previous versions of a file, and restore one.",
    discussion: """
      EXAMPLES:
        btrpc versions /home/ann/letter.txt
        btrpc versions /home/ann/letter.txt --show last
        btrpc versions /home/ann/letter.txt --restore last

      After --restore, the current file becomes a previous version itself.

      See docs/trash.md#restore-a-previous-version.
      """)

  @OptionGroup var options: GlobalOptions

  @Option(help: ArgumentHelp("Restore the version with this id, or the last one with 'last'.", valueName: "id"))
  var restore: String?

  @Option(help: ArgumentHelp("Print the version with this id, or the last one with 'last'.", valueName: "id"))
  var show: String?

  @Option(
    help: ArgumentHelp(
      "With --restore: a new path, or an existing directory (default: in place of the current file).",
      valueName: "path"),
    completion: RemotePath.completion, transform: RemotePath.parse)
  var to: RemotePath?

  @Flag(
    name: .customLong("accept-readers"),
    help: "With --to: allow this even if the keys of the new directory give more users access to the file.")
  var acceptsMoreReaders = false

  @Argument(help: "The file.", completion: RemotePath.completion, transform: RemotePath.parse)
  var file: RemotePath

  func validate() throws {
    guard self.restore == nil || self.show == nil else { throw ValidationError("Use --restore or --show, not both.") }
    guard self.restore != nil || self.to == nil && !self.acceptsMoreReaders else {
      throw ValidationError("--to and --accept-readers need --restore.")
    }
    guard self.to != nil || !self.acceptsMoreReaders else { throw ValidationError("--accept-readers needs --to.") }
  }

  private struct Version: Encodable {
    var path: String
    var id: String
    var size: UInt64?
    var owner: String?
    var modified: String?
    var replaced: String
    var keptUntil: String
    /// The current path of the version, at which it can be read.
    var place: String
    /// `version`, `removed` for the removed file itself, or `unknown` for an item that was stored without a kind.
    var kind: String
    /// Whether the version was written after it was kept: true or nil.
    var isChanged: Bool?

    init(_ version: TrashedFile, foundAt argument: RemotePath) {
      self.path = argument.inSameForm(version.originalPath).text
      self.id = version.id
      self.size = version.entry.info?.size
      self.owner = version.entry.info?.owner
      self.modified = version.entry.info?.modified.description
      self.replaced = version.item.removed.description
      self.keptUntil = version.item.keptUntil.description
      self.place = argument.inSameForm(version.currentPath).text
      self.kind = TrashText.name(of: version.item.kind)
      self.isChanged = version.item.isChanged ? true : nil
    }
  }

  func run(_ client: Client) async throws {
    let found = try await withErrorPath(self.file.text) { try await TrashSearch(client).versions(of: self.file.text) }
    if found.present == nil, found.versions.isEmpty, !self.options.json || self.restore != nil || self.show != nil {
      let removed = try? await TrashSearch(client).all(at: found.path.description).files.last
      if let directory = removed?.removedWith {
        throw TrashError.removedWithDirectory(found.path, directory: directory)
      }
      throw CommandFailure("\(self.file): the file does not exist")
    }
    if let restore { return try await self.restoreVersion(try self.version(restore, among: found), client) }
    if let show { return try await self.showVersion(try self.version(show, among: found), client) }
    ListingGaps.check(found.versions)
    if self.options.json { return try JSONOutput.print(found.versions.map { Version($0, foundAt: self.file) }) }
    try Self.printTable(found)
    for version in found.versions where version.item.isChanged {
      CommandOutput.printNote("version \(version.id): \(TrashText.changed)")
    }
    if let others = TrashText.note(onOthers: found) { CommandOutput.printNote("\(self.file): \(others)") }
  }

  private func showVersion(_ version: TrashedFile, _ client: Client) async throws {
    try await StandardOutputErrors.translate(for: "\(self.file), version \(version.id)") {
      _ = try await client.download(version.currentPath.description, toDescriptor: 1)
    }
    if version.item.isChanged { CommandOutput.printNote("\(self.file): \(TrashText.changed)") }
  }

  private static func printTable(_ found: FileVersions) throws {
    if found.versions.isEmpty {
      try CommandOutput.printLine("there are no former versions")
      if let info = found.present, info.type == .file, info.created.seconds > Timestamp.now.seconds - 3_600 {
        try CommandOutput.printLine(
          "until this file is an hour old, a mount keeps no version of content that it has written itself")
      }
      return
    }
    let rows = found.versions.map { version in
      [
        Format.time(version.item.removed, seconds: true),
        version.entry.info.map { Format.time($0.modified, seconds: true) } ?? "?",
        Format.time(version.item.keptUntil), version.entry.info.map { Format.size($0.size) } ?? "?", version.id,
      ]
    }
    for line in Format.table([["Replaced", "Written", "Kept until", "Size", "Id"]] + rows, right: [3]) {
      try CommandOutput.printLine(line)
    }
    CommandOutput.noteEarlyDeletions()
  }

  private func version(_ id: String, among found: FileVersions) throws -> TrashedFile {
    if let version = id == "last" ? found.versions.last : found.item(withID: id) { return version }
    guard id == "last" else {
      throw CommandFailure("\(self.file): this file has no version with the id \(id); see 'btrpc versions'")
    }
    let others = TrashText.note(onOthers: found).map { "; \($0)" } ?? ""
    throw CommandFailure("\(self.file): this file has no former versions\(others)")
  }

  private func restoreVersion(_ version: TrashedFile, _ client: Client) async throws {
    let restorer = TrashRestorer(
      client, copier: CrossClusterRestore(client: client, note: CommandOutput.printNote),
      acceptsReaders: self.acceptsMoreReaders)
    let subject = "\(self.file), version \(version.id)"
    var target = self.file.inSameForm(version.originalPath)
    let report: RestoreReport
    if let to {
      target = try await client.isDirectory(to, required: false) ? to.appending(version.item.originalName) : to
      report = try await withErrorPath(self.file.text, label: "\(subject), to \(target)") {
        try await restorer.restore(version, to: target.text)
      }
    } else {
      report = try await withErrorPath(self.file.text, label: subject) { try await restorer.restoreInPlace(version) }
    }
    if self.options.json {
      try JSONOutput.print(FileJSON(path: target.text, info: report.info))
    } else {
      let state = version.item.isChanged ? "with changes made after" : "as it was until"
      try CommandOutput.printLine(Terminal.escaped("restored \(target), \(state) \(Format.time(report.removed))"))
    }
    for note in TrashText.notes(on: report) { CommandOutput.printNote(note.description) }
  }
}
