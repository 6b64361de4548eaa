// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient
internal import Trust

/// The files that a ``DownloadCopy`` copies: those of a domain, or those in a backup.
package protocol DownloadSource: Sendable {
  func stat(_ path: String, followsLink: Bool) async throws -> FileInfo

  /// All entries of a directory, with the descriptions that are available.
  func entries(of directory: String) async throws -> [DirectoryEntry]

  func readSymbolicLink(_ path: String) async throws -> String

  /// The client for requests in batches; nil if ``downloadFile(_:toFile:_:progress:)`` is as fast.
  var batchClient: Client? { get }

  func downloadFile(
    _ path: String, toFile destination: String, _ options: LocalWriteOptions,
    progress: (@Sendable (UInt64) -> Void)?
  ) async throws -> FileInfo
}

extension Client: DownloadSource {
  package func entries(of directory: String) async throws -> [DirectoryEntry] {
    var entries: [DirectoryEntry] = []
    for try await entry in self.list(directory, includesInfo: true) { entries.append(entry) }
    return entries
  }

  package var batchClient: Client? { self }
}

/// The files in a backup.
package struct BackupDownloadSource: DownloadSource {
  package let tree: BackupTree
  /// The id of the backup's domain.
  let domain: String

  package init(tree: BackupTree, domain: String) { (self.tree, self.domain) = (tree, domain) }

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

  package func stat(_ path: String, followsLink: Bool) async throws -> FileInfo {
    try await self.read(path) { try await self.tree.stat($0, followsLink: followsLink) }
  }

  package func entries(of directory: String) async throws -> [DirectoryEntry] {
    try await self.read(directory) { try await self.tree.list($0, includesInfo: true) }
  }

  package func readSymbolicLink(_ path: String) async throws -> String {
    try await self.read(path) { try await self.tree.readSymbolicLink($0) }
  }

  package var batchClient: Client? { nil }

  package func downloadFile(
    _ path: String, toFile destination: String, _ options: LocalWriteOptions,
    progress: (@Sendable (UInt64) -> Void)?
  ) async throws -> FileInfo {
    try await self.read(path) { try await self.tree.download($0, toFile: destination, options, progress: progress) }
  }

  /// Copies a file to standard output.
  package func printFile(_ path: String) async throws {
    _ = try await self.read(path) { try await self.tree.download($0, toDescriptor: 1) }
  }
}
