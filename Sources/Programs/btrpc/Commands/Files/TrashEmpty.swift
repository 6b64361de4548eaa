// SPDX-License-Identifier: Apache-2.0

private import Support
internal import Trees
internal import ArgumentParser
internal import BlocktreeClient
internal import Trust

/// `btrpc trash empty`
struct TrashEmpty: ClientCommand {
  static let configuration = CommandConfiguration(
    commandName: "empty",
    abstract: "Delete the files in the trash permanently.",
    discussion: """
      EXAMPLES:
        btrpc trash empty /projects
        btrpc trash empty /projects/large.iso

      This includes subdirectories and previous versions, and cannot be undone.

      See docs/trash.md#delete-permanently.
      """)

  @OptionGroup var options: GlobalOptions

  @Flag(name: .shortAndLong, help: "Print each deleted path.")
  var verbose = false

  @Argument(
    help: "Directories, and paths of deleted files.", completion: RemotePath.completion, transform: RemotePath.parse)
  var paths: [RemotePath]

  private struct Removed: Encodable {
    var path: String
    var id: String
  }

  func run(_ client: Client) async throws {
    var array = JSONArrayWriter()
    var isAllRemoved = true
    let search = TrashSearch(client, caller: client.profile.person)
    try await self.forEach(self.paths) { path in
      let found = try await withErrorPath(path.text) { try await search.all(atOrBelow: path.text, asking: client) }
      let directories = Set(found.files.filter { $0.entry.type == .directory }.map(\.currentPath))
      // Skip files in a removed directory that is deleted, too.
      for file in found.files where !file.currentPath.ancestors.contains(where: directories.contains) {
        let original = path.inSameForm(file.originalPath)
        if let reason = try await self.delete(file, client) {
          CommandOutput.printNote("\(original): \(reason)")
          // If all of the trash was searched, only items that are closed to the caller keep a directory there.
          let isSearched: Bool = found.partlySearched.isEmpty && found.unsearched.isEmpty
          if !isSearched || reason != TreeRemoval.keptDirectoryText { isAllRemoved = false }
        } else if self.options.json {
          try array.append(Removed(path: original.text, id: file.id))
        } else if self.verbose {
          try CommandOutput.printLine(Terminal.escaped("removed \(original)"))
        }
      }
      for note in TrashText.notes(afterEmptying: found) { CommandOutput.printNote(note) }
      // A closed subdirectory is no failure, because its trash may well be empty.
      if found.unsearched.contains(where: { $0.key.depth <= path.names.count || $0.value.reason != .permissionDenied })
      {
        isAllRemoved = false
      }
    }
    if self.options.json { try array.finish() }
    if !isAllRemoved { throw ExitCode.failure }
  }

  /// - Returns: the reason why the file stays; nil if it is gone.
  private func delete(_ file: TrashedFile, _ client: Client) async throws -> String? {
    if let directory = file.removedWith {
      return "this stays in the trash, as it was removed together with \(directory); name that directory"
    }
    let removedCount: Mutex<Int> = Mutex(0)
    do {
      let deletion: TrashDeletion = TrashDeletion(client, report: ContinueOnError.report)
      switch try await deletion.delete(file, didRemove: { removedCount.withLock { $0 += 1 } }) {
      // A version can be gone because it was deleted together with its file.
      case .deleted, .gone: return nil
      case .keptForClosedItems: return TreeRemoval.keptDirectoryText
      case .incomplete: return "parts of this stay in the trash (\(removedCount.withLock { $0 }) removed)"
      }
    } catch let failure as PathFailure {
      guard let error = failure.error as? BlocktreeError, error.affectsOneFile else { throw failure }
      return ErrorText.text(for: failure.error)
    }
  }
}
