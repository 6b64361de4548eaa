// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors

/// Directory entries with their newest records, which were read with one request for each generation.
struct EntryBatch: Sendable {
  struct Item: Sendable {
    let entry: DirectoryEntry
    /// Nil if the record must be read alone, because it may be missing, damaged or hidden. An error if the whole
    /// generation could not be read.
    fileprivate(set) var read: Result<InodeRecord?, FilesystemError> = .success(nil)

    var record: InodeRecord? { try? self.read.get() }
  }

  static let entryCountMax: Int = 128
  /// About 20,000 short names. The records of larger directories would push everything else out of the caches.
  private static let cachedDirectoryByteCountMax: UInt64 = 2 << 20

  private(set) var items: [Item]
  /// Whether the records belong in the caches.
  let caches: Bool

  /// Reads the records of at most ``entryCountMax`` entries of a directory.
  ///
  /// - Parameter verifies: whether to verify the acceptance and all signatures of each record.
  init(reading entries: [DirectoryEntry], of directory: InodeRecord, verifies: Bool, in core: Filesystem) async {
    self.items = entries.map { Item(entry: $0) }
    self.caches = directory.size <= Self.cachedDirectoryByteCountMax
    var remaining: [Int] = Array(entries.indices)
    while let generation = remaining.first.map({ entries[$0].fileID.generation }) {
      let positions: [Int] = remaining.filter { entries[$0].fileID.generation == generation }
      remaining.removeAll { entries[$0].fileID.generation == generation }
      let query: RecordQuery = RecordQuery(
        positions.map { RecordQuery.Item(entries[$0].fileID, known: core.inodes.record(of: entries[$0].fileID)) },
        verifies: verifies, caches: self.caches)
      do throws(FilesystemError) {
        let records: [InodeRecord?] = try await Self.read(query, from: generation, in: core)
        for (position, record) in zip(positions, records) { self.items[position].read = .success(record) }
      } catch {
        for position in positions { self.items[position].read = .failure(error) }
      }
    }
  }

  private static func read(_ query: RecordQuery, from generation: Generation, in core: Filesystem)
    async throws(FilesystemError) -> [InodeRecord?]
  {
    let volume: any Volume = try await core.volumes.volume(of: generation)
    let records: [InodeRecord?]
    do throws(SectorError) { records = try await volume.records(for: query, workers: core.content.workers) } catch {
      throw volume.failure(error)
    }
    try core.finishRead(from: generation)
    return records
  }
}
