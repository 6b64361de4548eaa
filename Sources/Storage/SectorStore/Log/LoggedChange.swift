// SPDX-License-Identifier: Apache-2.0

/// A change as stored in the log. The entry names the slots of the blocks.
///
/// If a change has few bytes of blocks, the entry contains them, too. The sync of the log then makes the change
/// durable. The blocks are written to their slots before the change is applied, and synced before the next checkpoint.
/// Larger blocks are written to their slots before the entry is logged, so that they are written only once.
struct LoggedChange: Sendable {
  var conditions: [Change.Condition] = []
  var records: [RecordChange] = []
  var blocks: [BlockPlacement] = []
  var truncations: [Change.Truncation] = []
  var sessionsOpened: [Change.SessionOpening] = []
  var operations: [Change.Operation] = []
  var certificates: [Change.Certificate] = []
  var facts: [Change.Fact] = []
  var callerData: [UInt8] = []
  /// The bytes of each of `blocks`, if they are in the entry; empty if they are already in the slots.
  var inlinedBlockBytes: [ArraySlice<UInt8>] = []

  /// Consecutive blocks and their slots.
  struct BlockPlacement: Sendable {
    var inode: UInt64
    var level: UInt8
    var index: UInt64
    var runs: [SlotRun]
    var checksums: [UInt32]
  }

  /// Version 1 had no conditions, because they were checked before logging.
  private static let version: UInt8 = 2
  /// Version 2 with the bytes of the blocks at the end.
  private static let versionInlined: UInt8 = 3

  /// Maximum number of block bytes in an entry. Up to this size, logging them is cheaper than another sync.
  static let inlinedBytesMax = 64 << 10

  /// Whether the entry of a change contains the bytes of its blocks.
  static func inlinesBlocks(_ change: Change, _ configuration: StoreConfiguration) -> Bool {
    let blockBytes = QueuedWork.blockBytes(change)
    guard blockBytes > 0, blockBytes <= self.inlinedBytesMax else { return false }
    let payloadMax = SegmentedLog.payloadBytesMax(segmentBytes: configuration.logSegmentBytes)
    return self.byteCountMaxWithoutBlocks(of: change) + blockBytes + change.blocks.count * 4 <= payloadMax
  }

  init(_ change: Change, blocks: [BlockPlacement]) {
    self.conditions = change.conditions
    self.records = change.records
    self.blocks = blocks
    self.truncations = change.truncations
    self.sessionsOpened = change.sessionsOpened
    self.operations = change.operations
    self.certificates = change.certificates
    self.facts = change.facts
    self.callerData = change.callerData
  }

  /// Upper bound for the size of the change in the log, without the bytes of its blocks.
  static func byteCountMaxWithoutBlocks(of change: Change) -> Int {
    var count = 64 + change.callerData.count + change.conditions.count * 49
    for record in change.records {
      count += 48
      if case .put(let record) = record { count += record.bytes.count + record.parents.count * 8 }
    }
    // The worst case: each block is a run of its own.
    for block in change.blocks { count += 32 + block.count * 16 }
    for truncation in change.truncations { count += 16 + truncation.keptCounts.count * 8 }
    for opening in change.sessionsOpened { count += 32 + opening.owner.count }
    for operation in change.operations { count += 32 + operation.result.count }
    for certificate in change.certificates { count += 40 + certificate.bytes.count }
    for fact in change.facts { count += 16 + fact.key.utf8.count + fact.value.count }
    return count
  }

  func encoded() -> [UInt8] {
    var writer = ByteWriter()
    // Enough for nearly every change, so that the buffer need not grow.
    var byteCount = self.inlinedBlockBytes.reduce(1_024) { $0 + $1.count }
    for case .put(let record) in self.records { byteCount += record.bytes.count }
    writer.bytes.reserveCapacity(byteCount)
    self.encode(to: &writer)
    return writer.bytes
  }

  func encode(to writer: inout ByteWriter) {
    writer.append(self.inlinedBlockBytes.isEmpty ? Self.version : Self.versionInlined)
    writer.append(UInt32(self.conditions.count))
    for condition in self.conditions { Self.append(condition, to: &writer) }
    writer.append(UInt32(self.records.count))
    for record in self.records { Self.append(record, to: &writer) }
    writer.append(UInt32(self.blocks.count))
    for block in self.blocks { Self.append(block, to: &writer) }
    writer.append(UInt32(self.truncations.count))
    for truncation in self.truncations {
      writer.append(truncation.inode)
      writer.append(UInt32(truncation.keptCounts.count))
      for count in truncation.keptCounts { writer.append(count) }
    }
    writer.append(UInt32(self.sessionsOpened.count))
    for opening in self.sessionsOpened {
      writer.append(opening.session)
      writer.append(opening.openedAt)
      writer.append(counted: opening.owner)
    }
    writer.append(UInt32(self.operations.count))
    for operation in self.operations {
      writer.append(operation.session)
      writer.append(operation.sequence)
      writer.append(counted: operation.result)
    }
    writer.append(UInt32(self.certificates.count))
    for certificate in self.certificates {
      writer.append(certificate.digest)
      writer.append(counted: certificate.bytes)
    }
    writer.append(UInt32(self.facts.count))
    for fact in self.facts {
      writer.append(counted: fact.key.utf8)
      writer.append(counted: fact.value)
    }
    writer.append(counted: self.callerData)
    for bytes in self.inlinedBlockBytes { writer.append(counted: bytes) }
  }

  /// Decodes a change; nil if the bytes are not a valid encoding.
  init?(encoded bytes: [UInt8]) {
    var reader = ByteReader(bytes)
    self.init(rest: &reader)
  }

  /// Reads all remaining bytes of the reader.
  init?(rest reader: inout ByteReader) {
    do throws(ByteReader.Malformed) {
      let version: UInt8 = try reader.read()
      guard version >= 1, version <= Self.versionInlined else { return nil }
      if version > 1 {
        for _ in 0..<(try reader.readCount(itemSize: 9)) { self.conditions.append(try Self.condition(&reader)) }
      }
      for _ in 0..<(try reader.readCount(itemSize: 9)) { self.records.append(try Self.record(&reader)) }
      for _ in 0..<(try reader.readCount(itemSize: 25)) { self.blocks.append(try Self.blockPlacement(&reader)) }
      for _ in 0..<(try reader.readCount(itemSize: 12)) {
        let inode: UInt64 = try reader.read()
        var counts: [UInt64] = []
        for _ in 0..<(try reader.readCount(itemSize: 8)) { counts.append(try reader.read()) }
        self.truncations.append(.init(inode: inode, keptCounts: counts))
      }
      for _ in 0..<(try reader.readCount(itemSize: 28)) {
        let session = try reader.readSession()
        let openedAt: Int64 = try reader.read()
        self.sessionsOpened.append(.init(session: session, owner: try reader.readCounted(), openedAt: openedAt))
      }
      for _ in 0..<(try reader.readCount(itemSize: 28)) {
        let session = try reader.readSession()
        let sequence: UInt64 = try reader.read()
        self.operations.append(.init(session: session, sequence: sequence, result: try reader.readCounted()))
      }
      for _ in 0..<(try reader.readCount(itemSize: 36)) {
        let digest = try reader.readDigest()
        self.certificates.append(.init(digest: digest, bytes: try reader.readCounted()))
      }
      for _ in 0..<(try reader.readCount(itemSize: 8)) {
        let key = String(decoding: try reader.readCounted(), as: UTF8.self)
        self.facts.append(.init(key: key, value: try reader.readCounted()))
      }
      self.callerData = try reader.readCounted()
      if version == Self.versionInlined {
        // An entry without blocks must use the previous version.
        guard !self.blocks.isEmpty else { return nil }
        for _ in self.blocks { self.inlinedBlockBytes.append(try reader.readCounted()[...]) }
      }
      guard reader.isAtEnd else { return nil }
    } catch {
      return nil
    }
  }

  private static func append(_ condition: Change.Condition, to writer: inout ByteWriter) {
    writer.append(condition.inode)
    writer.append(UInt8(condition.version == nil ? 0 : 1) | UInt8(condition.digest == nil ? 0 : 2))
    if let version = condition.version { writer.append(version) }
    if let digest = condition.digest { writer.append(digest) }
  }

  private static func condition(_ reader: inout ByteReader) throws(ByteReader.Malformed) -> Change.Condition {
    let inode: UInt64 = try reader.read()
    let flags: UInt8 = try reader.read()
    guard flags <= 3 else { throw ByteReader.Malformed() }
    let version: UInt64? = flags & 1 == 0 ? nil : try reader.read()
    let digest: Digest? = flags & 2 == 0 ? nil : try reader.readDigest()
    return .init(inode: inode, version: version, digest: digest)
  }

  private static func append(_ change: RecordChange, to writer: inout ByteWriter) {
    switch change {
    case .put(let record):
      writer.append(UInt8(1))
      writer.append(record)
    case .remove(let inode):
      writer.append(UInt8(2))
      writer.append(inode)
    }
  }

  private static func record(_ reader: inout ByteReader) throws(ByteReader.Malformed) -> RecordChange {
    switch try reader.read(UInt8.self) {
    case 1: return .put(try reader.readRecord())
    case 2: return .remove(inode: try reader.read())
    default: throw ByteReader.Malformed()
    }
  }

  private static func append(_ blocks: BlockPlacement, to writer: inout ByteWriter) {
    writer.append(blocks.inode)
    writer.append(blocks.level)
    writer.append(blocks.index)
    writer.append(UInt32(blocks.runs.count))
    for run in blocks.runs {
      writer.append(run.first)
      writer.append(UInt32(run.count))
    }
    writer.append(UInt32(blocks.checksums.count))
    for checksum in blocks.checksums { writer.append(checksum) }
  }

  private static func blockPlacement(_ reader: inout ByteReader) throws(ByteReader.Malformed) -> BlockPlacement {
    let inode: UInt64 = try reader.read()
    let level: UInt8 = try reader.read()
    let index: UInt64 = try reader.read()
    var runs: [SlotRun] = []
    var slotCount = 0
    for _ in 0..<(try reader.readCount(itemSize: 12)) {
      let first: UInt64 = try reader.read()
      let run = SlotRun(first: first, count: Int(try reader.read(UInt32.self)))
      runs.append(run)
      slotCount += run.count
    }
    var checksums: [UInt32] = []
    for _ in 0..<(try reader.readCount(itemSize: 4)) { checksums.append(try reader.read()) }
    guard slotCount == checksums.count else { throw ByteReader.Malformed() }
    return BlockPlacement(inode: inode, level: level, index: index, runs: runs, checksums: checksums)
  }
}
