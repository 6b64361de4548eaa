// SPDX-License-Identifier: Apache-2.0

extension SegmentedLog {
  /// The durable part of a segment at one moment. It does not change until the segment is used again.
  struct DurableSegment: Sendable {
    var sequence: UInt64
    var segmentNonce: UInt64
    var generation: UInt64
    var file: any StoreFile
    /// The offset at which its frames end.
    var end: Int
  }

  /// All segments of the log, oldest first. No appended frames may be waiting for a sync.
  var durableSegments: [DurableSegment] {
    self.segments.indices.map { number in
      let segment = self.segments[number]
      return DurableSegment(
        sequence: segment.sequence, segmentNonce: segment.segmentNonce, generation: self.clusterGeneration,
        file: segment.file,
        end: number == self.segments.count - 1 ? self.end : segment.frameEnd)
    }
  }

  /// Starts a new segment if this one or an earlier one is the last. Returns the highest index that was ever in the
  /// segments through this one; nil if none of them exists.
  mutating func closeReturningHighestIndex(segment sequence: UInt64) throws(FileError) -> LogIndex? {
    guard self.segments[0].sequence <= sequence else { return nil }
    let tail = self.segments[self.segments.count - 1]
    if tail.sequence <= sequence {
      try self.sync()
      try self.addSegment(sequence: tail.sequence + 1, firstIndex: tail.nextIndex)
      // The new segment contains the hard state. It must be durable before the earlier segments are removed.
      try self.sync()
    }
    return self.segments.filter { $0.sequence <= sequence }.map(\.highestIndex).max()
  }

  /// The segment that contains an entry.
  func segmentNumber(of index: LogIndex) -> UInt64? {
    self.segments.last { $0.firstIndex <= index && index < $0.nextIndex }?.sequence
  }
}

extension SegmentedLog.DurableSegment {
  /// Reads this part of the segment from the disk, and returns the offsets of damaged frames. Of consecutive damaged
  /// frames, only the first is returned. Unreadable bytes count as zeros. Offset 0 is the segment's header.
  func damagedOffsets() -> [Int] {
    self.file.dropPageCache(byteCount: 0, at: 0)
    let bytes = self.read()
    return bytes.withUnsafeBytes { self.damagedOffsets($0) }
  }

  private func read() -> [UInt8] {
    if let bytes = try? self.file.readUpTo(count: self.end, at: 0), bytes.count == self.end { return bytes }
    var bytes = [UInt8](repeating: 0, count: self.end)
    let pageBytes = 4_096
    for offset in stride(from: 0, to: self.end, by: pageBytes) {
      let count = min(pageBytes, self.end - offset)
      guard let page = try? self.file.readUpTo(count: count, at: UInt64(offset)) else { continue }
      bytes.replaceSubrange(offset..<offset + page.count, with: page)
    }
    return bytes
  }

  private func damagedOffsets(_ bytes: UnsafeRawBufferPointer) -> [Int] {
    var damaged: [Int] = []
    /// The checksum that the next frame must name; nil after a damaged frame.
    var chain: UInt64?
    if let (header, checksum) = try? SegmentHeader.decode(Array(bytes.prefix(64))[...]),
      header.sequence == self.sequence, header.clusterGeneration == self.generation,
      header.segmentNonce == self.segmentNonce
    {
      chain = checksum
    } else {
      damaged.append(0)
    }
    var offset = SegmentedLog.headerBytes
    var isInDamagedPart = false
    while offset < self.end {
      if let frame = LogFrameHeader(bytes, at: offset, incarnation: self.segmentNonce),
        chain == nil || frame.previousChecksum == chain
      {
        chain = frame.checksum
        offset += SegmentedLog.frameBytes(payload: frame.payloadLength)
        isInDamagedPart = false
      } else {
        // The length of a damaged frame is unknown, so search for the next valid one.
        if !isInDamagedPart { damaged.append(offset) }
        isInDamagedPart = true
        chain = nil
        offset += 8
      }
    }
    return damaged
  }
}
