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
    usage: "btrpc put [-r] [-p] [-q] [--update | --keep-newer] [--exclude <pattern>] [--dry-run] <local> ... <path>",
    discussion: """
      An existing file is replaced when the new one has arrived completely. After an outage, a new address or a new \
      leader, the transfer continues where it was. Holes of sparse files take no space in the domain.

      With -r, directories are copied with modes, modification times, symbolic links and hard links. Existing files of \
      the same name are replaced, including symbolic links and your own read-only files; other files stay. If some \
      files cannot be copied, the command reports them, copies the rest, and ends with status 1. At the end it lists \
      attributes that were not copied, such as owners.

      A directory is copied into an existing destination, and otherwise becomes the destination. Name it as DIR/. to \
      copy its contents to the destination either way. Mounts of this domain below the source are skipped.

      Names can be any bytes. 'btrpc get' restores names that are not UTF-8 unchanged.

      Without -r or -p, a file gets the current time and only the nine permission bits. Hard links are kept where one \
      cluster stores all names. Sockets, pipes and devices count as failures. A replaced file keeps its owner, group, \
      access list and extended attributes. Only symbolic links in the path that you typed are followed. A file never \
      replaces a directory, or the reverse, or a file that the same command has written.

      At a terminal, --update asks before it replaces a newer file, unless you use --json.

      --update compares symbolic links by target and time, and replaces files that you may not list. If only the mode \
      differs, it sets the mode, or replaces a file with several names. Such a file is skipped only if its existing \
      names are one matching file, or cannot be joined; missing names are added. Names that no longer belong to one \
      file are separated. --json lists only the copied files.

      A resumed transfer repeats at most about 24 MiB, and that much of a pipe stays in memory. A file starts again, \
      and a pipe fails, if the stored pieces are gone, the directory or your credential has a new key, the cluster was \
      restored or recovered, or the leader's release cannot resume. A changed file, a block device and a new command \
      start again, too. Ctrl-C frees the pieces. Without a connection, -r ends soon after --timeout; an unreachable \
      delegated directory fails only its own part.

      EXAMPLES:
        btrpc put report.pdf /home/ann
        btrpc put -r photos /home/ann
        btrpc put -r --keep-newer --exclude .cache photos/. /home/ann/photos
        mysqldump shop | btrpc put - /backup/shop.sql
      """)

  @OptionGroup var options: GlobalOptions

  @Flag(name: [.short, .customShort("R"), .long], help: "Copy directories and everything in them.")
  var recursive = false

  @Flag(name: .shortAndLong, help: "Keep mode and modification time.")
  var preserve = false

  @OptionGroup var selecting: CopySelectionOptions

  @Flag(name: .shortAndLong, help: "Show no progress.")
  var quiet = false

  @Option(
    name: [.customShort("m"), .customLong("mode")],
    help: ArgumentHelp(
      "The mode of a new file from standard input (default: 644). New copies of local files get at most this mode. "
        + "Without -p or -r, a replaced file keeps its mode."))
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
    try await Interruption.cancellingUploads { try await self.copy(client) }
  }

  private func copy(_ client: Client) async throws {
    guard let destination = self.paths.last.flatMap({ RemotePath(argument: $0) }) else { return }
    let sources = Array(self.paths.dropLast())
    let results = CopyResults(note: CommandOutput.printNote, failed: FailureOutput.print)
    if sources == ["-"] {
      let mode = self.mode?.applied(to: 0o644, isDirectory: false) ?? 0o644
      let progress = Progress("standard input", total: nil, isQuiet: self.quiet)
      defer { progress.finish() }
      let info = try await withErrorPath(destination.text, isNew: true) {
        try await client.upload(
          fromDescriptor: 0, to: destination.text, mode: mode, progress: progress.makeFileCallback())
      }
      results.add(local: "-", remote: destination.text, info)
    } else if try await !self.copyIfSmall(sources, to: destination, client, results) {
      async let _ = self.prepareWrite(of: sources[0], to: destination, client)
      let intoDirectory = try await self.isDirectory(destination, sources, client)
      let progress = try await self.progress(sources)
      defer { progress.finish() }
      var copy = UploadCopy(
        client: client, results: results, progress: progress, isRecursive: self.recursive,
        keepsAttributes: self.preserve || self.recursive || self.selecting.skipsUnchanged,
        selection: try self.selecting.selection(self.options, progress))
      copy.modeMask = self.mode?.applied(to: 0o7777, isDirectory: false) ?? 0o7777
      if self.recursive {
        let mounts: MountedDevices = MountedDevices(of: client.domain)
        (copy.isSameFile, copy.isMounted) = (mounts.isSameFile, mounts.contains)
      }
      try await copy.run(
        sources.map { source in
          if intoDirectory, let name = LocalPath.name(of: source) {
            return UploadCopy.Pair(local: source, remote: destination.appending(name), isDestinationExplicit: false)
          }
          return UploadCopy.Pair(local: source, remote: destination, isDestinationExplicit: true)
        })
      results.reportUncopiedProperties()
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

  /// Opens the session for the first write, while the destination is examined. An update may need none.
  private func prepareWrite(of source: String, to destination: RemotePath, _ client: Client) async {
    guard !self.selecting.skipsUnchanged, !self.selecting.dryRun,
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

  private func progress(_ sources: [String]) async throws -> Progress {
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
    return Progress(label, total: total, isQuiet: self.quiet)
  }
}
