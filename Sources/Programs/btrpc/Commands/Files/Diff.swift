// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser
internal import BlocktreeClient
private import Mount
private import Support
internal import Trees

/// `btrpc diff`
struct Diff: ClientCommand {
  static let configuration: CommandConfiguration = CommandConfiguration(
    commandName: "diff",
    abstract: "Check that a copy in the domain equals files on this machine.",
    discussion: """
      EXAMPLES:
        btrpc diff photos /home/ann/photos
        btrpc diff --exclude .cache ~/work /home/ann/work

      The command reads every file on both sides. The exit status is 0 only if everything was compared, nothing \
      differs, and no local file has changed meanwhile.

      See docs/files.md#check-that-a-copy-is-complete.
      """)

  @OptionGroup var options: GlobalOptions

  @OptionGroup var excluding: ExcludeOption

  @Flag(help: "Ignore entries that only the domain has.")
  var oneWay: Bool = false

  @Flag(name: [.short, .customShort("R"), .long], help: "Has no effect: directories are always compared recursively.")
  var recursive: Bool = false

  @Flag(name: .shortAndLong, help: "Show no progress and no summary.")
  var quiet: Bool = false

  @Argument(help: "A directory or file of this machine.", completion: .file())
  var local: String

  @Argument(help: "Its copy.", completion: RemotePath.completion, transform: RemotePath.parse)
  var path: RemotePath

  private struct Line: Encodable {
    let difference: String
    let local: String
    let path: String
  }

  func run(_ client: Client) async throws {
    let (local, isJSON): (String, Bool) = (self.local, self.options.json)
    var exclusions: Exclusions = try self.excluding.exclusions()
    // Otherwise `diff DIR` would skip files that `put DIR/.` copies.
    exclusions.wildcardsMatchSourceName = false
    let mounts: MountedDevices = MountedDevices(of: client.domain)
    let progress: ProgressLine = ProgressLine(LocalPath.name(of: local) ?? local, total: nil, isQuiet: self.quiet)
    let output: Mutex<(array: JSONArrayWriter, count: Int)> = Mutex((JSONArrayWriter(), 0))
    let walk: DirectoryWalk = DirectoryWalk(from: self.path, client) { path, error in
      progress.finish()
      ListingGaps.report(path, error)
    }
    let comparison: TreeComparison = TreeComparison(
      walk, exclusions: exclusions, isOneWay: self.oneWay, progress: progress, isMounted: mounts.contains
    ) { difference, local, path in
      try output.withLock { output in
        output.count += 1
        if isJSON {
          return try output.array.append(Line(difference: difference.rawValue, local: local, path: path.text))
        }
        progress.finish()
        try CommandOutput.printLine("\(difference.rawValue): \(path)")
        try CommandOutput.flush()
      }
    }
    try await progress.copyingTree { [exclusions] in
      try await CopyTotal.ofLocalTrees([local], exclusions: exclusions, isMounted: mounts.contains)
    } copy: {
      try await comparison.run(local: local)
    }
    if isJSON { try output.withLock { try $0.array.finish() } }
    ExcludeOption.warnOfUnusedPatterns(in: exclusions)
    let count: Int = output.withLock { $0.count }
    let excluded: TreeComparison.Excluded = comparison.excluded
    for path in excluded.paths.sorted() {
      CommandOutput.printNote("skipped, because --exclude matches it", about: path)
    }
    if excluded.count > 0 {
      CommandOutput.printNote("--exclude has left out \(Self.text(excluded.count, "entry", "entries")) in all")
    }
    if comparison.equalCount == 0, count == 0, !ContinueOnError.hasFailedPath.isSet {
      let reason: String =
        excluded.count > 0
        ? "--exclude has left out everything; check the patterns"
        : "\(local) has no files; check the path, and that its disk is mounted"
      throw CommandFailure("no file was compared, because \(reason)")
    }
    if let (count, first) = comparison.linksOutOfTree {
      let links: String = Self.text(count, "symbolic link leads", "symbolic links lead")
      CommandOutput.printNote(
        "warning: \(links) out of the tree, to files that were not compared; the first is \(first)")
    }
    let equal: String = Self.text(comparison.equalCount, "file is equal", "files are equal")
    let found: String = count == 0 ? "no differences" : Self.text(count, "difference", "differences")
    if ContinueOnError.hasFailedPath.isSet {
      CommandOutput.printNote("not everything could be compared; in the rest, \(equal), with \(found)")
    } else if !self.quiet, !isJSON {
      CommandOutput.printNote("\(found); \(equal)")
    }
    if count > 0 { throw ExitCode.failure }
  }

  private static func text(_ count: Int, _ singular: String, _ plural: String) -> String {
    "\(Format.grouped(UInt64(count))) \(count == 1 ? singular : plural)"
  }
}
