// SPDX-License-Identifier: Apache-2.0

internal import Trees
internal import ArgumentParser
internal import BlocktreeClient
private import Mount

/// `btrpc put`
struct Put: ClientCommand {
  static let configuration = CommandConfiguration(
    commandName: "put",
    abstract: "Copy files from this machine into the domain.",
    usage: "btrpc put [-r] [-p] [-q] [--update] [--exclude <pattern>] [--dry-run] <local> ... <path>",
    discussion: """
      EXAMPLES:
        btrpc put report.pdf /home/ann
        btrpc put -r photos /home/ann
        mysqldump shop | btrpc put - /backup/shop.sql

      Existing files are replaced once the new ones have arrived. -r keeps modes, times and links. Write the source as \
      DIR/. to copy a directory's contents.

      See docs/files.md.
      """)

  @OptionGroup var options: GlobalOptions

  @Flag(name: [.short, .customShort("R"), .long], help: "Copy directories and everything in them.")
  var recursive = false

  @Flag(name: .shortAndLong, help: "Keep mode and modification time.")
  var preserve = false

  @OptionGroup var selecting: CopySelectionOptions

  @Flag(name: .shortAndLong, help: "Show no progress and no summary.")
  var quiet = false

  @Option(
    name: [.customShort("m"), .customLong("mode")],
    help: ArgumentHelp(
      "The mode of a new file from standard input (default: 644). New copies of local files get at most this mode."))
  var mode: ModeExpression?

  @Argument(
    help: ArgumentHelp(
      "Files and directories of this machine, or - for standard input, followed by the new path or a directory to copy "
        + "into.",
      valueName: "paths"), completion: RemotePath.completionWithLocalPaths)
  var paths: [String]

  func validate() throws {
    guard self.paths.count >= 2 else { throw ValidationError("Name what to copy, and where.") }
    guard let last = self.paths.last, RemotePath(argument: last) != nil else {
      throw ValidationError("The last argument must be a path of the domain, which begins with /.")
    }
    if self.paths.dropLast().contains("-"), self.paths.count > 2 {
      throw ValidationError("Standard input cannot be copied together with files.")
    }
    if let option = self.selecting.givenOption, self.paths.first == "-" {
      throw ValidationError("\(option) takes files, not standard input.")
    }
  }

  func run(_ client: Client) async throws {
    try await Interruption.cancellingCalls { try await self.copy(client) }
  }

  private func copy(_ client: Client) async throws {
    guard let destination = self.paths.last.flatMap({ RemotePath(argument: $0) }) else { return }
    let sources = Array(self.paths.dropLast())
    let results = CopyResults(note: CommandOutput.printNote, failed: FailureOutput.print)
    if sources == ["-"] {
      let mode = self.mode?.applied(to: 0o644, isDirectory: false) ?? 0o644
      let progress = ProgressLine("standard input", total: nil, isQuiet: self.quiet)
      defer { progress.finish() }
      let info = try await withErrorPath(destination.text, isNew: true) {
        try await client.upload(
          fromDescriptor: 0, to: destination.text, mode: mode, progress: progress.makeFileCallback())
      }
      results.add(local: "-", remote: destination.text, info)
    } else if try await !self.copyIfSmall(sources, to: destination, client, results) {
      async let _ = self.prepareWrite(of: sources[0], to: destination, client)
      async let plan: PlannedCopy? = self.plan(for: sources, at: destination, client)
      let intoDirectory = try await self.isDirectory(destination, sources, client)
      let progress = try await self.progress(sources)
      defer { progress.finish() }
      let selection: CopySelection = try self.selecting.selection()
      var copy = UploadCopy(
        client: client, results: results, progress: progress, isRecursive: self.recursive,
        keepsAttributes: self.preserve || self.recursive || self.selecting.update,
        selection: selection)
      copy.modeMask = self.mode?.applied(to: 0o7777, isDirectory: false) ?? 0o7777
      if self.recursive {
        let mounts: MountedDevices = MountedDevices(of: client.domain)
        (copy.isSameFile, copy.isMounted) = (mounts.isSameFile, mounts.contains)
      }
      let pairs: [UploadCopy.Pair] = sources.map { source in
        if intoDirectory, let name = LocalPath.name(of: source) {
          return UploadCopy.Pair(local: source, remote: destination.appending(name), isDestinationExplicit: false)
        }
        return UploadCopy.Pair(local: source, remote: destination, isDestinationExplicit: true)
      }
      let copiesTree: Bool = self.recursive && !selection.isDryRun
      if let plan = await plan { try await copy.requireSpace(for: pairs, in: plan) }
      if copiesTree {
        try await progress.copyingTree(maySkipFiles: selection.isUpdate) { [isMounted = copy.isMounted] in
          try await CopyTotal.ofLocalTrees(sources, exclusions: selection.exclusions, isMounted: isMounted)
        } copy: {
          try await copy.run(pairs)
        }
      } else {
        try await copy.run(pairs)
      }
      results.reportUncopiedProperties()
      ExcludeOption.warn(afterCopyWith: selection.exclusions)
      if copiesTree, !self.options.json { progress.printSummary(hasFailures: results.hasFailed) }
    }
    try self.selecting.print(results, asJSON: self.options.json) { "\($0.local) -> \($0.path)" }
    if results.hasFailed { throw ExitCode.failure }
  }

  /// Copies a single small file with as few requests as possible. Returns false if it has done nothing.
  private func copyIfSmall(
    _ sources: [String], to destination: RemotePath, _ client: Client, _ results: CopyResults
  ) async throws -> Bool {
    guard sources.count == 1, !self.recursive, !self.preserve, self.selecting.givenOption == nil, self.mode == nil,
      let upload = await SmallUpload(reading: sources[0])
    else { return false }
    return try await upload.run(to: destination, client, results)
  }

  /// Finds the quotas for a copy of several files, while the destination is examined.
  private func plan(for sources: [String], at destination: RemotePath, _ client: Client) async -> PlannedCopy? {
    guard self.recursive || sources.count > 1, !self.selecting.dryRun else { return nil }
    let name: String? = sources.count == 1 ? LocalPath.name(of: sources[0]) : nil
    return await PlannedCopy(at: [name.map(destination.appending), destination, destination.parent], client)
  }

  /// Opens the session for the first write, while the destination is examined. An update may need none.
  private func prepareWrite(of source: String, to destination: RemotePath, _ client: Client) async {
    guard !self.selecting.update, !self.selecting.dryRun,
      let file = try? await LocalFile.onThread({ try LocalFile.describe(source, followsLink: true) })
    else { return }
    let isStreamed: Bool = file.kind == .file && file.size > CopyLimits.smallFileByteCountMax
    await client.prepareWrite(to: destination.text, isStreamed: isStreamed)
  }

  /// Whether the destination is an existing directory. Files are then copied into it.
  private func isDirectory(_ destination: RemotePath, _ sources: [String], _ client: Client) async throws -> Bool {
    do {
      return try await client.isDirectory(destination, required: sources.count > 1)
    } catch let failure as PathFailure where (failure.error as? BlocktreeError)?.affectsOneFile == true {
      guard self.recursive, destination.endsWithSlash, sources.count == 1 else { throw failure }
      // If the destination ends with a slash and does not exist, the source directory becomes the new directory.
      let source = sources[0]
      let kind = try? await LocalFile.onThread { try LocalFile.describe(source).kind }
      if kind == .directory, try await !client.exists(destination.text) { return false }
      throw failure
    }
  }

  private func progress(_ sources: [String]) async throws -> ProgressLine {
    var total: UInt64? = 0
    for source in sources {
      let description = try? await LocalFile.onThread { try LocalFile.describe(source, followsLink: true) }
      if let description, description.kind == .file, let sum = total {
        total = sum &+ description.size
      } else {
        total = nil
      }
    }
    let label = sources.count == 1 ? LocalPath.name(of: sources[0]) ?? sources[0] : "put"
    return ProgressLine(label, total: total, isQuiet: self.quiet || self.selecting.dryRun)
  }
}
