// SPDX-License-Identifier: Apache-2.0

internal import Trees
internal import ArgumentParser
internal import BlocktreeClient
private import Mount

/// `btrpc get`
struct Get: ClientCommand {
  static let configuration = CommandConfiguration(
    commandName: "get",
    abstract: "Copy files from the domain to this machine.",
    usage: """
      btrpc get [-r] [-p] [-q] [--update] [--exclude <pattern>] [--dry-run] [--sealed] <path> ... [<local>]
      """,
    discussion: """
      EXAMPLES:
        btrpc get /home/ann/report.pdf
        btrpc get -r /home/ann/photos /tmp
        btrpc get /backup/shop.sql - | mysql shop

      Existing files are replaced once the new ones have arrived. -r keeps modes, times and links. Write the source as \
      DIR/. to copy a directory's contents.

      See docs/files.md.
      """)

  @OptionGroup var options: GlobalOptions

  @Flag(name: [.short, .customShort("R"), .long], help: "Copy directories and everything in them.")
  var recursive = false

  @Flag(name: .shortAndLong, help: "Keep permissions and modification time.")
  var preserve = false

  @OptionGroup var selecting: CopySelectionOptions

  @Flag(name: .shortAndLong, help: "Show no progress and no summary.")
  var quiet = false

  @Flag(name: .customLong("sealed"), help: "Decrypt on this machine, with your own key.")
  var decryptsLocally = false

  @Argument(
    help: ArgumentHelp(
      "Paths of the domain, followed by a new file or a directory of this machine, or - for standard output. A single "
        + "path is copied to the current directory.",
      valueName: "paths"), completion: RemotePath.completionWithLocalPaths)
  var paths: [String]

  private var sources: [RemotePath] {
    (self.paths.count == 1 ? self.paths : self.paths.dropLast()).compactMap { RemotePath(argument: $0) }
  }

  func validate() throws {
    guard !(self.decryptsLocally && self.recursive) else {
      throw ValidationError("--sealed takes files, not directories.")
    }
    if let option = self.selecting.givenOption, self.paths.last == "-" {
      throw ValidationError("\(option) takes files, not standard output.")
    }
    guard let first = self.paths.first else { throw ValidationError("Name what to copy.") }
    let sources = self.paths.count == 1 ? [first] : self.paths.dropLast()
    guard let wrong = sources.first(where: { RemotePath(argument: $0) == nil }) else { return }
    throw ValidationError("\(wrong) is not a path of the domain, which must begin with /.")
  }

  func run(_ client: Client) async throws {
    let sources = self.sources
    let destination = self.paths.count == 1 ? "." : self.paths.last ?? "."
    if destination == "-" {
      return try await self.forEach(sources) { path in
        try await StandardOutputErrors.translate(for: path.text) {
          if self.decryptsLocally {
            try await client.downloadSealed(path.text, toDescriptor: 1)
          } else {
            try await client.download(path.text, toDescriptor: 1)
          }
        }
      }
    }
    let pairs = try await DownloadCopy.pairs(sources, to: destination) { source in
      guard self.recursive else { return false }
      return try await withErrorPath(source.text) { try await client.stat(source.text).type == .directory }
    }
    let results = CopyResults(note: CommandOutput.printNote, failed: FailureOutput.print)
    if self.recursive, self.selecting.update, pairs.count == 1, pairs[0].local != destination {
      await Self.warnOfNesting(pairs[0], in: destination, client)
    }
    try await Interruption.removingIncompleteFiles {
      if self.decryptsLocally {
        try await self.copyDecryptingLocally(pairs, results, client)
      } else {
        try await self.copyAll(pairs, results, client)
      }
    }
    try self.selecting.print(results, asJSON: self.options.json) { "\($0.path) -> \($0.local)" }
    if results.hasFailed { throw ExitCode.failure }
  }

  private static func warnOfNesting(
    _ pair: (remote: RemotePath, local: String), in destination: String, _ client: Client
  ) async {
    let present: [String]? = try? await LocalFile.onThread {
      (try? LocalFile.describe(pair.local)) == nil ? try LocalFile.list(destination) : nil
    }
    guard let present, let page = try? await client.listPage(pair.remote.text) else { return }
    let warning: NestingWarning = NestingWarning(source: pair.remote.text, destination: destination)
    if let text = warning.text(sourceNames: page.entries.map(\.name), destinationNames: present) {
      CommandOutput.printNote(text)
    }
  }

  private func copyAll(
    _ pairs: [(remote: RemotePath, local: String)], _ results: CopyResults, _ client: Client
  ) async throws {
    let sources = pairs.map(\.remote)
    let isOneFile: Bool = sources.count == 1 && !self.recursive
    let isQuiet: Bool = self.quiet || self.selecting.dryRun
    let total = isOneFile && !isQuiet && Terminal.isErrorTerminal ? try await Self.size(of: sources[0], client) : nil
    let progress = ProgressLine(sources.count == 1 ? sources[0].name ?? "/" : "get", total: total, isQuiet: isQuiet)
    defer { progress.finish() }
    let selection: CopySelection = try self.selecting.selection(from: sources)
    var copy = DownloadCopy(
      source: client, results: results, progress: progress, isRecursive: self.recursive,
      followsNamedLinks: !self.recursive,
      keepsAttributes: self.preserve || self.recursive || self.selecting.update, selection: selection)
    if self.recursive { copy.isSameFile = MountedDevices(of: client.domain).isSameFile }
    if isOneFile, self.selecting.givenOption == nil, sources[0].directoryOfContents == nil {
      return try await copy.run(file: pairs[0].remote, to: pairs[0].local)
    }
    guard self.recursive, !selection.isDryRun else {
      try await copy.run(pairs)
      return ExcludeOption.warn(afterCopyWith: selection.exclusions)
    }
    try await progress.copyingTree(maySkipFiles: selection.isUpdate) {
      try await CopyTotal.ofRemoteTrees(sources, exclusions: selection.exclusions, keepsHardLinks: true, client)
    } copy: {
      try await copy.run(pairs)
    }
    ExcludeOption.warn(afterCopyWith: selection.exclusions)
    if !self.options.json { progress.printSummary(hasFailures: results.hasFailed) }
  }

  /// The size for the progress display; nil if the transfer will report the error. Throws if no process answers.
  private static func size(of path: RemotePath, _ client: Client) async throws -> UInt64? {
    do {
      return try await client.stat(path.text).size
    } catch let error as BlocktreeError {
      guard error.affectsOneFile else { throw PathFailure(path: path.text, error: error) }
      return nil
    }
  }

  private func copyDecryptingLocally(
    _ pairs: [(remote: RemotePath, local: String)], _ results: CopyResults, _ client: Client
  ) async throws {
    let progress = ProgressLine(pairs.count == 1 ? pairs[0].remote.name ?? "/" : "get", total: nil, isQuiet: self.quiet)
    defer { progress.finish() }
    let written: OverwriteProtectedFiles = OverwriteProtectedFiles()
    let unchanged: UnchangedLocalFiles = UnchangedLocalFiles(written: written)
    let selection: CopySelection = try self.selecting.selection()
    for (remote, local) in pairs {
      var arrival = LocalWriteOptions(keepsAttributes: self.preserve || selection.isUpdate, written: written)
      do {
        if selection.exclusions.contains(remote.pathInDomain, depth: 0, isDirectory: false) { continue }
        selection.exclusions.noteIncludedFile()
        if selection.isUpdate {
          let signed: FileInfo = try await withErrorPath(remote.text) { try await client.openSealed(remote.text).info }
          let (isUnchanged, compared): (Bool, ComparedLocalFile) = try await LocalFile.onThread {
            (
              selection.isDryRun
                ? unchanged.match(local, with: signed, isNamed: true) != nil
                : unchanged.keepFile(local, as: signed, isNamed: true),
              ComparedLocalFile(local, followsLink: true)
            )
          }
          let present: LocalFile.Description? = compared.description
          arrival.compared = compared
          guard !isUnchanged,
            selection.permitsCopy(
              modified: signed.modified, to: local, over: present?.kind == .file ? present?.modified : nil, results)
          else { continue }
        }
        if selection.isDryRun {
          results.addPlanned(local: local, remote: remote.text)
          continue
        }
        let info = try await withErrorPath(remote.text) {
          try await client.downloadSealed(remote.text, toFile: local, arrival, progress: progress.makeFileCallback())
        }
        progress.addFile()
        results.add(local: local, remote: remote.text, info)
      } catch {
        if !selection.skips(local, after: error, results) { try results.reportError(error) }
      }
    }
    ExcludeOption.warn(afterCopyWith: selection.exclusions)
  }
}
