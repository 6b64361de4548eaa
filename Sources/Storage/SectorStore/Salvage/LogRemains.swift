// SPDX-License-Identifier: Apache-2.0

/// The entries of a damaged log that an index lacks. Reading continues behind damage, so there can be gaps.
struct LogRemains {
  /// In order. They take as much memory as in the store that wrote them, which a checkpoint limits.
  private(set) var entries: [LogEntry] = []
  /// The index at which the first readable segment begins.
  private(set) var firstIndex: LogIndex?
  /// The last entry that is known to have existed.
  private(set) var lastIndex: LogIndex = .zero
  /// Whether further entries may have existed.
  private(set) var mayLackEnd: Bool = true
  private(set) var generation: UInt64?
  private let applied: LogIndex
  private var corrector: BitErrorCorrector = BitErrorCorrector()

  private static let segmentBytesMax: Int = 256 << 20

  init(in directory: String, after applied: LogIndex, mark: DurabilityMarks.LogEnd?) throws(StoreError) {
    self.applied = applied
    var names: [String] = []
    do { names = try HostFiles().list(directory) } catch { if error != .notFound { throw StoreError(error) } }
    var passesMark: Bool = false
    for name in names where name.hasSuffix(".log") {
      guard let sequence = UInt64(name.dropLast(4)), let file = try UnreliableFile(directory + "/" + name) else {
        continue
      }
      let own: DurabilityMarks.LogEnd? = mark?.sequence == sequence ? mark : nil
      let end: Int = try self.addSegment(file.read(min(file.byteCount, Self.segmentBytesMax), at: 0), mark: own)
      passesMark = mark.map { (sequence, end) >= ($0.sequence, $0.offset) } ?? false
    }
    if let mark, !passesMark {
      self.forgetEntries(from: mark.lastIndex.next)
      self.mayLackEnd = false
    }
    if mark == nil, self.lastIndex < applied { self.mayLackEnd = true }
  }

  /// Returns the offset at which the frames end.
  private mutating func addSegment(_ bytes: [UInt8], mark: DurabilityMarks.LogEnd?) throws(StoreError) -> Int {
    let start: [UInt8] = Array(bytes.prefix(56))
    let header: (header: SegmentHeader, checksum: UInt64)? =
      try SegmentHeader.decode(start[...]) ?? self.corrector.corrected(start) { try? SegmentHeader.decode($0[...]) }
    if let header = header?.header {
      (self.generation, self.firstIndex) = (header.clusterGeneration, self.firstIndex ?? header.firstIndex)
      self.forgetEntries(from: header.firstIndex)
    }
    var offset: Int = SegmentedLog.headerBytes
    let nonce: UInt64 = header?.header.segmentNonce ?? mark?.segmentNonce ?? Self.nonce(ofFrameAt: offset, in: bytes)
    var previous: UInt64? = header?.checksum
    self.mayLackEnd = header == nil && mark == nil
    while true {
      if let (frame, payload) = Self.frame(at: offset, in: bytes, nonce),
        previous ?? frame.previousChecksum == frame.previousChecksum
      {
        self.add(frame, payload)
        (offset, previous) = (offset + SegmentedLog.frameBytes(payload: payload.count), frame.checksum)
        continue
      }
      // Frames behind the end of the log can be left from an interrupted write. Only synced ones may be used.
      let later: [(offset: Int, batchStart: Int)] = Self.frames(after: offset, in: bytes, nonce)
      let syncedEnd: Int = max(later.map(\.batchStart).max() ?? 0, mark?.offset ?? 0)
      let hasRemains: Bool = !later.isEmpty || Self.nonce(ofFrameAt: offset, in: bytes) == nonce
      guard hasRemains || syncedEnd > offset else { return offset }
      let next: Int? = later.first?.offset
      if let (frame, payload) = self.correctedFrame(at: offset, before: next ?? syncedEnd, in: bytes, nonce) {
        self.add(frame, payload)
        (offset, previous) = (offset + SegmentedLog.frameBytes(payload: payload.count), frame.checksum)
      } else if let next, syncedEnd > offset, next <= syncedEnd {
        (offset, previous) = (next, nil)
      } else {
        self.mayLackEnd = true
        return offset
      }
    }
  }

  private mutating func add(_ frame: LogFrameHeader, _ payload: [UInt8]) {
    self.firstIndex = self.firstIndex ?? frame.index
    // Each kind of frame has the index at which the log continues.
    self.forgetEntries(from: frame.index)
    guard frame.kind == .entry else { return }
    self.lastIndex = frame.index
    if frame.index > self.applied {
      self.entries.append(LogEntry(index: frame.index, term: frame.term, payload: payload))
    }
  }

  private mutating func forgetEntries(from index: LogIndex) {
    while let last = self.entries.last, last.index >= index { self.entries.removeLast() }
    self.lastIndex = LogIndex(max(index.rawValue, 1) - 1)
  }

  /// - Parameter end: where the frame ends at the latest; ignored unless it is behind the offset.
  private mutating func correctedFrame(
    at offset: Int, before end: Int, in bytes: [UInt8], _ nonce: UInt64
  ) -> (LogFrameHeader, [UInt8])? {
    let rest: ArraySlice<UInt8> = bytes.dropFirst(offset)
    let stated: Int = rest.withUnsafeBytes { LogFrameHeader.payloadLength($0) } ?? 0
    let count: Int = end > offset ? end - offset : SegmentedLog.frameBytes(payload: stated)
    return self.corrector.corrected(Array(rest.prefix(count))) { Self.frame(at: 0, in: $0, nonce) }
  }

  private static func frame(at offset: Int, in bytes: [UInt8], _ nonce: UInt64) -> (LogFrameHeader, [UInt8])? {
    bytes.withUnsafeBytes { LogFrameHeader($0, at: offset, incarnation: nonce) }.map { frame in
      (frame, Array(bytes[(offset + LogFrameHeader.headerBytes)...].prefix(frame.payloadLength)))
    }
  }

  /// Whether a segment has parts of its own frames at or after an offset.
  static func hasFrames(from offset: Int, in bytes: [UInt8], _ nonce: UInt64) -> Bool {
    self.nonce(ofFrameAt: offset, in: bytes) == nonce || !self.frames(after: offset, in: bytes, nonce).isEmpty
  }

  private static func frames(after offset: Int, in bytes: [UInt8], _ nonce: UInt64) -> [(offset: Int, batchStart: Int)]
  {
    bytes.withUnsafeBytes { raw in
      stride(from: offset + 8, to: raw.count, by: 8).compactMap { later in
        LogFrameHeader(raw, at: later, incarnation: nonce).map { (later, Int($0.batchStart)) }
      }
    }
  }

  private static func nonce(ofFrameAt offset: Int, in bytes: [UInt8]) -> UInt64 {
    var reader: ByteReader = ByteReader(bytes.dropFirst(offset + 24))
    return (try? reader.read(UInt64.self)) ?? 0
  }
}
