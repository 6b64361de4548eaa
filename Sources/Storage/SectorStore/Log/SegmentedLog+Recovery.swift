// SPDX-License-Identifier: Apache-2.0

private import Glibc

extension SegmentedLog {
  /// Reads the whole log, ignores an incomplete write at its end, and makes the rest durable.
  ///
  /// Throws `damaged` for a damaged frame that is known to have been durable, unless no data is lost with it: if a
  /// later segment begins no later than the entry after `covered`, the segments before it are removed, and
  /// ``harmlessDamage`` has the damage.
  ///
  /// - Parameters:
  ///   - covered: entries through this one are stored elsewhere.
  ///   - wasClosed: whether the log was closed in order, so that the marks know its end.
  package static func open(
    at directory: String, generation: UInt64, segmentBytes: Int, covered: LogIndex = .zero,
    marks: DurabilityMarks? = nil, wasClosed: Bool = false, files: any FileLayer
  ) throws(StoreError) -> SegmentedLog {
    var log = SegmentedLog(files: files, directory: directory, generation: generation, segmentBytes: segmentBytes)
    log.marks = marks
    var segments: [(sequence: UInt64, file: any StoreFile, bytes: Int)] = []
    do throws(FileError) {
      // Make all names durable. After a failed sync, some may exist only in the kernel's memory, and would be lost
      // later.
      try files.syncDirectory(directory)
      for sequence in try log.findSegmentsAndSpares() {
        let file = try files.open(log.path(Self.segmentName(sequence)), create: false)
        segments.append((sequence, file, Int(try file.size())))
      }
    } catch {
      throw StoreError(error)
    }
    var empty = log
    do throws(StoreError) {
      try log.scanSegments(segments)
      return log
    } catch {
      guard case .damaged(let place) = error else { throw error }
      if wasClosed, let last = segments.last, let added = try empty.addSegmentIfCovered(after: last, covered) {
        segments.append((added.sequence, added.file, added.byteCount))
      }
      guard
        let first = segments.indices.dropFirst().last(where: {
          empty.isLogCompleteIfStarting(at: segments[$0], covered)
        })
      else {
        throw error
      }
      log = empty
      // If this fails because of further damage, that error is thrown.
      try log.scanSegments(Array(segments[first...]))
      log.harmlessDamage = place
      do throws(FileError) {
        for segment in segments[..<first] {
          try files.remove(log.path(Self.segmentName(segment.sequence)))
          // Sync after each removal, as when segments are recycled: the remaining segments must not have a gap.
          try files.syncDirectory(directory)
        }
      } catch {
        throw StoreError(error)
      }
      return log
    }
  }

  /// Begins a segment that makes all others dispensable, if the log had no entries after `covered`.
  private mutating func addSegmentIfCovered(
    after last: (sequence: UInt64, file: any StoreFile, bytes: Int), _ covered: LogIndex
  ) throws(StoreError) -> Segment? {
    guard let end = self.marks?.logEnd, end.sequence == last.sequence, end.lastIndex == covered else { return nil }
    do throws(FileError) {
      // The mark can be older than the end of the log.
      let bytes: [UInt8] = try last.file.readUpTo(count: last.bytes, at: 0)
      let isContinued: Bool = bytes.withUnsafeBytes { raw in
        stride(from: end.offset, to: raw.count, by: 8).contains {
          LogFrameHeader(raw, at: $0, incarnation: end.segmentNonce) != nil
        }
      }
      if isContinued { return nil }
      var next: SegmentedLog = self
      try next.addSegment(sequence: last.sequence + 1, firstIndex: covered.next)
      next.setHardState(end.hardState)
      try next.sync()
      self.spares = next.spares
      return next.segments.last
    } catch {
      throw StoreError(error)
    }
  }

  private mutating func scanSegments(
    _ segments: [(sequence: UInt64, file: any StoreFile, bytes: Int)]
  ) throws(StoreError) {
    guard let last = segments.last else { throw .damaged(.log(segment: 0, offset: 0)) }
    for segment in segments {
      let bytes: [UInt8]
      do throws(FileError) { bytes = try segment.file.readUpTo(count: segment.bytes, at: 0) } catch {
        throw StoreError(error)
      }
      try self.scanSegment(
        sequence: segment.sequence, file: segment.file, bytes: bytes, isLast: segment.sequence == last.sequence)
    }
  }

  /// Whether a log that begins with this segment is complete: all entries before it are covered, and it has the hard
  /// state, with which each segment begins. A segment without any frame may not contain the hard state yet.
  private func isLogCompleteIfStarting(
    at segment: (sequence: UInt64, file: any StoreFile, bytes: Int), _ covered: LogIndex
  ) -> Bool {
    guard let bytes = try? segment.file.readUpTo(count: segment.bytes, at: 0),
      let (header, checksum) = try? SegmentHeader.decode(bytes.prefix(64)), header.sequence == segment.sequence,
      header.clusterGeneration == self.clusterGeneration, header.firstIndex <= covered.next
    else { return false }
    let frame = bytes.withUnsafeBytes { LogFrameHeader($0, at: Self.headerBytes, incarnation: header.segmentNonce) }
    return frame?.previousChecksum == checksum
  }

  private mutating func scanSegment(
    sequence: UInt64, file: any StoreFile, bytes: [UInt8], isLast: Bool
  ) throws(StoreError) {
    if let previous = self.segments.last, previous.sequence + 1 != sequence {
      throw .damaged(.log(segment: previous.sequence + 1, offset: 0))
    }
    guard let (header, headerChecksum) = try SegmentHeader.decode(bytes.prefix(64)), header.sequence == sequence,
      header.clusterGeneration == self.clusterGeneration
    else { throw .damaged(.log(segment: sequence, offset: 0)) }
    if let previous = self.segments.last, header.firstIndex != previous.nextIndex {
      // A new segment is created only when the previous one is complete. So the end of the previous one is damaged.
      throw .damaged(.log(segment: previous.sequence, offset: UInt64(self.end)))
    }
    if !self.segments.isEmpty { self.segments[self.segments.count - 1].frameEnd = self.end }
    self.segments.append(
      Segment(
        sequence: sequence, file: file, byteCount: bytes.count, segmentNonce: header.segmentNonce,
        firstIndex: header.firstIndex, highestIndex: LogIndex(header.firstIndex.rawValue - 1)))
    self.previousChecksum = headerChecksum
    self.end = Self.headerBytes

    var batchOffset = self.end
    var hasHardState = false
    bytes.withUnsafeBytes { raw in
      while let frame = self.nextFrame(raw) {
        batchOffset = Int(frame.batchStart)
        switch frame.kind {
        case .entry:
          let tail = self.segments.count - 1
          self.segments[tail].offsets.append(UInt32(self.end))
          self.segments[tail].highestIndex = max(self.segments[tail].highestIndex, frame.index)
          self.noteTerm(frame.term)
        case .truncation:
          self.forgetEntries(from: frame.index)
          self.noteTerm(frame.term)
        case .hardState:
          let payload =
            self.end + LogFrameHeader.headerBytes..<self.end + LogFrameHeader.headerBytes + frame.payloadLength
          if let state = LogTermAndVote(encoded: Array(raw[payload])[...]) { self.noteHardState(state) }
          hasHardState = true
        }
        self.previousChecksum = frame.checksum
        self.end += Self.frameBytes(payload: frame.payloadLength)
      }
    }
    // Check earlier segments, too. If a truncation is damaged, the removed entries reappear, and their number can match
    // the first index of the next segment.
    if bytes.withUnsafeBytes({ self.laterFrameProvesDurable(at: self.end, $0) }) {
      throw .damaged(.log(segment: sequence, offset: UInt64(self.end)))
    }
    guard isLast else { return }
    self.mayHaveLostEnd =
      self.marks?.logEnd == nil && LogRemains.hasFrames(from: self.end, in: bytes, header.segmentNonce)
    if let mark = self.marks?.logEnd, (sequence, self.end) < (mark.sequence, mark.offset) {
      throw .damaged(.log(segment: sequence, offset: UInt64(self.end)))
    }
    do throws(FileError) {
      // The previous process may have ended after a failed sync. These bytes can then be in the kernel's memory, marked
      // as clean, but not on the disk. Writing them again marks them as dirty, so that the sync covers them.
      if batchOffset < self.end { try file.writeAll(Array(bytes[batchOffset..<self.end]), at: UInt64(batchOffset)) }
      try file.sync()
      // A crash can come between the creation of a segment and its first write. The hard state is then only in earlier
      // segments, and would be lost with them.
      if !hasHardState, self.hardState != LogTermAndVote() {
        try self.ensureSpace(byteCount: Self.hardStateBytes)
        self.setHardState(self.hardState)
        try self.sync()
      }
    } catch {
      throw StoreError(error)
    }
  }

  /// The frame at `end`; nil at the end of the log.
  private func nextFrame(_ bytes: UnsafeRawBufferPointer) -> LogFrameHeader? {
    let tail = self.segments[self.segments.count - 1]
    guard let frame = LogFrameHeader(bytes, at: self.end, incarnation: tail.segmentNonce),
      frame.previousChecksum == self.previousChecksum
    else {
      return nil
    }
    return frame.kind != .entry || frame.index == tail.nextIndex ? frame : nil
  }

  /// Whether a later frame proves that the frame at this offset was written completely.
  private func laterFrameProvesDurable(at offset: Int, _ bytes: UnsafeRawBufferPointer) -> Bool {
    let segmentNonce = self.segments[self.segments.count - 1].segmentNonce
    var later = offset + 8
    while later + LogFrameHeader.headerBytes <= bytes.count {
      // Most of a segment was never written. A frame can begin in these zeros only if its segment nonce, 24 bytes on,
      // lies behind them.
      if segmentNonce != 0, Self.isZeroPage(bytes, from: later) {
        later += Self.zeroPageBytes - 24
        continue
      }
      // Compare the nonce first: this is cheap and almost never matches.
      if bytes.loadUnaligned(fromByteOffset: later + 24, as: UInt64.self).littleEndian == segmentNonce,
        let frame = LogFrameHeader(bytes, at: later, incarnation: segmentNonce), Int(frame.batchStart) > offset
      {
        return true
      }
      later += 8
    }
    return false
  }

  private static let zeroPageBytes = 4_096

  /// Whether `zeroPageBytes` bytes exist from `start` on, and are all zero.
  private static func isZeroPage(_ bytes: UnsafeRawBufferPointer, from start: Int) -> Bool {
    guard let base = bytes.baseAddress, start + self.zeroPageBytes <= bytes.count, bytes[start] == 0 else {
      return false
    }
    // The first byte is zero, and each byte equals the one before it.
    return memcmp(base + start, base + start + 1, self.zeroPageBytes - 1) == 0
  }

  /// Sorts the directory's entries into segments and spares.
  private mutating func findSegmentsAndSpares() throws(FileError) -> [UInt64] {
    var sequences: [UInt64] = []
    var isAnyRemoved = false
    for name in try self.files.list(self.directory) {
      if Self.isSpare(name) {
        if try self.files.open(self.path(name), create: false).size() == UInt64(self.segmentBytes) {
          self.spares.append(name)
        } else {
          try self.files.remove(self.path(name))
          isAnyRemoved = true
        }
      } else if name.hasSuffix(".log"), let sequence = UInt64(name.dropLast(4)) {
        sequences.append(sequence)
      }
    }
    // The names are used again. If a removal were lost, the file could reappear under one of them.
    if isAnyRemoved { try self.files.syncDirectory(self.directory) }
    return sequences.sorted()
  }
}
