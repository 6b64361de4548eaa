// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser
internal import BlocktreeClient
private import Support
internal import Trees

/// `btrpc cp`
struct Cp: ClientCommand {
  static let configuration: CommandConfiguration = CommandConfiguration(
    commandName: "cp",
    abstract: "Copy files and directories within the domain.",
    discussion: """
      EXAMPLES:
        btrpc cp /home/ann/draft.txt /home/ann/final.txt
        btrpc cp /inbox/1 /inbox/2 /archive
        btrpc cp -r /home/ann/photos /family

      Existing files are replaced, and directories are merged. Write the source as DIR/. to copy a directory's \
      contents.

      See docs/files-reference.md#copies-and-moves-within-the-domain.
      """)

  @OptionGroup var options: GlobalOptions

  @Flag(name: [.short, .customShort("R"), .long], help: "Copy directories and everything in them. Implies -p.")
  var recursive: Bool = false

  @Flag(name: .shortAndLong, help: "Keep the modification time.")
  var preserve: Bool = false

  @Flag(name: .shortAndLong, help: "Fail if a file would be replaced.")
  var noClobber: Bool = false

  @Flag(name: .shortAndLong, help: "Show no progress and no summary.")
  var quiet: Bool = false

  @Argument(
    help: "The files to copy, followed by a new path or a directory to copy them into.",
    completion: RemotePath.completion, transform: RemotePath.parse)
  var paths: [RemotePath]

  func validate() throws {
    guard self.paths.count >= 2 else { throw ValidationError("Name what to copy, and where.") }
  }

  func run(_ client: Client) async throws {
    try await Interruption.cancellingCalls { try await self.copy(client) }
  }

  private func copy(_ client: Client) async throws {
    guard let destination = self.paths.last else { return }
    let sources: [RemotePath] = self.paths.dropLast()
    let intoDirectory: Bool = try await self.isDirectory(
      destination, sources.map { $0.directoryOfContents ?? $0 }, client)
    var pairs: [(source: RemotePath, destination: RemotePath)] = []
    for source in sources {
      if let directory = source.directoryOfContents {
        _ = try await client.isDirectory(directory, required: true)
        pairs.append((directory, destination))
      } else {
        pairs.append((source, intoDirectory ? source.name.map(destination.appending) ?? destination : destination))
      }
    }
    let progress: ProgressLine = ProgressLine(destination.text, total: nil, isQuiet: self.quiet)
    let copies: Mutex<[(path: String, info: FileInfo)]> = Mutex([])
    var copy: TreeCopy = TreeCopy(client) { event in
      switch event {
      case .transferred(let byteCount): progress.add(byteCount)
      case .copied(let path, let info):
        if info.type != .directory { progress.addFile() }
        if self.options.json { copies.withLock { $0.append((path.text, info)) } }
      case .failed(let error):
        progress.finish()
        ContinueOnError.hasFailedPath.set()
        FailureOutput.print(error)
      }
    }
    (copy.isRecursive, copy.preserves) = (self.recursive, self.recursive || self.preserve)
    (copy.replacesFiles, copy.mergesDirectories) = (!self.noClobber, true)
    if self.recursive {
      // A final slash leads through a symbolic link, like a final dot.
      let tops: [RemotePath] = sources.map { $0.endsWithSlash ? $0.appending(".") : $0 }
      try await progress.copyingTree {
        try await CopyTotal.ofRemoteTrees(tops, keepsHardLinks: false, client)
      } copy: {
        try await copy.run(pairs)
      }
      if !self.options.json { progress.printSummary(hasFailures: ContinueOnError.hasFailedPath.isSet) }
    } else {
      defer { progress.finish() }
      try await copy.run(pairs)
    }
    guard self.options.json else { return }
    try JSONOutput.print(
      copies.withLock { $0 }.sorted { $0.path < $1.path }.map { FileJSON(path: $0.path, info: $0.info) })
  }

  /// Whether the sources are copied into the destination. The new name of a directory may end with a slash.
  private func isDirectory(_ destination: RemotePath, _ sources: [RemotePath], _ client: Client) async throws -> Bool {
    if destination.endsWithSlash, sources.count == 1, (try? await client.stat(sources[0].text))?.type == .directory {
      return try await client.isDirectory(RemotePath(text: destination.text), required: false)
    }
    return try await client.isDirectory(destination, required: sources.count > 1)
  }
}
