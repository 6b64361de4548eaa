// SPDX-License-Identifier: Apache-2.0

internal import Trees
internal import BlocktreeClient
internal import Foundation
internal import SectorStore
internal import Trust

/// Restores a backup into a temporary directory, as `btnode restore` would, reads all of it, and compares it with the
/// cluster's data at the time of the backup.
struct BackupTrial: Sendable {
  let store: BackupStore
  /// An existing directory. The restored store is removed at the end.
  let directory: String

  /// Additional space that a store needs besides its contents, in bytes.
  private static let storeOverheadByteCount: UInt64 = 256 << 20

  /// `$TMPDIR`, or the standard directory for large temporary files.
  static var defaultDirectory: String {
    ProcessInfo.processInfo.environment["TMPDIR"].flatMap { $0.isEmpty ? nil : $0 } ?? "/var/tmp"
  }

  /// - Throws: `BlocktreeError` with the reason `BACKUP_DAMAGED`, or ``Mismatch``, if the backup is damaged. Any other
  ///   error means that the trial could not be made.
  func run(_ backup: StoredBackup) async throws {
    let summary = backup.summary
    // Only the restore shows whether the backup really has this size, so it can be any number.
    let byteCount = min(summary.itemByteCount, 1 << 60)
    let temporary = try await LocalFile.onThread {
      TrialDirectory.removeAbandoned(in: self.directory)
      try self.requireRoom(byteCount + byteCount / 8 + Self.storeOverheadByteCount)
      return try TrialDirectory(in: self.directory)
    }
    defer { temporary.remove() }
    let place = temporary.storePath
    do {
      let lostGroups = try await self.restoreReturningLostGroups(backup, to: place)
      let digest = try await Self.contentDigest(of: place, lostGroups: lostGroups)
      guard digest == backup.itemDigest else {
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

  /// - Returns: the groups of which blocks were lost before the backup.
  private func restoreReturningLostGroups(
    _ backup: StoredBackup, to storePath: String
  ) async throws -> Set<BlockGroupKey> {
    let summary = backup.summary
    let configuration = StoreConfiguration(generation: summary.generation, sectorSize: summary.sectorSize)
    let snapshot = try await LocalFile.onThread {
      try StoreFromSnapshotBuilder.beginOrResume(
        at: storePath, configuration, index: LogIndex(summary.index), term: summary.term)
    }
    defer { snapshot.releaseDirectory() }
    var lostGroups: Set<BlockGroupKey> = []
    _ = try await self.store.readItems(backup) { encoded in
      let lost = try await LocalFile.onThread {
        let items = try encoded.map { bytes in
          guard let item = SnapshotItem(encoded: bytes) else { throw Mismatch(reason: "an item is damaged") }
          return item
        }
        try snapshot.add(items)
        return items.compactMap(\.groupWithLostBlocks)
      }
      lostGroups.formUnion(lost)
    }
    try await LocalFile.onThread { try snapshot.finish(hardState: LogTermAndVote(term: summary.term)) }
    return lostGroups
  }

  private static func contentDigest(of storePath: String, lostGroups: Set<BlockGroupKey>) async throws -> Digest32 {
    let store = try await LocalFile.onThread { try SectorStore.open(at: storePath) }
    do {
      let snapshot = try await store.snapshot()
      let digest = try await LocalFile.onThread {
        defer { snapshot.close() }
        var digest = RunningDigest()
        var cursor: SnapshotCursor?
        repeat {
          let page = try snapshot.items(after: cursor, byteCountMax: 1 << 20, lostGroups: lostGroups)
          for item in page.items { digest.update(item.encoded()) }
          cursor = page.next
        } while cursor != nil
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
