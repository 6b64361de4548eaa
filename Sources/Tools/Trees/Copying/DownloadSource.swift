// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient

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
