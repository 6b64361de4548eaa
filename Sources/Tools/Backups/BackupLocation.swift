// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient

/// The location of a backup store: a local folder, or a directory of a domain. Names are relative paths with slashes.
///
/// Errors come from the location. One with the reason ``BlocktreeError/Reason/locked`` means that another program is
/// using the store.
package protocol BackupLocation: Sendable {
  /// The path of the location, for access and for messages to people.
  var storePath: String { get }

  /// The folder, name and size in bytes if this is a single file; nil if it is a folder, or does not exist.
  func asFile() async throws -> (folder: any BackupLocation, name: String, byteCount: UInt64)?

  /// The names in a folder; nil if the folder does not exist.
  func list(_ folder: String) async throws -> [String]?

  /// The size and modification time of a file; nil if the file does not exist.
  func describe(_ file: String) async throws -> (byteCount: UInt64, modified: Timestamp)?

  /// Reads a whole file; nil if the file does not exist.
  ///
  /// - Parameter limit: the largest size in bytes.
  /// - Throws: with the reason ``BlocktreeError/Reason/backupDamaged`` if the file is larger.
  func readWhole(_ file: String, limit: Int) async throws -> [UInt8]?

  /// Reads a part of a file: fewer bytes at its end, and nil if the file does not exist.
  ///
  /// - Parameter count: at most 1 MiB.
  func read(_ file: String, at offset: UInt64, count: Int) async throws -> [UInt8]?

  /// Writes or replaces a whole file, and creates its folder. After a failure or power loss, the file exists either
  /// completely or not at all. It is durable once ``makeWritesDurable()`` has returned.
  func write(_ bytes: [UInt8], to file: String) async throws

  /// Writes a whole file like ``write(_:to:)``, unless it exists. Then another program may have locked it already.
  func writeIfMissing(_ bytes: [UInt8], to file: String) async throws

  /// Writes a whole file like ``write(_:to:)``, but may wait for others to sync them together. Until the batch ends,
  /// only ``describe(_:)`` and ``readWhole(_:limit:)`` need to see the file.
  func writeInBatch(_ bytes: [UInt8], to file: String) async throws

  /// No other call may run meanwhile.
  func endBatchIfFull() async throws

  /// Also ends the batch.
  func makeWritesDurable() async throws

  /// Removes a file. Does nothing if the file does not exist.
  func remove(_ file: String) async throws

  /// Moves a damaged file away: keeps it under the other name if possible, otherwise removes it.
  func setAside(_ file: String, as other: String) async throws

  /// Removes the remains of interrupted writes from a folder.
  func removePartialFiles(in folder: String) async throws

  /// Runs `body` under a lock that excludes all other programs, on all machines. Fails at once if the lock is taken.
  ///
  /// - Parameters:
  ///   - file: an existing file.
  ///   - isShared: whether to admit other shared locks. Such a lock needs no write access.
  func withLock<Result: Sendable>(
    on file: String, isShared: Bool, _ body: @escaping @Sendable () async throws -> Result
  ) async throws -> Result

  /// The domain and generation of the cluster that stores this location; nil for a local folder. The location need not
  /// exist yet.
  func storingCluster() async throws -> (domain: String, generation: UInt64)?
}

extension BackupLocation {
  package func writeInBatch(_ bytes: [UInt8], to file: String) async throws { try await self.write(bytes, to: file) }
  package func endBatchIfFull() async throws {}
}
