// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Trees
internal import Trust

extension FileChanges {
  /// Deletes as many of the items as possible, and adds the failures to `progress`. Locks do not cover the trash.
  func deleteFromTrash(_ files: [TrashedFile], progress: Jobs.Progress) async {
    // Versions come first. Otherwise a deleted file would take them along, and they would count as missing.
    var remaining: ArraySlice<TrashedFile> = (files.filter(\.isVersion) + files.filter { !$0.isVersion })[...]
    while let file = remaining.popFirst() {
      do {
        try await self.deleteFromTrash(file, progress: progress)
      } catch {
        progress.add(failure: Self.namingOriginal(of: file, in: error))
        if (PathFailure.cause(of: error) as? BlocktreeError)?.affectsOneFile == true { continue }
        // In an outage, each further item would wait for its own timeout.
        for file in remaining { progress.add(failure: CommandFailure("\(file.originalPath): this stays in the trash")) }
        return
      }
    }
  }

  /// - Throws: the errors of the domain, unless they concern only one file in a directory.
  private func deleteFromTrash(_ file: TrashedFile, progress: Jobs.Progress) async throws {
    let deletion: TrashDeletion = TrashDeletion(self.client, taskCountMax: 16) { failure in
      guard (failure.error as? BlocktreeError)?.affectsOneFile == true else { throw failure }
      progress.add(failure: Self.namingOriginal(of: file, in: failure))
    }
    switch try await deletion.delete(file, didRemove: { progress.add() }) {
    case .deleted, .incomplete: break
    case .gone: progress.add(failure: TrashError.gone(file.originalPath))
    case .keptForClosedItems:
      progress.add(failure: CommandFailure("\(file.originalPath): \(TreeRemoval.keptDirectoryText)"))
    }
  }

  /// Replaces the item's name in the trash, which the user has never seen, with its original name.
  private static func namingOriginal(of file: TrashedFile, in error: any Error) -> PathFailure {
    let inside: Substring.UTF8View? = (error as? PathFailure)?.path?.utf8.dropFirst(file.currentPath.bytes.count)
    let path: String = file.originalPath.description + (inside.map { String(Substring($0)) } ?? "")
    return PathFailure(path: path, error: PathFailure.cause(of: error))
  }
}
