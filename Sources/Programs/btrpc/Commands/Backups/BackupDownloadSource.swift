// SPDX-License-Identifier: Apache-2.0

internal import Backups
internal import BlocktreeClient
internal import Trees
internal import Trust

/// The files in a backup.
struct BackupDownloadSource: DownloadSource {
  let tree: BackupTree
  /// The id of the backup's domain.
  let domain: String

  /// Converts the path for `body`, and adds the backup to an error about damaged data.
  private func read<Result>(_ path: String, _ body: (TreePath) async throws -> Result) async throws -> Result {
    let parsed = try (RemotePath(argument: path) ?? RemotePath(text: path)).treePath(inBackupOf: self.domain)
    do { return try await body(parsed) } catch let error as BlocktreeError where error.reason == .dataLoss {
      let backups = self.tree.usedBackups.map(\.id).joined(separator: " ")
      throw BlocktreeError(
        code: error.code, reason: error.reason, message: error.message,
        metadata: error.metadata.merging(["backup": backups]) { _, new in new })
    }
  }

  func stat(_ path: String, followsLink: Bool) async throws -> FileInfo {
    try await self.read(path) { try await self.tree.stat($0, followsLink: followsLink) }
  }

  func entries(of directory: String) async throws -> [DirectoryEntry] {
    try await self.read(directory) { try await self.tree.list($0, includesInfo: true) }
  }

  func readSymbolicLink(_ path: String) async throws -> String {
    try await self.read(path) { try await self.tree.readSymbolicLink($0) }
  }

  var batchClient: Client? { nil }

  func readSmallFiles(
    _ files: [(path: String, size: Int)], sharesStream: Bool
  ) async -> [Result<FileBytes, any Error>] {
    var results: [Result<FileBytes, any Error>] = []
    var outage: BlocktreeError?
    // In turn, because each file may need another chunk of the backup in memory.
    for file in files {
      do {
        let content: FileBytes = try await withErrorPath(file.path) { [outage] in
          if let outage { throw outage }
          return try await self.read(file.path) { try await self.tree.readBytes($0, count: file.size) }
        }
        results.append(.success(content))
      } catch {
        if let cause = PathFailure.cause(of: error) as? BlocktreeError, cause.isTransient { outage = cause }
        results.append(.failure(error))
      }
    }
    return results
  }

  func downloadFile(
    _ path: String, toFile destination: String, _ options: LocalWriteOptions,
    progress: (@Sendable (UInt64) -> Void)?
  ) async throws -> FileInfo {
    try await self.read(path) { try await self.tree.download($0, toFile: destination, options, progress: progress) }
  }

  /// Copies a file to standard output.
  func printFile(_ path: String) async throws {
    _ = try await self.read(path) { try await self.tree.download($0, toDescriptor: 1) }
  }
}
