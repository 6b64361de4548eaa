// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import FoundationEssentials
internal import Inodes
internal import SnapshotItems
internal import Trust

/// Reads the encrypted files of one cluster from a backup.
struct BackupStorage: SealedStorage {
  let home: TreePath
  let backup: ReadableBackup
  let finder: BackupItemFinder

  /// Reads a record, and checks only its format; nil if the backup does not have the inode.
  func unverifiedRecord(of file: BlocktreeClient.FileID) async throws -> InodeRecord? {
    let items = try await self.finder.items(withPrefix: EncodedItem.recordKey(file.inode)) { _ in true }
    guard let item = items.first else { return nil }
    guard let record = Self.record(in: item), BlocktreeClient.FileID(record.fileID) == file else {
      throw BlocktreeError.damaged(file, "The record is malformed")
    }
    return record
  }

  /// Nil if the item is not a record.
  static func record(in item: KeyedBackupItem) -> InodeRecord? {
    guard let parsed = EncodedItem(item.bytes), parsed.kind == .record, let body = parsed.body else { return nil }
    return try? InodeRecord(serialized: [UInt8](body.value))
  }

  func certificateChains(_ digests: [Digest32]) async throws -> [Digest32: CertificateChain] {
    var chains: [Digest32: CertificateChain] = [:]
    for digest in digests {
      let items = try await self.finder.items(withPrefix: EncodedItem.certificateKey(digest.bytes)) { _ in true }
      guard let bytes = items.first.flatMap({ EncodedItem($0.bytes)?.body?.value }),
        let chain = try? CertificateChain(bytes: [UInt8](bytes)), chain.digest == digest
      else { continue }
      chains[digest] = chain
    }
    return chains
  }

  func blocks(
    of file: BlocktreeClient.FileID, version: UInt64, level: Int, indexes: [UInt64], byteCount: Int
  ) async throws -> [UInt64: Data] {
    var found: [UInt64: Data] = [:]
    let wanted = Set(indexes)
    for group in Set(indexes.map { $0 / EncodedItem.blocksPerGroup }).sorted() {
      let prefix = EncodedItem.groupKey(file.inode, level: UInt8(clamping: level), group: group)
      let items = try await self.finder.items(withPrefix: prefix) { EncodedItem($0.bytes)?.completesGroup ?? false }
      for item in items {
        guard let blocks = EncodedItem(item.bytes)?.blocks(byteCount: byteCount) else {
          throw BlocktreeError.damaged(file, "A group of sectors in the backup is malformed", part: "group \(group)")
        }
        for (number, bytes) in blocks {
          let index = group * EncodedItem.blocksPerGroup + number
          if wanted.contains(index) { found[index] = Data(bytes) }
        }
      }
    }
    return found
  }
}
