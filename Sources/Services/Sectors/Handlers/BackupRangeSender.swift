// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import Foundation
internal import GRPCCore
internal import Inodes
internal import SectorStore
internal import SwiftProtobuf
internal import Trust

/// Sends a backup by differences: describes each piece as a ``BackupRange``, and reads only those that the client
/// wants.
struct BackupRangeSender: Sendable {
  let handler: BackupServiceHandler
  let snapshot: StoreSnapshot
  let acceptsOutlineDigest: Bool

  func send(_ header: Blocktree_V1_BackupHeader, by exchange: inout BackupPieceSender) async throws {
    var header = header
    header.formatLevel = try self.handler.cluster.store.version()
    // The client tries another member only if it has no header yet. So look for known damage before the header.
    if let cursor = self.handler.damagedPage.take() { _ = try await self.ranges(after: cursor) }
    var ranges = try await self.ranges(after: nil)
    try await exchange.response.write(.with { $0.header = header })
    var tally = BackupTally(hashesBlocks: !self.acceptsOutlineDigest)
    var readByteCount: UInt64 = 0
    while let last = ranges.last {
      async let following = self.ranges(after: last.end)
      let messages: [Blocktree_V1_BackupRange] = ranges.map { range in
        .with { ($0.key, $0.digest) = (Data(range.key), Data(range.digest.bytes)) }
      }
      let wanted = try await exchange.askWhichAreWanted(.with { $0.ranges = messages }, count: messages.count)
      var unsent: BackupPage?
      for (range, isWanted) in zip(ranges, wanted) {
        // Read this range from disk while the previous one is sent.
        let former = tally
        async let next = self.read(range, isWanted: isWanted, after: former)
        try await Self.offer(unsent, by: &exchange)
        (unsent, tally) = try await next
        if isWanted { readByteCount += UInt64(range.blockByteCount) }
      }
      try await Self.offer(unsent, by: &exchange)
      try await exchange.flush()
      ranges = try await following
    }
    var trailer = try await self.handler.trailer(after: tally, of: self.snapshot)
    trailer.readByteCount = readByteCount
    try await exchange.response.write(.with { $0.trailer = trailer })
  }

  private func ranges(after cursor: SnapshotCursor?) async throws(StoreError) -> [BackupRange] {
    let cluster = self.handler.cluster
    do throws(StoreError) {
      return try await cluster.store.runOnReaderThread { () throws(StoreError) in
        try BackupRange.batch(of: self.snapshot, after: cursor, in: cluster.incarnation)
      }
    } catch {
      if case .damaged = error, let cursor { self.handler.damagedPage.set(cursor) }
      throw error
    }
  }

  /// Counts the items of a range, and returns them if they are wanted.
  private func read(
    _ range: BackupRange, isWanted: Bool, after tally: BackupTally
  ) async throws(StoreError) -> (BackupPage?, BackupTally) {
    var page = BackupPage(items: range.outlines, counts: range.counts)
    if !isWanted {
      page.skippedBlockByteCount = range.blockByteCount
    } else if range.blockByteCount > 0 {
      page = try await self.handler.readPage(
        self.snapshot, after: range.start, byteCountMax: range.pageByteCount)
      guard page.next == range.end else { throw .failed("a page differs from its range") }
    }
    return (isWanted ? page : nil, try await self.handler.tallyIncluding(page, after: tally))
  }

  private static func offer(_ page: BackupPage?, by exchange: inout BackupPieceSender) async throws {
    guard let page else { return }
    var piece: [UInt8] = []
    piece.reserveCapacity(page.items.reduce(0) { $0 + MemoryLayout<UInt32>.size + $1.count })
    for item in page.items { BackupPiece.append(item, to: &piece) }
    try await exchange.addToOffer(piece, lacksData: !page.damagedInodes.isEmpty)
  }
}
