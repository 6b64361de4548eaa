// SPDX-License-Identifier: Apache-2.0

internal import Trees
internal import ArgumentParser
internal import BlocktreeClient

/// `btrpc rm`
struct Rm: ClientCommand {
  static let configuration = CommandConfiguration(
    commandName: "rm",
    abstract: "Remove files and directories.",
    discussion: """
      EXAMPLES:
        btrpc rm /home/ann/old.txt
        btrpc rm -r /home/ann/build
        btrpc rm --permanent /home/ann/large.iso

      Removed files go to the trash, unless it is off. --permanent cannot be undone.

      See docs/trash.md.
      """)

  @OptionGroup var options: GlobalOptions

  @Flag(name: [.short, .customShort("R"), .long], help: "Remove directories and everything in them.")
  var recursive = false

  @Flag(name: [.customShort("f"), .customLong("force")], help: "Ignore files that do not exist.")
  var ignoresMissingFiles = false

  @Flag(name: [.customShort("d"), .customLong("directory")], help: "Remove empty directories too.")
  var removesEmptyDirectories = false

  @Flag(name: .shortAndLong, help: "Print each removed path.")
  var verbose = false

  @Flag(
    help: "Delete files and their versions at once; with -r, also delete the trash of the directories.")
  var permanent = false

  @Argument(
    help: "The files and directories to remove.", completion: RemotePath.completion, transform: RemotePath.parse)
  var paths: [RemotePath]

  func validate() throws {
    if self.paths.contains(where: { $0.name == nil }) { throw ValidationError("The root cannot be removed.") }
  }

  private struct Removed: Encodable {
    var path: String
    /// The time until which the file can be restored; nil if it was deleted, or if the parts of a directory are in the
    /// trash separately.
    var keptUntil: String?
  }

  func run(_ client: Client) async throws {
    var array = JSONArrayWriter()
    var isAllRemoved = true
    var deleted: [RemotePath] = []
    var hasKeptItem: Bool = false
    let removal = FileRemoval(
      client: client, options: self.options, isPermanent: self.permanent, isVerbose: self.verbose)
    let directories: TreeRemoval.RemovableDirectories =
      self.recursive ? .all : self.removesEmptyDirectories ? .empty : .none
    let ignoresMissingFiles: Bool = self.ignoresMissingFiles
    try await ContinueOnError.change(self.paths, client) { target -> (TreeRemoval.Outcome, String?)? in
      do {
        return try await removal.remove(target, directories: directories)
      } catch let failure as PathFailure where ignoresMissingFiles {
        guard let error = failure.error as? BlocktreeError, error.reason == .notFound else { throw failure }
        return nil
      }
    } finish: { path, result in
      guard let (outcome, line) = result else { return }
      if let line { try CommandOutput.printLine(line) }
      switch outcome {
      case .incomplete: isAllRemoved = false
      case .removed(let item):
        if item != nil { hasKeptItem = true }
        if self.permanent, item != nil { CommandOutput.printNote("\(path): \(TreeRemoval.keptDirectoryText)") }
        if self.permanent, item == nil { deleted.append(path) }
        if self.options.json {
          try array.append(Removed(path: path.text, keptUntil: item?.keptUntil.description))
        }
      }
    }
    if self.options.json { try array.finish() } else if self.verbose, hasKeptItem { CommandOutput.noteEarlyDeletions() }
    await Self.noteRemainingVersions(of: deleted, client)
    if !isAllRemoved { throw ExitCode.failure }
  }

  /// Listing the trash of a larger directory would take much longer than the removal.
  private static let checkedDirectoryByteCountMax: UInt64 = 4 << 20

  /// Reports versions that were not deleted with their files, such as those that do not record their file.
  private static func noteRemainingVersions(of paths: [RemotePath], _ client: Client) async {
    for case (let directory?, let files) in Dictionary(grouping: paths, by: \.parent) {
      guard let size = try? await client.stat(directory.text).size, size <= Self.checkedDirectoryByteCountMax,
        let entries = try? await client.trash(of: directory.text)
      else { continue }
      let items = entries.filter { $0.type == .file }.compactMap(\.trash)
      let names = Set(items.filter { $0.kind != .removed && $0.versionOf == nil }.map { Array($0.originalName.utf8) })
      for file in files where names.contains(Array((file.name ?? "").utf8)) {
        CommandOutput.printNote(
          "\(file): former versions stay in the trash; 'btrpc trash empty \(ShellWord.quoted(file.text))' deletes them")
      }
    }
  }
}
