// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import SectorStore

/// Answers a ``RecordQuery`` from this member's store, with one reader job and one transaction.
struct RecordBatchReader: Sendable {
  private struct Loaded: Sendable {
    var records: [InodeRecord?] = []
    var verifier: RecordBatchVerifier
  }

  let cluster: SectorCluster
  let query: RecordQuery

  /// The newest records that this member has applied.
  func read() async throws(SectorError) -> [InodeRecord?] {
    let (log, items): (ClusterLog, [RecordQuery.Item]) = (self.cluster.log, self.query.items)
    for item in items { try log.requireOwnGeneration(item.file) }
    let inMemory: [SectorStore.CachedRecord] = try log.translating(
      log.store.recordsIfInMemory(items.map(\.file.inode.rawValue)))
    var records: [InodeRecord?] = Array(repeating: nil, count: items.count)
    var pending: [Int] = []
    for (position, item) in items.enumerated() {
      if case .known(let stored) = inMemory[position] {
        guard let stored else { continue }
        records[position] =
          item.known(as: stored) ?? (self.query.verifies ? nil : log.cachedRecord(item.file, bytes: stored.bytes))
      }
      if records[position] == nil { pending.append(position) }
    }
    // The second round is for records whose signers were not cached.
    for _ in 0..<2 where !pending.isEmpty {
      let loaded: Loaded = try await self.load(pending, inMemory)
      for (position, record) in zip(pending, loaded.records) { records[position] = record }
      if loaded.verifier.unknownSigners.isEmpty { break }
      // A damaged chain is reported when its records are read alone.
      for digest in loaded.verifier.unknownSigners { _ = try? await self.cluster.chain(digest) }
      pending.removeAll { records[$0] != nil }
    }
    return records
  }

  private func load(_ positions: [Int], _ inMemory: [SectorStore.CachedRecord]) async throws(SectorError) -> Loaded {
    let items: [RecordQuery.Item] = positions.map { self.query.items[$0] }
    if items.count <= RecordQuery.inlineCountMax {
      let rows: [StoredRecord] = positions.compactMap { if case .known(let row) = inMemory[$0] { row } else { nil } }
      if rows.count == items.count { return self.parse(rows, of: items) }
    }
    return try await self.cluster.log.readFromDisk { store in
      // If the index cannot be read, reading each record alone gives the error.
      let rows: [StoredRecord?]? = try? store.intactRecords(items.map(\.file.inode.rawValue), caches: self.query.caches)
      return self.parse(rows ?? [], of: items)
    }
  }

  private func parse(_ rows: [StoredRecord?], of items: [RecordQuery.Item]) -> Loaded {
    var loaded: Loaded = Loaded(
      verifier: RecordBatchVerifier(as: .member, signers: self.cluster.chains, signatures: self.cluster.signatures))
    var parsed: [(record: InodeRecord, bytes: [UInt8])] = []
    for (row, item) in zip(rows, items) {
      var record: InodeRecord? = row.flatMap { item.known(as: $0) }
      if record == nil, let row {
        // A cached record need not be parsed again, but may never have been verified.
        let cached: InodeRecord? = self.cluster.log.cachedRecord(item.file, bytes: row.bytes)
        if let new = cached ?? InodeRecord(row, of: item.file), !self.query.verifies || loaded.verifier.accepts(new) {
          record = new
          if self.query.caches, cached == nil { parsed.append((new, row.bytes)) }
        }
      }
      loaded.records.append(record)
    }
    if !parsed.isEmpty { self.cluster.log.cache(parsed) }
    return loaded
  }
}

extension RecordQuery.Item {
  fileprivate func known(as stored: StoredRecord) -> InodeRecord? {
    self.known?.version.rawValue == stored.version ? self.known : nil
  }
}
