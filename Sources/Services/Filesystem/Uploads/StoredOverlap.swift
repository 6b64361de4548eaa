// SPDX-License-Identifier: Apache-2.0

internal import Foundation
internal import Inodes

/// The bytes that an earlier call has stored beyond the client's token. The client sends them again, and they are
/// compared instead of written. So stored sectors never change, and all tokens of an upload stay valid.
struct StoredOverlap: Sendable {
  private let record: InodeRecord
  private let key: FileKey
  private var tree: IntegrityTree
  private var offset: UInt64

  /// - Parameter token: its position must be within the record's content.
  init(of record: InodeRecord, after token: ResumeToken) {
    (self.record, self.key, self.offset) = (record, token.key, token.byteCount)
    self.tree = IntegrityTree(record.content.part)
  }

  var remainingByteCount: UInt64 { self.record.content.part.size - self.offset }

  /// Removes the stored part from the next data and zeros. Throws `uploadGone` if that part differs.
  mutating func strip(_ data: inout Data, _ zeros: inout UInt64, _ io: FileContentIO) async throws(FilesystemError) {
    guard self.remainingByteCount > 0 else { return }
    let known: Data = data.prefix(Int(clamping: self.remainingByteCount))
    try await self.requireStored(known, io)
    data = data.dropFirst(known.count)
    let end: UInt64 = self.offset + min(zeros, self.remainingByteCount)
    zeros -= end - self.offset
    while self.offset < end {
      let extent: FileContentIO.DataOrHoleExtent = try await io.dataOrHoleExtent(
        at: self.offset, of: self.record.content.part, tree: &self.tree, version: self.record.version)
      let count: UInt64 = min(max(extent.end, self.offset + 1), end) - self.offset
      if extent.isHole {
        self.offset += count
      } else {
        try await self.requireStored(Data(count: min(Int(count), FileContentIO.chunkByteCount)), io)
      }
    }
  }

  private mutating func requireStored(_ data: Data, _ io: FileContentIO) async throws(FilesystemError) {
    if self.tree.loadedNodeCount > 64 { self.tree.forgetUnchangedNodes() }
    let end: UInt64 = self.offset + UInt64(data.count)
    let stored: [UInt8] = try await io.read(
      self.offset..<end, of: self.record.content.part, tree: &self.tree, key: self.key, version: self.record.version)
    guard Data(stored) == data else { throw .uploadGone }
    self.offset = end
  }
}
