// SPDX-License-Identifier: Apache-2.0

internal import Administration
internal import Backups
internal import Trees
internal import BlocktreeClient
internal import Foundation
internal import Inodes
internal import SectorStore
internal import Trust

/// Restores a backup into a temporary directory, as `btnode restore` would, opens the store, and compares it with the
/// cluster's data at the time of the backup. Blocks are verified and then discarded, so only the index needs room.
struct BackupTrial: Sendable {
  let store: BackupStore
  /// An existing directory. The restored store is removed at the end.
  let directory: String
  var progress: (any WorkProgress)?

  /// Space that the store needs besides the rows of its index, in bytes.
  private static let storeOverheadByteCount: UInt64 = 16 << 20
  /// Typical space for a record, and for a group of blocks, in the index.
  private static let rowByteCount: UInt64 = 1 << 10

  /// `$TMPDIR`, or the standard directory for large temporary files.
  static var defaultDirectory: String {
    ProcessInfo.processInfo.environment["TMPDIR"].flatMap { $0.isEmpty ? nil : $0 } ?? "/var/tmp"
  }

  /// - Throws: `BlocktreeError` with the reason `BACKUP_DAMAGED`, or ``Mismatch``, if the backup is damaged. Any other
  ///   error means that the trial could not be made.
  func run(_ backup: StoredBackup) async throws {
    let summary = backup.summary
    // Only the restore shows whether the backup really has this size, so it can be any number.
    let rowCount = min(summary.recordCount, 1 << 48) + min(summary.groupCount, 1 << 48)
    let temporary = try await LocalFile.onThread {
      TrialDirectory.removeAbandoned(in: self.directory)
      try self.requireRoom(rowCount * Self.rowByteCount + Self.storeOverheadByteCount)
      return try TrialDirectory(in: self.directory)
    }
    defer { temporary.remove() }
    let place = temporary.storePath
    var configuration = StoreConfiguration(generation: summary.generation, sectorSize: summary.sectorSize)
    // This store takes no changes, so it needs no space in advance.
    (configuration.diskReserveBytes, configuration.logSegmentBytes) = (0, 1 << 20)
    configuration.checkpointThresholdBytes = 4 << 20
    // Blocks are discarded, so they need no syncs.
    configuration.batchBytesMax = .max
    let files = BlockDiscardingFiles(store: place)
    do {
      self.progress?.begin("restoring as a trial", total: summary.itemByteCount)
      let expected = try await self.restore(backup, to: place, configuration, files)
      self.progress?.begin("comparing the restored index", total: 0)
      // The trailer lists only some files if there are very many.
      let unreported: [UInt64] = expected.incompleteInodes.filter { inode in
        !summary.damagedFiles.contains { $0.inode == inode }
      }
      guard UInt64(unreported.count) <= summary.omittedDamagedFileCount else {
        let ids: [String] = unreported.map { "\(summary.generation):\($0)" }
        throw Mismatch(reason: "it lacks data of \(Diagnosis.list(ids))")
      }
      let digest = try await Self.outlineDigest(of: place, configuration, files, without: expected.lostItems)
      guard digest == expected.outlineDigest else {
        throw Mismatch(
          reason: "the restored data differs from what was stored")
      }
    } catch SnapshotImportError.invalid(let fault) {
      throw Mismatch(reason: "it does not make a working store (\(fault.rawValue))")
    } catch SnapshotImportError.store(let error) {
      throw CommandFailure("\(self.directory): \(error)")
    } catch let error as StoreError {
      throw CommandFailure("\(self.directory): \(error)")
    }
  }

  /// The backup is damaged: the restored data differs from the backed-up data, or is not a working store.
  struct Mismatch: Error {
    let reason: String
  }

  private func requireRoom(_ byteCount: UInt64) throws {
    let attributes = try? FileManager.default.attributesOfFileSystem(forPath: self.directory)
    guard let free = (attributes?[.systemFreeSize] as? NSNumber)?.uint64Value else {
      throw CommandFailure("\(self.directory) is not a directory; name one for the trial with --temporary")
    }
    guard free >= byteCount else {
      throw CommandFailure(
        "a trial needs \(Format.size(byteCount))B in \(self.directory), but only \(Format.size(free))B are free; name "
          + "another directory with --temporary")
    }
  }

  /// - Returns: the items of which blocks were lost before the backup, and the digest of all others. The index has the
  ///   checksum of a lost block, but the item has that of its placeholder.
  private func restore(
    _ backup: StoredBackup, to storePath: String, _ configuration: StoreConfiguration, _ files: any FileLayer
  ) async throws -> (lostItems: Set<SnapshotCursor>, outlineDigest: Digest32, incompleteInodes: [UInt64]) {
    let summary = backup.summary
    let snapshot = try await LocalFile.onThread {
      try StoreFromSnapshotBuilder.beginOrResume(
        at: storePath, configuration, index: LogIndex(summary.index), term: summary.term, files: files)
    }
    defer { snapshot.releaseDirectory() }
    var lostItems: Set<SnapshotCursor> = []
    var digest = RunningDigest()
    var census: BlockCensus = BlockCensus()
    _ = try await self.store.readItems(backup, addsItemDigest: false) { encoded in
      self.progress?.add(encoded.reduce(0) { $0 + UInt64($1.count) })
      let items = try await LocalFile.onThread {
        let items = try encoded.map { bytes in
          guard let item = SnapshotItem(encoded: bytes) else { throw Mismatch(reason: "an item is damaged") }
          return item
        }
        try snapshot.add(items)
        return items
      }
      for (item, bytes) in zip(items, encoded) {
        census.add(bytes)
        if item.groupWithLostBlocks == nil {
          digest.update(BackupPiece.outline(of: bytes))
        } else {
          lostItems.insert(item.cursor)
        }
      }
    }
    try await LocalFile.onThread { try snapshot.finish(hardState: LogTermAndVote(term: summary.term)) }
    return (lostItems, digest.digest, census.incompleteInodes)
  }

  private static func outlineDigest(
    of storePath: String, _ configuration: StoreConfiguration, _ files: any FileLayer,
    without lostItems: Set<SnapshotCursor>
  ) async throws -> Digest32 {
    let store = try await LocalFile.onThread { try SectorStore.open(at: storePath, configuration, files: files) }
    do {
      let snapshot = try await store.snapshot()
      let digest = try await LocalFile.onThread {
        defer { snapshot.close() }
        var digest = RunningDigest()
        try SnapshotOutline.forEach(in: snapshot, after: nil) { outline in
          if !lostItems.contains(outline.item.cursor) { digest.update(outline.item.encoded()) }
          return true
        }
        return digest.digest
      }
      try await store.close()
      return digest
    } catch {
      store.stopWithoutCheckpoint()
      throw error
    }
  }
}
