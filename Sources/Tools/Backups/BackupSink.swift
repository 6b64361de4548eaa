// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import BlocktreeSchema
internal import FoundationEssentials
internal import Inodes
internal import Trust

/// Receives the ranges and pieces of one backup, and writes the pieces that the store does not have. Make one call at a
/// time.
actor BackupSink: BackupPieceReceiver {
  /// A range whose piece is not in a list yet.
  private struct PendingRange: Sendable {
    let key: [UInt8]
    let digest: Digest32
    var piece: BackupPiece?
    /// The modification time of the piece's file; nil if it was not stored before.
    var modified: Int64?
    var lacksData: Bool = false
  }

  private let store: BackupStore
  private let reportProcessedBytes: (@Sendable (UInt64) -> Void)?
  /// Nil until the backup begins.
  private var cache: BackupRangeCache?
  /// The cached modification times of the pieces of the pending ranges.
  private var knownTimes: [BackupPiece: Int64] = [:]
  private var pendingRanges: [PendingRange] = []
  private var list: BackupPieceListBuilder = BackupPieceListBuilder()
  private var lists: [BackupPiece] = []
  /// Size of all registered pieces.
  private(set) var byteCount: UInt64 = 0
  /// Size of the pieces that the store did not have before this backup.
  private(set) var newByteCount: UInt64 = 0

  /// Number of concurrent operations on the store. Each waits for a disk or a network.
  private static let operationsMax: Int = 16
  /// The schema's limits.
  private static let rangesPerResponseMax: Int = 256
  private static let keyByteCounts: ClosedRange<Int> = 1...32

  /// - Parameter progress: called with the number of bytes of the backup that were processed.
  init(_ store: BackupStore, progress: (@Sendable (UInt64) -> Void)?) {
    self.store = store
    self.reportProcessedBytes = progress
  }

  func begin(_ header: Blocktree_V1_BackupHeader) async throws {
    guard let digest = Digest32(bytes: header.domain) else { throw BlocktreeError.malformedAnswer("domain") }
    let (location, domain) = (self.store.location, DomainID(digest: digest))
    try await BackupStore.requireOtherCluster(location, isOutside: domain.description, generation: header.generation)
    self.cache = try await BackupRangeCache(at: location, domain: domain, generation: header.generation)
  }

  func registerAndReportMissing(ranges messages: [Blocktree_V1_BackupRange]) async throws -> [Bool] {
    guard let cache = self.cache, messages.count <= Self.rangesPerResponseMax else {
      throw BlocktreeError.malformedAnswer("ranges")
    }
    try await self.listPendingRanges()
    self.knownTimes = [:]
    var ranges: [(PendingRange, BackupRangeCache.Entry?)] = []
    for message in messages {
      guard let digest = Digest32(bytes: message.digest), Self.keyByteCounts.contains(message.key.count) else {
        throw BlocktreeError.malformedAnswer("ranges")
      }
      let range = PendingRange(key: Array(message.key), digest: digest)
      let entry: BackupRangeCache.Entry? = try await cache.entry(key: range.key, digest: digest)
      if let entry { self.knownTimes[entry.piece] = entry.modified }
      ranges.append((range, entry))
    }
    self.pendingRanges = try await Self.mapConcurrently(ranges) { range, entry in
      guard let entry, let time = try await self.timeIfStored(entry.piece, verifyingIf: { $0 != entry.modified })
      else { return range }
      return PendingRange(key: range.key, digest: range.digest, piece: entry.piece, modified: time)
    }
    self.noteProcessed(self.pendingRanges.compactMap(\.piece))
    return self.pendingRanges.map { $0.piece == nil }
  }

  func registerAndReportMissing(_ offer: [(piece: BackupPiece, lacksData: Bool)]) async throws -> [Bool] {
    let known: [BackupPiece: Int64] = self.knownTimes
    let times: [Int64?] = try await Self.mapConcurrently(offer.map(\.piece)) { piece in
      try await self.timeIfStored(piece) { $0 != known[piece] }
    }
    for ((piece, lacksData), time) in zip(offer, times) {
      guard let index = self.pendingRanges.firstIndex(where: { $0.piece == nil }) else {
        throw BlocktreeError.malformedAnswer("offer")
      }
      self.pendingRanges[index].piece = piece
      self.pendingRanges[index].modified = time
      self.pendingRanges[index].lacksData = lacksData
    }
    self.noteProcessed(offer.map(\.piece))
    return times.map { $0 == nil }
  }

  func write(_ pieces: [(BackupPiece, [UInt8])]) async throws {
    let location = self.store.location
    _ = try await Self.mapConcurrently(pieces) {
      try await location.writeInBatch($1, to: StoredBackup.relativePath(of: $0))
    }
    try await location.endBatchIfFull()
    self.newByteCount += pieces.reduce(0) { $0 + UInt64($1.0.byteCount) }
  }

  /// Ends the last list, and returns the backup.
  func finish(_ header: Blocktree_V1_BackupHeader, _ trailer: Blocktree_V1_BackupTrailer) async throws -> StoredBackup {
    try await self.listPendingRanges()
    // In a piece, four bytes of length precede each item.
    guard self.byteCount == trailer.itemByteCount &+ 4 &* trailer.itemCount else { throw BackupFault.countsDiffer }
    try await self.write(list: self.list.finish())
    try await self.cache?.finish()
    return try StoredBackup(header, self.lists, trailer)
  }

  private func noteProcessed(_ pieces: [BackupPiece]) {
    self.byteCount += pieces.reduce(0) { $0 + UInt64($1.byteCount) }
    self.reportProcessedBytes?(self.byteCount)
  }

  private func listPendingRanges() async throws {
    let ranges = exchange(&self.pendingRanges, with: [])
    let entries: [BackupRangeCache.Entry] = try await Self.mapConcurrently(ranges) { range in
      guard let piece = range.piece else { throw BlocktreeError.malformedAnswer("offer") }
      if let time = range.modified { return BackupRangeCache.Entry(piece: piece, modified: time) }
      guard let time = try await self.timeIfStored(piece, verifyingIf: { _ in false }) else {
        throw BlocktreeError.backupDamaged(self.store.path(of: piece), .truncated, at: 0)
      }
      return BackupRangeCache.Entry(piece: piece, modified: time)
    }
    for (range, entry) in zip(ranges, entries) {
      try await self.write(list: self.list.add(entry.piece))
      if !range.lacksData { try await self.cache?.add(entry, key: range.key, digest: range.digest) }
    }
  }

  private func write(list: [UInt8]?) async throws {
    guard let list, let piece = BackupPiece(of: list) else { return }
    self.lists.append(piece)
    if try await !self.store.verifyOrQuarantine(piece) { try await self.write([(piece, list)]) }
  }

  /// The modification time of a piece's file; nil if the piece is missing, or was found to be damaged.
  ///
  /// - Parameter isSuspect: gets that time, and says whether to read the piece although its size is right.
  private nonisolated func timeIfStored(
    _ piece: BackupPiece, verifyingIf isSuspect: (Int64) -> Bool
  ) async throws -> Int64? {
    guard let file = try await self.store.location.describe(StoredBackup.relativePath(of: piece)) else { return nil }
    let time = file.modified.nanoseconds
    if file.byteCount == UInt64(piece.byteCount), !isSuspect(time) { return time }
    return try await self.store.verifyOrQuarantine(piece) ? time : nil
  }

  private static func mapConcurrently<Input: Sendable, Output: Sendable>(
    _ inputs: [Input], _ transform: @escaping @Sendable (Input) async throws -> Output
  ) async throws -> [Output] {
    try await withThrowingTaskGroup(of: (index: Int, output: Output).self) { tasks in
      var results: [(index: Int, output: Output)] = []
      for (index, input) in inputs.enumerated() {
        if index >= Self.operationsMax, let result = try await tasks.next() { results.append(result) }
        tasks.addTask { (index, try await transform(input)) }
      }
      for try await result in tasks { results.append(result) }
      return results.sorted { $0.index < $1.index }.map(\.output)
    }
  }
}
