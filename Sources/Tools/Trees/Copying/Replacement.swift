// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient
package import Trust

extension FileOperations {
  /// Makes a file or directory under a temporary name beside its path, and then renames it. So it replaces an existing
  /// one in one step. If anything fails, the old one remains.
  ///
  /// - Parameters:
  ///   - replaces: false to fail if the path exists.
  ///   - inheritance: the access rules that a new file takes over from the one that it replaces.
  ///   - make: makes the new file at the given path.
  package func makeAndRename(
    _ path: RemotePath, replaces: Bool = true, inheriting inheritance: ReplacedFileInheritance? = nil,
    _ make: (RemotePath) async throws -> FileInfo
  ) async throws -> FileInfo {
    // Use a short name, because the final one may have the maximum length.
    let name = ".btrpc-\(String(UInt64.random(in: .min ... .max), radix: 16))"
    guard let beside = path.renamed(name) else { return try await make(path) }
    do {
      // This can fail after the file was made, for example when it gets its attributes.
      _ = try await make(beside)
      let info = try await self.rename(beside.text, to: path.text, replaces: replaces, inheriting: inheritance)
      // If both names belong to the same file, the rename does nothing, so remove the temporary name.
      if info.linkCount > 1 { await self.removeTemporary(beside.text) }
      return info
    } catch {
      await self.removeTemporary(beside.text)
      throw error
    }
  }

  /// An outage cancels a copy, too, so its cleanup must end soon.
  private static var cleanupTimeAfterCancellation: Duration { .seconds(3) }

  /// Tries to remove a file, even if this task is cancelled.
  private func removeTemporary(_ path: String) async {
    let limit: Duration = Self.cleanupTimeAfterCancellation
    let removal: Task<Void, Never> = Task { _ = try? await self.remove(path) }
    await withTaskCancellationHandler {
      await removal.value
    } onCancel: {
      _ = Task<Void, Never> {
        try? await Task.sleep(for: limit)
        removal.cancel()
      }
    }
  }
}
