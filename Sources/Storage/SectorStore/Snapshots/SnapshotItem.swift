// SPDX-License-Identifier: Apache-2.0

package import SnapshotItems

/// A piece of a ``StoreSnapshot``. All items in order, ending with ``end(_:)``, contain a whole store.
package enum SnapshotItem: Hashable, Sendable {
  case record(StoredRecord)
  case blocks(SnapshotBlocks)
  case session(SessionID, SessionHeader)
  case result(SessionID, sequence: UInt64, bytes: [UInt8])
  case certificate(Digest, bytes: [UInt8])
  case fact(key: String, value: [UInt8])
  /// The last item, with the number of rows of each kind.
  case end(SnapshotCounts)

  /// Maximum size of an encoded item.
  package static let encodedBytesMax: Int = EncodedItem.byteCountMax
  static let blockBytesMax: Int = EncodedItem.blockByteCountMax

  /// The position of the item in its snapshot. Reading continues after it.
  package var cursor: SnapshotCursor {
    switch self {
    case .record(let record): .record(record.inode)
    case .blocks(let blocks): .blocks(blocks.key, covered: blocks.earlierGroupBlockCount + blocks.checksums.count)
    case .session(let session, _): .session(session)
    case .result(let session, let sequence, _): .result(session, sequence: sequence)
    case .certificate(let digest, _): .certificate(digest)
    case .fact(let key, _): .fact(key)
    case .end: .end
    }
  }
}

/// Blocks of one group, without holes: all of them, or a part if they are too large for one item.
package struct SnapshotBlocks: Hashable, Sendable {
  package var key: BlockGroupKey
  /// The version of the inode that last changed a block of the group.
  package var lastChangeVersion: UInt64
  /// One bit for each position in the group, lowest first: 1 if the block is not a hole. Includes blocks of other
  /// items.
  package var presentBlockMask: UInt64
  /// Number of blocks in ``presentBlockMask`` that earlier items contained.
  package var earlierGroupBlockCount: Int
  /// The sender's checksum of each block in this item.
  package var checksums: [UInt32]
  /// The blocks one after the other.
  package var bytes: [UInt8]

  package init(
    key: BlockGroupKey, version: UInt64, mask: UInt64, skipped: Int, checksums: [UInt32], bytes: [UInt8]
  ) {
    self.key = key
    self.lastChangeVersion = version
    self.presentBlockMask = mask
    self.earlierGroupBlockCount = skipped
    self.checksums = checksums
    self.bytes = bytes
  }

  var isLast: Bool { self.earlierGroupBlockCount + self.checksums.count == self.presentBlockMask.nonzeroBitCount }
}

extension SnapshotCounts {
  mutating func count(_ item: SnapshotItem) {
    if case .blocks(let blocks) = item, !blocks.isLast { return }
    self.countRow(item.cursor.kind)
  }
}

/// A position in a snapshot, behind one of its items. It is valid for all snapshots of the same log index.
package enum SnapshotCursor: Hashable, Comparable, Sendable {
  case record(UInt64)
  /// In a group, behind this many of its blocks, not counting holes.
  case blocks(BlockGroupKey, covered: Int)
  case session(SessionID)
  case result(SessionID, sequence: UInt64)
  case certificate(Digest)
  case fact(String)
  case end

  package var kind: SnapshotItemKind {
    switch self {
    case .record: .record
    case .blocks: .blocks
    case .session: .session
    case .result: .result
    case .certificate: .certificate
    case .fact: .fact
    case .end: .end
    }
  }

  /// A big-endian encoding, sorted like the cursors, and like the rows in SQLite, where sequence numbers are signed.
  package func encoded() -> [UInt8] {
    var writer = ByteWriter()
    writer.append(self.kind.rawValue)
    switch self {
    case .record(let inode): writer.append(inode.byteSwapped)
    case .blocks(let key, let covered):
      writer.append(key.inode.byteSwapped)
      writer.append(key.level)
      writer.append(key.group.byteSwapped)
      writer.append(UInt8(clamping: covered))
    case .session(let session): writer.append(session)
    case .result(let session, let sequence):
      writer.append(session)
      writer.append((sequence ^ 1 << 63).byteSwapped)
    case .certificate(let digest): writer.append(digest)
    case .fact(let key): writer.append(raw: key.utf8)
    case .end: break
    }
    return writer.bytes
  }

  /// Nil if the bytes are not a valid encoding.
  package init?(encoded: [UInt8]) {
    var reader = ByteReader(encoded)
    do throws(ByteReader.Malformed) {
      guard let kind = SnapshotItemKind(rawValue: try reader.read()) else { return nil }
      switch kind {
      case .record: self = .record((try reader.read(UInt64.self)).byteSwapped)
      case .blocks:
        let key = BlockGroupKey(
          inode: (try reader.read(UInt64.self)).byteSwapped, level: try reader.read(),
          group: (try reader.read(UInt64.self)).byteSwapped)
        let covered: UInt8 = try reader.read()
        guard covered > 0, covered <= BlockGroup.blockCountMax else { return nil }
        self = .blocks(key, covered: Int(covered))
      case .session: self = .session(try reader.readSession())
      case .result:
        self = .result(try reader.readSession(), sequence: (try reader.read(UInt64.self)).byteSwapped ^ 1 << 63)
      case .certificate: self = .certificate(try reader.readDigest())
      case .fact:
        guard let key = String(validating: try reader.readRaw(reader.remaining), as: UTF8.self),
          key.utf8.count <= StoreConfiguration.factKeyBytesMax
        else { return nil }
        self = .fact(key)
      case .end: self = .end
      }
      guard reader.isAtEnd else { return nil }
    } catch {
      return nil
    }
  }

  package static func < (left: SnapshotCursor, right: SnapshotCursor) -> Bool {
    left.encoded().lexicographicallyPrecedes(right.encoded())
  }
}

// MARK: Encoding

extension SnapshotItem {
  /// Version, kind, fields, a checksum over these, and last the bytes of blocks, which have their own checksums.
  package func encoded() -> [UInt8] {
    var writer = ByteWriter()
    writer.append(EncodedItem.formatVersion)
    writer.append(self.cursor.kind.rawValue)
    var blockBytes: [UInt8] = []
    switch self {
    case .record(let record): writer.append(record)
    case .blocks(let blocks):
      writer.bytes.reserveCapacity(blocks.bytes.count + 512)
      writer.append(blocks.key.inode)
      writer.append(blocks.key.level)
      writer.append(blocks.key.group)
      writer.append(blocks.lastChangeVersion)
      writer.append(blocks.presentBlockMask)
      writer.append(UInt8(clamping: blocks.earlierGroupBlockCount))
      writer.append(UInt32(blocks.checksums.count))
      for checksum in blocks.checksums { writer.append(checksum) }
      blockBytes = blocks.bytes
    case .session(let session, let header):
      writer.append(session)
      writer.append(header.openedAt)
      writer.append(header.highestSequence)
      writer.append(header.lastUsed.rawValue)
      writer.append(counted: header.owner)
    case .result(let session, let sequence, let bytes):
      writer.append(session)
      writer.append(sequence)
      writer.append(counted: bytes)
    case .certificate(let digest, let bytes):
      writer.append(digest)
      writer.append(counted: bytes)
    case .fact(let key, let value):
      writer.append(counted: key.utf8)
      writer.append(counted: value)
    case .end(let counts):
      writer.append(counts)
    }
    writer.append(Checksum.of(writer.bytes))
    writer.append(raw: blockBytes)
    return writer.bytes
  }

  /// Decodes an item; nil if any part is invalid, including length and checksum. The checksums of blocks are not
  /// verified here but by ``StoreFromSnapshotBuilder``, which knows the size of a block.
  package init?(encoded: [UInt8]) {
    guard encoded.count <= Self.encodedBytesMax, let parsed = EncodedItem(encoded), let body = parsed.body,
      body.verifiedOutline != nil, parsed.kind == .blocks || body.blocks.isEmpty,
      let item = try? Self.item(parsed.head, body), item.isWithinLimits
    else { return nil }
    self = item
  }

  private static func item(
    _ head: EncodedItem.Head, _ body: EncodedItem.Body
  ) throws(ByteReader.Malformed) -> SnapshotItem? {
    var (numbers, list): (ByteReader, ByteReader) = (ByteReader(body.numbers), ByteReader(body.list))
    let value: [UInt8] = Array(body.value)
    switch head {
    case .record(let inode):
      var record = StoredRecord(
        inode: inode, version: try numbers.read(), bytes: value, flags: RecordFlags(rawValue: try numbers.read()))
      while !list.isAtEnd { record.parents.append(try list.read()) }
      return .record(record)
    case .blocks(let inode, let level, let group, let version, let mask, let part):
      var blocks = SnapshotBlocks(
        key: BlockGroupKey(inode: inode, level: level, group: group), version: version, mask: mask,
        skipped: part.lowerBound, checksums: [], bytes: Array(body.blocks))
      while !list.isAtEnd { blocks.checksums.append(try list.read()) }
      return .blocks(blocks)
    case .session(let id):
      let header = SessionHeader(
        owner: value, openedAt: try numbers.read(), highest: try numbers.read(), lastUsed: LogIndex(try numbers.read()))
      return SessionID(Array(id)).map { .session($0, header) }
    case .result(let id, let sequence):
      return SessionID(Array(id)).map { .result($0, sequence: sequence, bytes: value) }
    case .certificate(let digest): return Digest(Array(digest)).map { .certificate($0, bytes: value) }
    case .fact(let key): return String(validating: key, as: UTF8.self).map { .fact(key: $0, value: value) }
    case .end(let counts): return .end(counts)
    }
  }

  /// Whether the item respects the limits that hold for all stores and for ``Change``.
  var isWithinLimits: Bool {
    func isInode(_ inode: UInt64) -> Bool { inode > 0 && inode <= UInt64(Int64.max) }
    switch self {
    case .record(let record):
      return isInode(record.inode) && record.version <= UInt64(Int64.max)
        && record.bytes.count <= StoreConfiguration.recordBytesMax
        && record.parents.count <= StoreConfiguration.parentCountMax
    case .blocks(let blocks):
      return isInode(blocks.key.inode) && blocks.key.group < StoreConfiguration.blockIndexMax >> 6
        && blocks.lastChangeVersion <= UInt64(Int64.max) && !blocks.checksums.isEmpty
        && blocks.earlierGroupBlockCount >= 0
        && blocks.earlierGroupBlockCount + blocks.checksums.count <= blocks.presentBlockMask.nonzeroBitCount
        && blocks.bytes.count <= Self.blockBytesMax && blocks.bytes.count % blocks.checksums.count == 0
    case .session(_, let header): return header.owner.count <= StoreConfiguration.sessionOwnerBytesMax
    case .result(_, let sequence, let bytes):
      return sequence > 0 && bytes.count <= StoreConfiguration.operationResultBytesMax
    case .certificate(_, let bytes): return bytes.count <= StoreConfiguration.recordBytesMax
    case .fact(let key, let value):
      return key.utf8.count <= StoreConfiguration.factKeyBytesMax && value.count <= StoreConfiguration.recordBytesMax
    case .end: return true
    }
  }

  /// Approximate size of the encoded item.
  var byteCount: Int {
    switch self {
    case .record(let record): record.bytes.count + record.parents.count * 8 + 48
    case .blocks(let blocks): blocks.bytes.count + blocks.checksums.count * 4 + 56
    case .session(_, let header): header.owner.count + 64
    case .result(_, _, let bytes): bytes.count + 48
    case .certificate(_, let bytes): bytes.count + 48
    case .fact(let key, let value): key.utf8.count + value.count + 24
    case .end: 64
    }
  }
}

extension EncodedItem.Body {
  /// The outline, if its checksum matches.
  package var verifiedOutline: ArraySlice<UInt8>? {
    guard let outline = self.outline else { return nil }
    var stated: BinaryFieldReader = BinaryFieldReader(bytes: outline.suffix(8))
    let checksum: UInt64 = outline.dropLast(8).withUnsafeBytes { Checksum.of($0) }
    return stated.number(8) == checksum ? outline : nil
  }
}

extension ByteWriter {
  /// The log and snapshots both store a record in this form.
  mutating func append(_ record: StoredRecord) {
    self.append(record.inode)
    self.append(record.version)
    self.append(record.flags.rawValue)
    self.append(UInt32(record.parents.count))
    for parent in record.parents { self.append(parent) }
    self.append(counted: record.bytes)
  }

  mutating func append(_ counts: SnapshotCounts) {
    for count in counts.all { self.append(count) }
  }
}

extension ByteReader {
  mutating func readRecord() throws(Malformed) -> StoredRecord {
    var record = StoredRecord(inode: try self.read(), version: try self.read(), bytes: [])
    record.flags = RecordFlags(rawValue: try self.read())
    for _ in 0..<(try self.readCount(itemSize: 8)) { record.parents.append(try self.read()) }
    record.bytes = try self.readCounted()
    return record
  }

  mutating func readCounts() throws(Malformed) -> SnapshotCounts {
    let bytes: [UInt8] = try self.readRaw(SnapshotCounts.encodedByteCount)
    guard let counts = SnapshotCounts(encoded: bytes[...]) else { throw Malformed() }
    return counts
  }
}
