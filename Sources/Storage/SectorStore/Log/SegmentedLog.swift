// SPDX-License-Identifier: Apache-2.0

/// One entry of the log.
package struct LogEntry: Hashable, Sendable {
  package var index: LogIndex
  package var term: UInt64
  package var payload: [UInt8]

  package init(index: LogIndex, term: UInt64, payload: [UInt8]) {
    self.index = index
    self.term = term
    self.payload = payload
  }
}

/// The state that a member of a Raft cluster must never lose, besides its log (dissertation, figure 3.1).
package struct LogTermAndVote: Hashable, Sendable {
  package var term: UInt64
  /// The member that this one voted for in that term.
  package var vote: UInt64?

  package init(term: UInt64 = 0, vote: UInt64? = nil) {
    self.term = term
    self.vote = vote
  }

  var encoded: [UInt8] {
    var writer = ByteWriter()
    writer.append(self.term)
    writer.append(UInt8(self.vote == nil ? 0 : 1))
    writer.append(self.vote ?? 0)
    return writer.bytes
  }

  init?(encoded bytes: ArraySlice<UInt8>) {
    var reader = ByteReader(bytes)
    guard let term = try? reader.read(UInt64.self), let flag = try? reader.read(UInt8.self), flag <= 1,
      let vote = try? reader.read(UInt64.self), reader.isAtEnd
    else { return nil }
    self.init(term: term, vote: flag == 1 ? vote : nil)
  }
}

/// A log in segments of fixed size whose blocks are already written, so that a sync never has to grow a file.
///
/// Each frame contains the nonce of its segment (a random number for each use of a file), the checksum of the previous
/// frame, and a checksum over all of its own bytes. So old contents of a recycled file, or bytes after an incomplete
/// write, are never mistaken for a part of the log. Each frame also contains the offset at which its batch began:
/// everything before that offset was durable when the frame was written. So a bad frame below the batch offset of a
/// later valid frame is damage. Otherwise, it is the incomplete end of a write that was never acknowledged.
///
/// This is a value without locks; the caller that appends owns it.
package struct SegmentedLog: Sendable {
  let files: any FileLayer
  let directory: String
  let clusterGeneration: UInt64
  let segmentBytes: Int
  var marks: DurabilityMarks?

  /// The segments of the log, oldest first. The last one is written to. Empty only while opening.
  var segments: [Segment] = []
  var spares: [String] = []
  /// The segment for whose successor a spare file was requested.
  private var spareRequestedAtSegment: UInt64?
  /// The offset of the next frame in the last segment.
  var end = 0
  /// The checksum of the previous frame.
  var previousChecksum: UInt64 = 0
  private var unwrittenFrames = ByteWriter()
  package private(set) var lastTerm: UInt64 = 0
  /// Damage that was found on opening in segments that were no longer needed.
  var harmlessDamage: DamagePlace?
  /// Whether unreadable frames were dropped at the end, and no mark tells damage from an interrupted write.
  var mayHaveLostEnd: Bool = false
  /// The last hard state that was set; durable after the next `sync`.
  package private(set) var hardState = LogTermAndVote()

  struct Segment: Sendable {
    var sequence: UInt64
    var file: any StoreFile
    var byteCount: Int
    var segmentNonce: UInt64
    /// The index of the entry at `offsets[0]`, or of the next entry if the segment has none.
    var firstIndex: LogIndex
    var offsets: [UInt32] = []
    /// The highest index that the segment ever contained. After a truncation, this is higher than its last entry.
    var highestIndex: LogIndex
    /// The offset at which its frames end; set when another segment follows.
    var frameEnd = 0

    var nextIndex: LogIndex { LogIndex(self.firstIndex.rawValue + UInt64(self.offsets.count)) }
  }

  static let headerBytes = 4_096
  package static let sparesMax = 4

  init(files: any FileLayer, directory: String, generation: UInt64, segmentBytes: Int) {
    self.files = files
    self.directory = directory
    self.clusterGeneration = generation
    self.segmentBytes = segmentBytes
  }

  /// Creates the first segment of a log that begins at `firstIndex`.
  package static func create(
    at directory: String, generation: UInt64, segmentBytes: Int, firstIndex: LogIndex, files: any FileLayer
  ) throws(FileError) -> SegmentedLog {
    var log = SegmentedLog(files: files, directory: directory, generation: generation, segmentBytes: segmentBytes)
    try log.addSegment(sequence: 1, firstIndex: firstIndex)
    return log
  }

  package var firstIndex: LogIndex { self.segments[0].firstIndex }
  /// The index of the last entry; one less than `firstIndex` while the log is empty.
  package var lastIndex: LogIndex { LogIndex(self.nextIndex.rawValue - 1) }
  package var nextIndex: LogIndex { self.segments[self.segments.count - 1].nextIndex }
  /// Bytes on the disk, spare segments included.
  package var byteCount: Int { self.segments.reduce(self.spares.count * self.segmentBytes) { $0 + $1.byteCount } }

  /// Maximum size of a payload, chosen so that a batch and one more entry always fit into a segment.
  package static func payloadBytesMax(segmentBytes: Int) -> Int { segmentBytes / 4 }

  static func frameBytes(payload count: Int) -> Int { (LogFrameHeader.headerBytes + count + 7) & ~7 }

  /// Makes space for the following appends: `byteCount` bytes of frames up to the next `sync`. If it throws `noSpace`,
  /// nothing has changed.
  package mutating func ensureSpace(byteCount: Int) throws(FileError) {
    let tail = self.segments[self.segments.count - 1]
    if self.end + self.unwrittenFrames.bytes.count + byteCount <= tail.byteCount { return }
    // Pending frames were built for the present segment, so write them first.
    try self.sync()
    try self.addSegment(sequence: tail.sequence + 1, firstIndex: tail.nextIndex)
  }

  /// Appends an entry, which is durable after the next `sync`. Throws `damaged` unless it follows the last one.
  package mutating func append(_ entry: LogEntry) throws(StoreError) {
    guard entry.index == self.nextIndex else { throw .damaged(.logEntry(entry.index)) }
    let tail = self.segments.count - 1
    self.segments[tail].offsets.append(UInt32(self.end + self.unwrittenFrames.bytes.count))
    self.segments[tail].highestIndex = max(self.segments[tail].highestIndex, entry.index)
    self.lastTerm = entry.term
    self.addFrame(.entry, index: entry.index, term: entry.term, payload: entry.payload)
  }

  /// Sets the hard state. It is durable after the next `sync`; call `ensureSpace` before to make space for it.
  package mutating func setHardState(_ state: LogTermAndVote) {
    self.hardState = state
    self.addHardState()
  }

  /// Every segment begins with the hard state, so that earlier segments can be removed.
  private mutating func addHardState() {
    self.addFrame(
      .hardState, index: LogIndex(self.nextIndex.rawValue), term: self.lastTerm, payload: self.hardState.encoded)
  }

  /// Size of a frame with a ``LogTermAndVote``.
  static let hardStateBytes = SegmentedLog.frameBytes(payload: 17)

  /// Removes the entries from `index` on, durably. The next appended entries replace them.
  ///
  /// The old frames stay in place. A frame behind them marks them as void.
  package mutating func truncate(from index: LogIndex) throws(FileError) {
    guard index < self.nextIndex else { return }
    assert(self.unwrittenFrames.bytes.isEmpty)
    try self.ensureSpace(byteCount: Self.frameBytes(payload: 0))
    self.forgetEntries(from: index)
    self.addFrame(.truncation, index: index, term: self.lastTerm, payload: [])
    self.lastTerm = index > self.firstIndex ? try self.term(of: LogIndex(index.rawValue - 1)) : 0
    try self.sync()
  }

  /// Writes the appended frames and waits until they are durable. After `noSpace`, the frames stay for another call.
  /// After any other failure, the log must not be used any more.
  package mutating func sync() throws(FileError) {
    let tail = self.segments[self.segments.count - 1]
    let byteCount = self.unwrittenFrames.bytes.count
    guard byteCount > 0 else { return }
    // Write whole pages, so that the kernel need not read their old contents. The next batch overwrites the zeros.
    let padded = min((self.end + byteCount + 4_095) & ~4_095, tail.byteCount) - self.end
    self.unwrittenFrames.bytes.append(contentsOf: repeatElement(0, count: padded - byteCount))
    do throws(FileError) { try tail.file.writeAll(self.unwrittenFrames.bytes, at: UInt64(self.end)) } catch {
      self.unwrittenFrames.bytes.removeLast(padded - byteCount)
      throw error
    }
    try tail.file.sync()
    self.end += byteCount
    self.unwrittenFrames.bytes.removeAll(keepingCapacity: true)
    self.marks?.note(
      DurabilityMarks.LogEnd(
        sequence: tail.sequence, segmentNonce: tail.segmentNonce, offset: self.end, lastIndex: self.lastIndex,
        hardState: self.hardState))
  }

  /// The entry with this index, which must lie between `firstIndex` and `lastIndex`.
  package func entry(_ index: LogIndex) throws(StoreError) -> LogEntry {
    guard let place = self.entryLocation(index) else { throw .damaged(.log(segment: 0, offset: 0)) }
    return try Self.entry(at: place)
  }

  /// The location of an entry. Any thread can read the entry until its segment is reused, which the read detects.
  struct EntryLocation: Sendable {
    var index: LogIndex
    var sequence: UInt64
    var file: any StoreFile
    var segmentBytes: Int
    var segmentNonce: UInt64
    var offset: Int
  }

  /// The locations of the entries of a range. Entries that are not in the log are skipped.
  func entryLocations(_ range: ClosedRange<LogIndex>) -> [EntryLocation] {
    var places: [EntryLocation] = []
    var index = max(range.lowerBound, self.firstIndex)
    while index <= min(range.upperBound, self.lastIndex) {
      if let place = self.entryLocation(index) { places.append(place) }
      index = index.next
    }
    return places
  }

  private func entryLocation(_ index: LogIndex) -> EntryLocation? {
    guard let segment = self.segments.last(where: { $0.firstIndex <= index }), index < segment.nextIndex else {
      return nil
    }
    return EntryLocation(
      index: index, sequence: segment.sequence, file: segment.file, segmentBytes: segment.byteCount,
      segmentNonce: segment.segmentNonce,
      offset: Int(segment.offsets[Int(index.rawValue - segment.firstIndex.rawValue)]))
  }

  static func entry(at place: EntryLocation) throws(StoreError) -> LogEntry {
    do throws(FileError) {
      let header = try place.file.readUpTo(count: LogFrameHeader.headerBytes, at: UInt64(place.offset))
      let length = header.withUnsafeBytes { LogFrameHeader.payloadLength($0) }
      guard let length, length <= place.segmentBytes - place.offset - LogFrameHeader.headerBytes else {
        throw FileError.failed(operation: "frame", code: 0)
      }
      let bytes = try place.file.readUpTo(count: LogFrameHeader.headerBytes + length, at: UInt64(place.offset))
      guard let frame = bytes.withUnsafeBytes({ LogFrameHeader($0, at: 0, incarnation: place.segmentNonce) }),
        frame.index == place.index, frame.kind == .entry
      else { throw FileError.failed(operation: "frame", code: 0) }
      return LogEntry(index: place.index, term: frame.term, payload: Array(bytes[LogFrameHeader.headerBytes...]))
    } catch {
      throw .damaged(.log(segment: place.sequence, offset: UInt64(place.offset)))
    }
  }

  /// Releases segments whose entries are all at or before `index`. Up to `sparesMax` files are kept for reuse, the
  /// others are removed. Releases at most `countMax` segments, and returns whether none is left to release.
  @discardableResult
  package mutating func recycle(
    through index: LogIndex, sparesMax: Int = sparesMax, countMax: Int = .max
  ) throws(FileError) -> Bool {
    while self.spares.count > sparesMax, let spare = self.spares.last {
      try self.files.remove(self.path(spare))
      self.spares.removeLast()
    }
    var count = 0
    while self.segments.count > 1, self.segments[0].highestIndex <= index {
      guard count < countMax else { return false }
      count += 1
      let segment = self.segments[0]
      if self.spares.count < sparesMax, segment.byteCount == self.segmentBytes {
        let spare = Self.spareName(segment.sequence)
        try self.files.rename(self.path(Self.segmentName(segment.sequence)), to: self.path(spare))
        self.spares.append(spare)
      } else {
        try self.files.remove(self.path(Self.segmentName(segment.sequence)))
      }
      // Sync after each segment: after a power failure, the remaining segments must not have a gap.
      try self.files.syncDirectory(self.directory)
      self.segments.removeFirst()
    }
    return true
  }

  private func term(of index: LogIndex) throws(FileError) -> UInt64 {
    do throws(StoreError) { return try self.entry(index).term } catch {
      throw .failed(operation: "read of a log entry", code: 0)
    }
  }

  mutating func noteTerm(_ term: UInt64) { self.lastTerm = term }
  mutating func noteHardState(_ state: LogTermAndVote) { self.hardState = state }

  /// Removes the entries from `index` on in memory.
  mutating func forgetEntries(from index: LogIndex) {
    for number in self.segments.indices.reversed() where self.segments[number].nextIndex > index {
      let kept =
        index < self.segments[number].firstIndex ? 0 : index.rawValue - self.segments[number].firstIndex.rawValue
      self.segments[number].offsets.removeSubrange(Int(kept)...)
      if kept == 0 { self.segments[number].firstIndex = index }
    }
  }

  private mutating func addFrame(_ kind: LogFrameHeader.Kind, index: LogIndex, term: UInt64, payload: [UInt8]) {
    let frame = LogFrameHeader(
      kind: kind, index: index, term: term, incarnation: self.segments[self.segments.count - 1].segmentNonce,
      batchOffset: UInt32(self.end), previous: self.previousChecksum, payloadLength: payload.count)
    self.previousChecksum = frame.append(to: &self.unwrittenFrames, payload: payload)
  }

  mutating func addSegment(sequence: UInt64, firstIndex: LogIndex) throws(FileError) {
    // Remove the spare from the list only when it is in use, so that it is not lost if a step here fails.
    let spare: String = if let spare = self.spares.last { spare } else { try self.makeSpare(sequence) }
    let file = try self.files.open(self.path(spare), create: false)
    let header = SegmentHeader(
      clusterGeneration: self.clusterGeneration, sequence: sequence, segmentNonce: .random(in: .min ... .max),
      firstIndex: firstIndex)
    let encoded = header.encoded()
    try file.writeAll(encoded.bytes, at: 0)
    try file.sync()
    try self.files.rename(self.path(spare), to: self.path(Self.segmentName(sequence)))
    _ = self.spares.popLast()
    try self.files.syncDirectory(self.directory)
    if !self.segments.isEmpty { self.segments[self.segments.count - 1].frameEnd = self.end }
    self.segments.append(
      Segment(
        sequence: sequence, file: file, byteCount: self.segmentBytes, segmentNonce: header.segmentNonce,
        firstIndex: firstIndex, highestIndex: LogIndex(firstIndex.rawValue - 1)))
    self.end = Self.headerBytes
    self.previousChecksum = encoded.checksum
    if self.hardState != LogTermAndVote() { self.addHardState() }
  }

  private func makeSpare(_ sequence: UInt64) throws(FileError) -> String {
    let spare = SpareSegmentFile(
      files: self.files, directory: self.directory, name: Self.spareName(sequence), byteCount: self.segmentBytes)
    try spare.writeZerosInSteps(isUrgent: true)
    return spare.name
  }

  /// A file to create on another thread and to pass to ``addSpare(_:)``, so that no write waits for it when the last
  /// segment is full. Nil if a spare exists, while the last segment is less than half full, or if this file was
  /// requested before.
  mutating func claimSpareToCreate() -> SpareSegmentFile? {
    let tail = self.segments[self.segments.count - 1]
    guard self.spares.isEmpty, self.end > tail.byteCount / 2, self.spareRequestedAtSegment != tail.sequence else {
      return nil
    }
    self.spareRequestedAtSegment = tail.sequence
    // The name must differ from those that this thread may create at the same time.
    return SpareSegmentFile(
      files: self.files, directory: self.directory, name: Self.spareName(tail.sequence) + "-ahead",
      byteCount: self.segmentBytes)
  }

  mutating func addSpare(_ spare: SpareSegmentFile) { self.spares.append(spare.name) }

  func path(_ name: String) -> String { self.directory + "/" + name }

  static func segmentName(_ sequence: UInt64) -> String { Self.padded(sequence) + ".log" }
  static func isSpare(_ name: String) -> Bool { name.hasPrefix("spare-") }
  static func spareName(_ sequence: UInt64) -> String { "spare-" + Self.padded(sequence) }

  private static func padded(_ number: UInt64) -> String {
    let digits = String(number)
    return String(repeating: "0", count: 20 - digits.count) + digits
  }
}
