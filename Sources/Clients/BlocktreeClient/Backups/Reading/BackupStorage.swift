// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import Inodes
internal import Trust

/// Reads the encrypted files of one cluster from a backup.
struct BackupStorage: SealedStorage {
  let home: TreePath
  let backup: ReadableBackup
  let finder: BackupItemFinder

  /// Reads a record, and checks only its format; nil if the backup does not have the inode.
  func unverifiedRecord(of file: FileID) async throws -> InodeRecord? {
    let items = try await self.finder.items(withPrefix: BackupItem.recordKey(InodeNumber(file.inode))) { _ in true }
    guard let item = items.first else { return nil }
    guard let record = Self.record(in: item), FileID(record.fileID) == file else {
      throw BlocktreeError.damaged(file, "The record is malformed")
    }
    return record
  }

  /// Nil if the item is not a record.
  static func record(in item: KeyedBackupItem) -> InodeRecord? {
    BackupItem.record(in: item.bytes).flatMap { try? InodeRecord(serialized: $0) }
  }

  func certificateChains(_ digests: [Digest32]) async throws -> [Digest32: CertificateChain] {
    var chains: [Digest32: CertificateChain] = [:]
    for digest in digests {
      let items = try await self.finder.items(withPrefix: BackupItem.certificateKey(digest)) { _ in true }
      guard let bytes = items.first.flatMap({ BackupItem.certificateChain(in: $0.bytes) }),
        let chain = try? CertificateChain(bytes: bytes), chain.digest == digest
      else { continue }
      chains[digest] = chain
    }
    return chains
  }

  func blocks(
    of file: FileID, version: UInt64, level: Int, indexes: [UInt64], byteCount: Int
  ) async throws -> [UInt64: Data] {
    var found: [UInt64: Data] = [:]
    let wanted = Set(indexes)
    for group in Set(indexes.map { $0 / BackupItem.blocksPerGroup }).sorted() {
      let prefix = BackupItem.blocksKeyPrefix(InodeNumber(file.inode), level: level, group: group)
      let items = try await self.finder.items(withPrefix: prefix) { BackupItem($0.bytes)?.completesGroup ?? false }
      for item in items {
        guard let blocks = BackupItem.blocks(in: item.bytes, byteCount: byteCount) else {
          throw BlocktreeError.damaged(file, "A group of sectors in the backup is malformed", part: "group \(group)")
        }
        for (number, bytes) in blocks {
          let index = group * BackupItem.blocksPerGroup + number
          if wanted.contains(index) { found[index] = Data(bytes) }
        }
      }
    }
    return found
  }
}
