// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient

/// Reads a file for one opening. If the program reads sequentially, the next parts are read before it asks for them.
///
/// Cached parts are valid until later content of the file is known. The kernel asks for the attributes each time a
/// program reads, unless a lease covers them. So the program sees the same contents as without this cache. For the same
/// reason, a read may use any version since the last known one.
actor ReadAhead {
  /// The latest known state of a file.
  struct KnownState: Hashable, Sendable {
    var version: UInt64
    var byteCount: UInt64
    private var contentToken: String?

    init(_ info: FileInfo) {
      (self.version, self.byteCount, self.contentToken) = (info.version, info.size, info.contentToken)
    }

    /// A file gets a new version when it loses its name. Its bytes stay valid, and may be the only copy.
    func outdates(_ read: FileInfo) -> Bool {
      read.version < self.version && (self.contentToken == nil || self.contentToken != read.contentToken)
    }
  }

  /// A part of the file that is cached or requested. Parts never overlap.
  private struct Piece {
    let range: Range<UInt64>
    /// Size in memory.
    let heldByteCount: Int
    /// Nil while the part is being read.
    var content: FileBytes?
    /// Whether the part was used since the last call of `dropIdlePieces()`.
    var wasUsedRecently = true
  }

  typealias Read = @Sendable (_ offset: UInt64, _ count: Int, _ version: UInt64?) async throws -> FileBytes

  /// For this many calls of `dropIdlePieces()`, the parts ahead of a sequential reader stay. Players read slowly.
  static let idleCheckCountMax: Int = 30

  private let backgroundWork: BackgroundWork
  private let bufferedByteCount: MemoryUsage
  private let clock: any Clock<Duration>
  private let knownState: @Sendable () -> KnownState?
  private let willReturnBytes: @Sendable (_ info: FileInfo, _ range: Range<UInt64>) -> Void
  private let readFromDomain: Read
  /// Progress of everything that is read ahead.
  private let transferProgress = AwaitedTransferProgress()

  /// By number, in the order of the requests.
  private var pieces: [Int: Piece] = [:]
  private var lastPieceNumber = 0
  /// The end of the last read, and the number of bytes read sequentially up to there.
  private var lastRead: (end: UInt64, runByteCount: UInt64) = (0, 0)
  /// Calls of `dropIdlePieces()` since the last sequential read.
  private var idleCheckCount: Int = ReadAhead.idleCheckCountMax
  private var waiters: [CheckedContinuation<Void, Never>] = []
  private var isClosed = false
  private var depth: PipelineDepth = PipelineDepth(MountLimits.readAheadTransferCounts)
  /// The last part that was requested when the program last had to wait.
  private var lastAwaitedPieceNumber: Int = 0

  /// - Parameters:
  ///   - content: the whole file, if it has already been read.
  ///   - known: returns the latest known state of the file; nil if nothing may be cached.
  ///   - told: called with the file and the range before bytes are returned.
  ///   - read: reads a range of at most `MountLimits.transferByteCountMax` bytes, fewer at the end of the file. It gets
  ///     the oldest acceptable version; nil for the newest.
  init(
    _ backgroundWork: BackgroundWork, _ held: MemoryUsage, holding content: FileBytes? = nil,
    clock: any Clock<Duration> = ContinuousClock(),
    known: @escaping @Sendable () -> KnownState?,
    told: @escaping @Sendable (_ info: FileInfo, _ range: Range<UInt64>) -> Void = { _, _ in }, read: @escaping Read
  ) {
    self.backgroundWork = backgroundWork
    self.bufferedByteCount = held
    self.clock = clock
    self.knownState = known
    self.willReturnBytes = told
    self.readFromDomain = read
    guard let content else { return }
    // The whole file, including everything behind its end.
    let piece = Piece(range: 0..<UInt64.max, heldByteCount: MountLimits.preloadedFileSizeMax, content: content)
    self.pieces[0] = piece
    held.add(piece.heldByteCount)
  }

  /// The file's description from when all of it was read on opening. Nil if it was not, or if the contents are no
  /// longer cached.
  var wholeFileInfo: FileInfo? {
    guard let content = self.pieces[0]?.content, UInt64(content.bytes.count) == content.info.size else { return nil }
    return content.info
  }

  /// Reads bytes; fewer than requested at the end of the file.
  func read(at offset: UInt64, count: Int) async throws -> [UInt8] {
    self.readAheadIfSequential(offset, count)
    var bytes: [UInt8] = []
    while bytes.count < count {
      let (more, isEnd) = try await self.readCachedOrRemote(
        at: offset + UInt64(bytes.count), count: count - bytes.count)
      if bytes.isEmpty { bytes = more } else { bytes += more }
      if isEnd { break }
      if bytes.count < count { bytes.reserveCapacity(count) }
    }
    return bytes
  }

  private func readCachedOrRemote(at offset: UInt64, count: Int) async throws -> (bytes: [UInt8], isEnd: Bool) {
    while let (number, piece) = self.pieces.first(where: { $0.value.range.contains(offset) }) {
      guard let content = piece.content else {
        let wait = AwaitedTransferProgress.beginWaitingIfMeasured(self.transferProgress)
        defer { wait?.end() }
        self.lastAwaitedPieceNumber = self.lastPieceNumber
        await withCheckedContinuation { self.waiters.append($0) }
        continue
      }
      let start = Int(offset - piece.range.lowerBound)
      // The kernel's sequential reads usually match a whole part, which needs no copy.
      let isAll = start == 0 && content.bytes.count <= count
      let bytes = isAll ? content.bytes : Array(content.bytes.dropFirst(start).prefix(count))
      let isEnd = offset + UInt64(bytes.count) >= content.info.size
      guard let known = self.knownState(), !known.outdates(content.info), isEnd || !bytes.isEmpty else {
        self.dropPiece(number)
        break
      }
      self.pieces[number]?.wasUsedRecently = true
      self.willReturnBytes(content.info, offset..<offset + UInt64(bytes.count))
      return (bytes, isEnd)
    }
    // Stop where the next part begins.
    let wanted = Int(
      min(UInt64(min(count, MountLimits.transferByteCountMax)), self.nextPieceStart(after: offset) - offset))
    self.lastAwaitedPieceNumber = self.lastPieceNumber
    let content = try await self.readFromDomain(offset, wanted, self.knownState()?.version)
    self.willReturnBytes(content.info, offset..<offset + UInt64(content.bytes.count))
    return (content.bytes, content.bytes.count < wanted)
  }

  /// The offset of the next part.
  private func nextPieceStart(after offset: UInt64) -> UInt64 {
    self.pieces.values.reduce(.max) { $1.range.lowerBound > offset ? min($0, $1.range.lowerBound) : $0 }
  }

  // MARK: Reading ahead

  /// Reads ahead as much as was read sequentially before, so that it is never much more than the program wants. Uses
  /// large requests, because each one takes a round trip. On a long and fast link, reads up to four times as much.
  private func readAheadIfSequential(_ requestedOffset: UInt64, _ requestedCount: Int) {
    let (end, overflows) = requestedOffset.addingReportingOverflow(UInt64(requestedCount))
    guard !overflows else { return }
    let isOn = requestedOffset == self.lastRead.end && requestedOffset > 0
    self.lastRead = (end, isOn ? self.lastRead.runByteCount + UInt64(requestedCount) : UInt64(requestedCount))
    guard isOn, !self.isClosed, let known = self.knownState() else { return }
    self.idleCheckCount = 0
    let pieceByteCountMax = UInt64(MountLimits.transferByteCountMax)
    for (number, piece) in self.pieces where piece.range.upperBound <= requestedOffset {
      // Another read may still be waiting for the previous part.
      let isAwaited = piece.content == nil && requestedOffset - piece.range.upperBound < pieceByteCountMax
      if !isAwaited { self.dropPiece(number) }
    }
    let outdated = self.pieces.filter { $0.value.content.map { known.outdates($0.info) } ?? false }
    guard outdated.isEmpty else {
      // Stop reading ahead while the file is being written. Otherwise, everything would be read again and again.
      for number in outdated.keys { self.dropPiece(number) }
      self.lastRead.runByteCount = 0
      return
    }
    let aheadByteCount = min(
      max(self.lastRead.runByteCount, UInt64(MountLimits.initialReadAheadByteCount))
        * UInt64(min(1 + self.depth.growth, 4)),
      UInt64(self.depth.count) * pieceByteCountMax)
    let aheadEnd = min(end + min(aheadByteCount, .max - end), known.byteCount)
    // Leave a small rest, and request it together with the next bytes.
    let worthwhileByteCount = min(pieceByteCountMax, aheadByteCount / 2)
    var start = end
    while start < aheadEnd {
      if let piece = self.pieces.values.first(where: { $0.range.contains(start) }) {
        start = piece.range.upperBound
        continue
      }
      let range = start..<min(aheadEnd, self.nextPieceStart(after: start), start + pieceByteCountMax)
      let isRest = range.upperBound == aheadEnd && aheadEnd < known.byteCount && range.count < worthwhileByteCount
      if isRest || range.count > self.bufferedByteCount.remainingByteCount { return }
      self.lastPieceNumber += 1
      let number = self.lastPieceNumber
      self.pieces[number] = Piece(range: range, heldByteCount: range.count)
      self.bufferedByteCount.add(range.count)
      self.backgroundWork.start {
        await AwaitedTransferProgress.$current.withValue(self.transferProgress) { await self.fetchPiece(number, range) }
      }
      start = range.upperBound
    }
  }

  private func fetchPiece(_ number: Int, _ range: Range<UInt64>) async {
    // If this fails, the program's own read reports the error.
    var content: FileBytes?
    let time: Duration = await self.clock.measure {
      guard !self.isClosed else { return }
      content = try? await self.readFromDomain(range.lowerBound, range.count, self.knownState()?.version)
    }
    if let content, self.pieces[number] != nil {
      self.pieces[number]?.content = content
      self.depth.recordRead(taking: time, wasAwaited: number <= self.lastAwaitedPieceNumber)
    } else {
      self.dropPiece(number)
    }
    let waiters = self.waiters
    self.waiters = []
    for waiter in waiters { waiter.resume() }
  }

  /// Drops a part. If it is still being read, its contents are dropped on arrival.
  private func dropPiece(_ number: Int) {
    if let piece = self.pieces.removeValue(forKey: number) { self.bufferedByteCount.add(-piece.heldByteCount) }
  }

  /// Drops parts that were not used since the last call, unless a sequential reader is approaching them.
  func dropIdlePieces() {
    self.idleCheckCount += 1
    for (number, piece) in self.pieces where piece.content != nil {
      if self.idleCheckCount < Self.idleCheckCountMax, piece.range.upperBound > self.lastRead.end { continue }
      if piece.wasUsedRecently { self.pieces[number]?.wasUsedRecently = false } else { self.dropPiece(number) }
    }
  }

  /// Drops all parts and stops reading ahead.
  func close() {
    self.isClosed = true
    for number in self.pieces.keys { self.dropPiece(number) }
  }
}
