// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import SnapshotItems
private import Support

/// Finds items of a backup by their keys. The items are sorted, so a binary search needs only a small part of the
/// backup. Caches starts and chunks.
final class BackupItemFinder: Sendable {
  private struct Cache {
    /// The starts that were found, by the requested position. All searches begin with the same few positions.
    var starts: [UInt64: BackupChunkStart?] = [:]
    var chunks: [UInt64: BackupChunk] = [:]
    /// The positions in `chunks`, the most recently used one last.
    var positionsByLastUse: [UInt64] = []
    var byteCount = 0
    /// The reads of chunks that have begun, by position. Each latch is set when its read has ended.
    var runningReads: [UInt64: Latch] = [:]
  }

  private let source: any BackupChunkSource
  private let cache = Mutex(Cache())

  private static let cachedStartCountMax = 1 << 16
  /// The maximum size of the cached chunks, apart from the one used last.
  private static let cachedByteCountMax = 64 << 20

  init(_ source: any BackupChunkSource) { self.source = source }

  /// The items whose keys begin with `prefix`, in order.
  ///
  /// - Parameter isLast: returns true if no matching item can follow this one. Then no further chunks are read.
  func items(
    withPrefix prefix: [UInt8], isLast: (KeyedBackupItem) -> Bool = { _ in false }
  ) async throws -> [KeyedBackupItem] {
    let position = try await self.search(prefix, verifying: false)
    let found = try await self.items(withPrefix: prefix, from: position, isLast)
    guard found.isEmpty, !self.source.verifiesAllStarts else { return found }
    // A damaged key can mislead the search. So only a verified search proves that the items do not exist.
    let verified = try await self.search(prefix, verifying: true)
    return verified == position ? [] : try await self.items(withPrefix: prefix, from: verified, isLast)
  }

  /// Passes all records to `body`, in order, without caching them. They are the first items of a backup.
  func forEachRecord(_ body: (KeyedBackupItem) async throws -> Void) async throws {
    var position: UInt64 = 0
    while let chunk = try await self.source.chunk(atOrAfter: position) {
      if let damage = chunk.damage { throw damage }
      for item in chunk.items {
        guard item.key.first == SnapshotItemKind.record.rawValue else { return }
        try await body(item)
      }
      position = chunk.positions.upperBound
    }
  }

  /// The position of a chunk at or shortly before the first item with this prefix.
  private func search(_ prefix: [UInt8], verifying: Bool) async throws -> UInt64 {
    // Invariant: the chunk at `low` begins at or before the item, and all chunks from `high` on begin after it.
    var (low, high): (UInt64, UInt64) = (0, self.source.end)
    while high - low > self.source.linearSearchLengthMax {
      let middle = low + (high - low) / 2
      let start = try await self.start(atOrAfter: middle, verifying: verifying)
      if let start, start.position < high, !prefix.lexicographicallyPrecedes(start.key) {
        low = start.position
      } else {
        high = middle
      }
    }
    return low
  }

  private func items(
    withPrefix prefix: [UInt8], from position: UInt64, _ isLast: (KeyedBackupItem) -> Bool
  ) async throws -> [KeyedBackupItem] {
    var found: [KeyedBackupItem] = []
    var position = position
    var damage: BlocktreeError?
    search: while let chunk = try await self.chunk(atOrAfter: position) {
      damage = damage ?? chunk.damage
      for item in chunk.items[chunk.index(atOrAfter: prefix)...] {
        guard item.key.starts(with: prefix) else { break search }
        found.append(item)
        if isLast(item) { return found }
      }
      position = chunk.positions.upperBound
    }
    // A damaged chunk does not prove that an item is absent.
    if let damage { throw damage }
    return found
  }

  // MARK: The cache

  private func start(atOrAfter position: UInt64, verifying: Bool) async throws -> BackupChunkStart? {
    if verifying { return try await self.source.start(atOrAfter: position, verifying: true) }
    if let known = self.cache.withLock({ $0.starts[position] }) { return known }
    let start = try await self.source.start(atOrAfter: position, verifying: false)
    self.cache.withLock { cache in
      if cache.starts.count >= Self.cachedStartCountMax { cache.starts = [:] }
      cache.starts[position] = .some(start)
    }
    return start
  }

  private func cachedChunk(atOrAfter position: UInt64) -> BackupChunk? {
    self.cache.withLock { cache -> BackupChunk? in
      guard let chunk = cache.chunks[position] else { return nil }
      cache.positionsByLastUse.removeAll { $0 == position }
      cache.positionsByLastUse.append(position)
      return chunk
    }
  }

  private func chunk(atOrAfter position: UInt64) async throws -> BackupChunk? {
    if let known = self.cachedChunk(atOrAfter: position) { return known }
    let own: Latch = Latch()
    let running: Latch? = self.cache.withLock { cache in
      if let running = cache.runningReads[position] { return running }
      cache.runningReads[position] = own
      return nil
    }
    defer {
      if running == nil { self.cache.withLock { $0.runningReads[position] = nil } }
      own.set()
    }
    // Neighbouring files are in the same chunk. If the running read fails, each task gets an error of its own.
    await running?.wait()
    if let known = self.cachedChunk(atOrAfter: position) { return known }
    guard let chunk = try await self.source.chunk(atOrAfter: position) else { return nil }
    self.cache.withLock { cache in
      // Another task may have read the same chunk.
      guard cache.chunks.updateValue(chunk, forKey: position) == nil else { return }
      cache.positionsByLastUse.append(position)
      cache.byteCount += chunk.byteCount
      while cache.byteCount > Self.cachedByteCountMax, cache.positionsByLastUse.count > 1 {
        cache.byteCount -= cache.chunks.removeValue(forKey: cache.positionsByLastUse.removeFirst())?.byteCount ?? 0
      }
    }
    return chunk
  }
}
