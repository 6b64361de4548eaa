// SPDX-License-Identifier: Apache-2.0

package import BlocktreeSchema
internal import GRPCCore
private import Support
internal import SwiftProtobuf
internal import Transport

extension ClusterClient {
  /// Copies all data of the cluster, as of one moment, to a local file. The cluster stays in use. The first process
  /// that is reached sends the data.
  ///
  /// The backup has every change that was acknowledged before the call, unless that process cannot catch up with a
  /// leader within 5 seconds. Then the process sends the data that it has, and ``BackupSummary/mayBeStale`` is true.
  ///
  /// The data goes to a temporary file with mode 0600, which gets its final name once the data is durable. An
  /// interrupted transfer leaves no file, and is not retried. Encrypted data stays encrypted. The backup contains no
  /// keys.
  ///
  /// - Parameters:
  ///   - path: must not exist. `-` for standard output.
  ///   - progress: called from time to time with the number of bytes received. Must not block.
  /// - Throws: `BlocktreeError`: ``BlocktreeError/Reason/permissionDenied`` unless the caller is the owner of the root
  ///   directory or a process of the cluster; ``BlocktreeError/Reason/busy`` while the process sends another backup.
  public func backup(
    toFile path: String, progress: (@Sendable (UInt64) -> Void)? = nil
  ) async throws -> BackupSummary {
    let hasBegun = Flag()
    return try await self.cluster.call(timeout: nil, isReplayable: { !hasBegun.isSet }) { connection, options in
      try await connection.backups.backup(.init(), options: options) { response in
        var messages = response.messages.makeAsyncIterator()
        // Wait for the first message before creating the file, so that a refused backup leaves no file.
        guard let first = try await messages.next(isolation: #isolation) else {
          throw BlocktreeError.malformedAnswer("header")
        }
        hasBegun.set()
        let file = try await AsyncBackupFileWriter(path)
        do {
          try await file.writeReturningTotalBytes(first)
          while let message = try await messages.next(isolation: #isolation) {
            let byteCount = try await file.writeReturningTotalBytes(message)
            progress?(byteCount)
          }
          return try await file.finish()
        } catch {
          await file.discard()
          throw error
        }
      }
    }
  }

  /// Verifies a whole backup file, without any process: its structure, checksums, order and counts.
  ///
  /// - Parameter path: `-` for standard input.
  /// - Returns: a summary of the backup.
  /// - Throws: `BlocktreeError`: ``BlocktreeError/Reason/backupDamaged`` with the damage found.
  public static func verifyBackup(_ path: String) async throws -> BackupSummary {
    try await self.verifyBackup(path, progress: nil)
  }

  package static func verifyBackup(_ path: String, progress: (any WorkProgress)?) async throws -> BackupSummary {
    try await LocalFile.onThread {
      let reader = try BackupFileReader(path)
      reader.report(to: progress, as: "verifying")
      while try reader.next() != nil {}
      guard let summary = reader.summaryAtEnd else { throw BlocktreeError.backupDamaged(path, .truncated, at: 0) }
      return summary
    }
  }
}

/// Runs the blocking calls of a writer on separate threads.
package final class AsyncBackupFileWriter: Sendable {
  private let writerOnceCreated: Mutex<BackupFileWriter?>

  package init(_ path: String) async throws {
    // Create the writer on a separate thread, too, because that blocks.
    self.writerOnceCreated = Mutex(nil)
    try await self.perform { $0 = try BackupFileWriter(path) }
  }

  /// Writes a response, and returns the total size of the items so far.
  @discardableResult
  package func writeReturningTotalBytes(_ response: Blocktree_V1_BackupResponse) async throws -> UInt64 {
    try await self.perform { writer in
      try writer?.write(response)
      return writer?.totalItemByteCount ?? 0
    }
  }

  package func finish() async throws -> BackupSummary {
    try await self.perform { writer in
      guard let writer else { throw BlocktreeError.malformedAnswer("trailer") }
      return try writer.finish()
    }
  }

  package func discard() async { try? await self.perform { $0?.discard() } }

  private func perform<Result: Sendable>(
    _ body: @escaping @Sendable (inout BackupFileWriter?) throws -> Result
  ) async throws -> Result {
    try await LocalFile.onThread { try self.writerOnceCreated.withLock { try body(&$0) } }
  }
}

extension NodeConnection {
  var backups: some Blocktree_V1_BackupService.ClientProtocol {
    Blocktree_V1_BackupService.Client(wrapping: self.client)
  }
}
