// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient

/// The files that a ``DownloadCopy`` copies: those of a domain, or those in a backup.
package protocol DownloadSource: Sendable {
  func stat(_ path: String, followsLink: Bool) async throws -> FileInfo

  /// All entries of a directory, with the descriptions that are available.
  func entries(of directory: String) async throws -> [DirectoryEntry]

  func readSymbolicLink(_ path: String) async throws -> String

  /// The client for requests in batches; nil for a source that needs no node.
  var batchClient: Client? { get }

  /// Reads small files, each up to its listed size, and returns the results in order.
  ///
  /// - Parameter sharesStream: whether the requests may use the client's session stream.
  func readSmallFiles(_ files: [(path: String, size: Int)], sharesStream: Bool) async -> [Result<FileBytes, any Error>]

  func downloadFile(
    _ path: String, toFile destination: String, _ options: LocalWriteOptions,
    progress: (@Sendable (UInt64) -> Void)?
  ) async throws -> FileInfo
}

extension Client: DownloadSource {
  package func entries(of directory: String) async throws -> [DirectoryEntry] {
    try await self.entriesToCopy(in: directory)
  }

  package var batchClient: Client? { self }

  package func readSmallFiles(
    _ files: [(path: String, size: Int)], sharesStream: Bool
  ) async -> [Result<FileBytes, any Error>] {
    var client: Client = self
    client.batchesOperations = sharesStream && files.count > 1
    return await client.onEventLoop { [client] in
      await files.concurrentResults { file in
        try await withErrorPath(file.path) { try await client.readBytes(file.path, count: max(1, file.size)) }
      }
    }
  }
}
