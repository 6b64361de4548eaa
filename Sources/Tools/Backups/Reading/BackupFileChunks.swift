// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import BlocktreeSchema
internal import FoundationEssentials
internal import SnapshotItems
private import Support
internal import Trust

/// The chunks of a complete backup file. Positions are offsets in the file.
///
/// The file has no index, but a reader can recognize the parts at any offset, and the items are sorted.
final class BackupFileChunks: BackupChunkSource {
  let summary: BackupSummary
  /// The size of the file.
  let end: UInt64
  private let file: BufferedBackupFile
  private let path: String
  /// The offsets of parts at which chunks begin, and the digest before each. Saves searching for these parts again.
  private let digestsBeforeParts = Mutex<[UInt64: Digest32]>([:])

  private static let knownPartCountMax = 1 << 16
  private static let chunkByteCountMin = 512 << 10
  /// Enough bytes for the key of an item, except for a few facts with long names.
  private static let itemKeyPrefixByteCount = 512
  private static let skippedPartCountMax = 16
  /// The trailer is in the last bytes of the file, at most this many. The second number is for backups that lack data:
  /// their trailers name up to 1,000 files.
  private static let trailerByteCounts: [UInt64] = [1_024, 64 << 10]

  /// Reads the header, and checks that the file ends with a trailer.
  ///
  /// - Parameters:
  ///   - name: a file of the location.
  ///   - byteCount: the size of the file.
  init(_ name: String, at location: any BackupLocation, byteCount: UInt64) async throws {
    var file = BufferedBackupFile(name, at: location)
    self.path = "\(location.storePath)/\(name)"
    self.end = byteCount
    do {
      let beginning = try await file.bytes(at: 0, count: BackupFormat.beginning().count)
      guard beginning.starts(with: BackupFormat.magic) else { throw BackupFault.notABackup }
      guard beginning.elementsEqual(BackupFormat.beginning()) else { throw BackupFault.newerFormat }
      self.file = file
      var parts = BackupFilePartReader(self.file)
      guard let first = try await parts.next() else { throw BackupFault.truncated }
      var validator = BackupItemValidator()
      _ = try validator.receive(first.message)
      let trailer = try await Self.trailer(in: self.file, byteCount: byteCount)
      guard let summary = BackupSummary(first.message.header, trailer) else { throw BackupFault.headerWrong }
      self.summary = summary
    } catch let fault as BackupFault {
      throw BlocktreeError.backupDamaged(self.path, fault, at: 0)
    }
  }

  private static func trailer(
    in file: BufferedBackupFile, byteCount: UInt64
  ) async throws -> Blocktree_V1_BackupTrailer {
    for count in self.trailerByteCounts {
      let start = byteCount - min(byteCount, count)
      guard var parts = try await BackupFilePartReader.find(atOrAfter: start, in: file) else { continue }
      var last: BackupFilePart?
      while let part = try await parts.next() { last = part }
      if let last, last.message.hasTrailer { return last.message.trailer }
    }
    throw BackupFault.truncated
  }

  var linearSearchLengthMax: UInt64 { 2 << 20 }
  var verifiesAllStarts: Bool { true }

  func start(atOrAfter position: UInt64, verifying: Bool) async throws -> BackupChunkStart? {
    var position = position
    for _ in 0..<Self.skippedPartCountMax {
      guard var parts = try await self.reportingDamage(at: position, { try await self.parts(atOrAfter: position) })
      else { return nil }
      do {
        guard let (first, byteCountBeforeItem) = try await self.nextPartWithItemStart(&parts) else { return nil }
        var items = first.message.items.dropFirst(byteCountBeforeItem)
        if items.isEmpty {
          guard let next = try await parts.next() else { return nil }
          items = next.message.items
        }
        if let item = EncodedItem(Array(items.prefix(Self.itemKeyPrefixByteCount))) {
          return BackupChunkStart(position: first.offset, key: item.sortKey)
        }
        break
      } catch is BackupFault {
        // The search may not need the damaged part. If it does, reading the chunk reports the damage.
        position = parts.offset + 1
      }
    }
    // The first item may begin with the last bytes of a part, or the key may be long.
    return try await self.chunk(atOrAfter: position).flatMap { chunk in
      chunk.items.first.map { BackupChunkStart(position: chunk.positions.lowerBound, key: $0.key) }
    }
  }

  func chunk(atOrAfter position: UInt64) async throws -> BackupChunk? {
    try await self.reportingDamage(at: position) {
      guard var parts = try await self.parts(atOrAfter: position),
        let (first, byteCountBeforeItem) = try await self.nextPartWithItemStart(&parts)
      else { return nil }
      var assembler: ItemAssembler = ItemAssembler()
      var items: [[UInt8]] = []
      func add(_ bytes: Data, _ lengths: [UInt32]) throws {
        do { try assembler.add(bytes, lengths: lengths, to: &items) } catch { throw BackupFault.itemMalformed }
      }
      try add(first.message.items.dropFirst(byteCountBeforeItem), first.message.itemByteCounts)
      var end = self.end
      while true {
        let previousDigest = parts.previousDigest
        guard let part = try await parts.next() else { break }
        if assembler.byteCount >= Self.chunkByteCountMin, let continued = try part.continuedByteCount() {
          try add(part.message.items.prefix(continued), [])
          end = part.offset
          self.cacheDigest(previousDigest, before: end)
          break
        }
        try add(part.message.items, part.message.itemByteCounts)
      }
      guard assembler.isAtItemBoundary else { throw BackupFault.truncated }
      return items.isEmpty ? nil : try BackupChunk(first.offset..<end, items)
    }
  }

  // MARK: Parts

  private func parts(atOrAfter position: UInt64) async throws -> BackupFilePartReader? {
    if let digest = self.digestsBeforeParts.withLock({ $0[position] }) {
      return BackupFilePartReader(self.file, at: position, after: digest)
    }
    return try await BackupFilePartReader.find(atOrAfter: position, in: self.file)
  }

  /// Reads parts until one tells where an item begins. Returns this part, and the number of bytes before the item.
  private func nextPartWithItemStart(
    _ parts: inout BackupFilePartReader
  ) async throws -> (BackupFilePart, byteCountBeforeItem: Int)? {
    while true {
      let previousDigest = parts.previousDigest
      guard let part = try await parts.next() else { return nil }
      guard let continued = try part.continuedByteCount() else { continue }
      self.cacheDigest(previousDigest, before: part.offset)
      return (part, continued)
    }
  }

  private func cacheDigest(_ digest: Digest32, before offset: UInt64) {
    self.digestsBeforeParts.withLock { known in
      if known.count >= Self.knownPartCountMax { known = [:] }
      known[offset] = digest
    }
  }

  private func reportingDamage<Result>(
    at offset: UInt64, _ body: () async throws -> Result
  ) async throws -> Result {
    do { return try await body() } catch let fault as BackupFault {
      throw BlocktreeError.backupDamaged(self.path, fault, at: offset)
    }
  }
}
