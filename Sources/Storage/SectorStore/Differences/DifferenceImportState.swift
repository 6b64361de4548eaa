// SPDX-License-Identifier: Apache-2.0

internal import SnapshotItems

/// The receiver's side of the exchange: compares one window of rows after the other, and fetches the differences.
struct DifferenceImportState: Sendable {
  private enum Expected: Sendable {
    case ignored
    /// The answer to a sign of life between two steps of the final count.
    case counting
    case comparison(RangeComparison)
    case blocks([GroupFetcher.Piece])
  }

  private(set) var progress: DifferenceProgress = DifferenceProgress()
  private(set) var isComplete: Bool = false
  private var store: PartialStore
  private let envelope: DifferenceEnvelope
  private let contentID: ContentIDReader
  private var preparation: ImportPreparation? = ImportPreparation()
  private var fetcher: GroupFetcher
  /// The unanswered requests, oldest first.
  private var expected: [Expected] = []
  /// The start and the end of the keys that were compared last.
  private var windowStart: SnapshotCursor?
  private var position: SnapshotCursor?
  private var senderRowCount: UInt64 = 0
  /// The own rows that were counted after the comparison; nil until it has ended.
  private var counted: (rowCount: UInt64, through: SnapshotCursor?)?
  /// No higher inode had rows when the comparison began.
  private var inodeMax: UInt64 = 0
  /// Not nil once the disk is full. Then differences are only added up here.
  private var missingByteCount: Int?
  /// The error that has ended the import. The directory is released then.
  private var failure: SnapshotImportError?

  private static let unansweredMax: Int = 8

  init(_ store: PartialStore, index: LogIndex, contentID: @escaping ContentIDReader) {
    self.store = store
    self.envelope = DifferenceEnvelope(index: index)
    self.contentID = contentID
    self.fetcher = GroupFetcher(store.configuration)
  }

  // MARK: Requests

  mutating func nextRequests() throws(SnapshotImportError) -> [[UInt8]] {
    if let failure = self.failure { throw failure }
    var requests: [[UInt8]] = []
    do throws(StoreError) {
      while self.expected.count < Self.unansweredMax, let (request, expected) = try self.nextRequest() {
        self.expected.append(expected)
        requests.append(self.envelope.wrap(request.encoded()))
      }
    } catch {
      throw self.end(.store(error))
    }
    return requests
  }

  private mutating func nextRequest() throws(StoreError) -> (DifferenceRequest, Expected)? {
    if let (request, pieces) = self.fetcher.nextRequest(self.store.slots) { return (request, .blocks(pieces)) }
    guard self.expected.isEmpty, !self.isComplete else { return nil }
    if let hasWorked = try self.preparation?.advance(&self.store) {
      if hasWorked { return (.keepAlive, .ignored) }
      self.preparation = nil
      self.inodeMax = try self.store.index.inodeMax()
    }
    if self.counted != nil { return (.keepAlive, .counting) }
    // The comparison ends without completing the import only if the disk is full.
    guard self.position != .end else { throw .noSpace }
    self.windowStart = self.position
    let comparison = RangeComparison(try self.store.window(after: self.position), after: self.position)
    return (comparison.request, .comparison(comparison))
  }

  // MARK: Answers

  mutating func add(_ answer: [UInt8]) throws(SnapshotImportError) {
    if let failure = self.failure { throw failure }
    self.progress.receivedByteCount += UInt64(answer.count)
    do throws(SnapshotImportError) {
      guard !self.expected.isEmpty, var reader = self.envelope.unwrap(answer) else { throw .invalid(.messageMalformed) }
      var different: [RangeComparison.Pair] = []
      switch self.expected.removeFirst() {
      case .ignored: return
      case .counting: do throws(StoreError) { return try self.countMoreRows() } catch { throw .store(error) }
      case .comparison(let comparison): different = try self.evaluate(&reader, for: comparison)
      case .blocks(let pieces):
        self.progress.presentByteCount += UInt64(try self.fetcher.add(&reader, for: pieces, to: &self.store))
      }
      do throws(StoreError) { try self.apply(different) } catch { throw .store(error) }
    } catch {
      guard error == .store(.noSpace) else { throw self.end(error) }
      // Compare the rest without storing it, to learn how much space is missing.
      try? self.store.flush()
      self.missingByteCount = 0
      self.position = self.windowStart
      self.fetcher = GroupFetcher(self.store.configuration)
      self.expected = self.expected.map { _ in .ignored }
    }
  }

  private mutating func evaluate(
    _ reader: inout ByteReader, for comparison: RangeComparison
  ) throws(SnapshotImportError) -> [RangeComparison.Pair] {
    guard let answer = try? ComparisonAnswer(from: &reader) else { throw .invalid(.messageMalformed) }
    let (equal, different) = try comparison.evaluate(answer)
    self.position = answer.reached
    self.senderRowCount += UInt64(answer.rowCount)
    if self.missingByteCount == nil {
      for row in equal { self.progress.presentByteCount += UInt64(row.blockByteCount(self.store.configuration)) }
    }
    return different
  }

  private mutating func apply(_ pairs: [RangeComparison.Pair]) throws(StoreError) {
    if let counted = self.missingByteCount {
      self.missingByteCount = pairs.reduce(counted) { $0 + self.neededByteCount($1) }
      return
    }
    for pair in pairs {
      switch pair.wanted {
      case nil: if let own = pair.own { self.store.remove(own) }
      case .blocks(let blocks): self.fetcher.enqueue(blocks, own: pair.ownGroup)
      case .record(let record):
        // Inode numbers and versions can return, so equal groups prove equal blocks only within one content.
        if record.inode <= self.inodeMax, !self.hasSameContent(record, as: pair.own) {
          try self.store.removeGroups(inode: record.inode)
        }
        self.store.put(.record(record))
      case let item?: self.store.put(item)
      }
    }
    // Records and sessions change rows of the next kind, which are read from the index.
    let isKindComplete = self.expected.isEmpty && self.position == SnapshotItemKind(after: self.windowStart).lastCursor
    if isKindComplete { try self.store.flush() } else { try self.store.flushIfDue() }
    if self.position == .end { try self.countMoreRows() }
  }

  /// Counts in steps, because the sender would take a long silence for a hanging disk.
  private mutating func countMoreRows() throws(StoreError) {
    var (count, through): (UInt64, SnapshotCursor?) = self.counted ?? (0, nil)
    repeat {
      let window: RowWindow = try self.store.window(after: through)
      (count, through) = (count + UInt64(window.rows.count), window.through)
    } while through != .end && through == through?.kind.lastCursor
    self.counted = (count, through)
    self.isComplete = through == .end
  }

  private func hasSameContent(_ record: StoredRecord, as own: IndexRow?) -> Bool {
    guard case .record(let old) = own else { return false }
    return self.contentID(old) == self.contentID(record)
  }

  private func neededByteCount(_ pair: RangeComparison.Pair) -> Int {
    let rowBytes = max((pair.wanted?.byteCount ?? 0) - (pair.own?.byteCount ?? 0), 0)
    guard case .blocks(let blocks) = pair.wanted else { return rowBytes }
    return rowBytes + self.fetcher.missingByteCount(blocks, own: pair.ownGroup)
  }

  // MARK: Ending

  mutating func finish(term: UInt64, hardState: LogTermAndVote) throws(SnapshotImportError) {
    if let failure = self.failure { throw failure }
    guard self.isComplete else { throw .invalid(.endMissing) }
    do throws(StoreError) {
      if self.counted?.rowCount == self.senderRowCount {
        try self.store.finish(index: self.envelope.index, term: term, hardState: hardState)
        self.failure = .store(.closed)
        return
      }
    } catch {
      throw self.end(.store(error))
    }
    throw self.end(.invalid(.countsDiffer))
  }

  mutating func close() {
    guard self.failure == nil else { return }
    try? self.store.flush()
    _ = self.end(.store(.closed))
  }

  /// Releases the directory, and returns the error.
  private mutating func end(_ error: SnapshotImportError) -> SnapshotImportError {
    self.failure = error
    if error == .store(.noSpace) {
      let uncopied =
        self.preparation == nil
        ? 0 : (self.store.base?.store.live.index.byteCount() ?? 0) - self.store.index.byteCount()
      self.progress.missingByteCount = UInt64(
        (self.missingByteCount ?? max(uncopied, 0)) + self.store.configuration.logSegmentBytes)
    }
    switch error {
    // Continuing with these rows would fail every time.
    case .store(.damaged), .invalid(.countsDiffer): self.store.abandon(keepsProgress: false)
    default: self.store.abandon(keepsProgress: true)
    }
    return error
  }
}
