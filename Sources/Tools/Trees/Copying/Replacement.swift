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
    let remove: @Sendable () async throws -> Void = { try await self.removeLeavingVersions(beside.text) }
    do {
      // This can fail after the file was made, for example when it gets its attributes.
      _ = try await make(beside)
      let info = try await self.rename(beside.text, to: path.text, replaces: replaces, inheriting: inheritance)
      // If both names belong to the same file, the rename does nothing, so remove the temporary name.
      if info.linkCount > 1 { await TemporaryFileRemoval.run(mayAppearLater: false, remove) }
      return info
    } catch {
      await TemporaryFileRemoval.run(mayAppearLater: Task.isCancelled, remove)
      throw error
    }
  }
}

/// Tries to remove a temporary file, even if the task is cancelled.
enum TemporaryFileRemoval {
  /// An outage cancels a copy, too, so its cleanup must end soon.
  private static let timeAfterCancellation: Duration = .seconds(3)
  private static let retryPauses: [Duration] = [.milliseconds(250), .milliseconds(750)]

  /// - Parameter mayAppearLater: whether the node may still be committing a cancelled call that creates the file.
  static func run(mayAppearLater: Bool, _ remove: @escaping @Sendable () async throws -> Void) async {
    let removal: Task<Void, Never> = Task {
      for pause in mayAppearLater ? self.retryPauses : [] {
        do { return try await remove() } catch { try? await Task.sleep(for: pause) }
      }
      try? await remove()
    }
    await withTaskCancellationHandler {
      await removal.value
    } onCancel: {
      _ = Task<Void, Never> {
        try? await Task.sleep(for: self.timeAfterCancellation)
        removal.cancel()
      }
    }
  }
}
