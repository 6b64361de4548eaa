// SPDX-License-Identifier: Apache-2.0

/// An item of a snapshot or a backup, parsed in place. Verifies no checksum.
package struct EncodedItem: Sendable {
  /// The first fields, which determine the position of the item.
  package enum Head: Sendable {
    case record(inode: UInt64)
    /// `part` counts the blocks in the mask: earlier items of the group have the blocks before it.
    case blocks(inode: UInt64, level: UInt8, group: UInt64, version: UInt64, mask: UInt64, part: Range<Int>)
    case session(ArraySlice<UInt8>)
    case result(session: ArraySlice<UInt8>, sequence: UInt64)
    case certificate(digest: ArraySlice<UInt8>)
    case fact(key: ArraySlice<UInt8>)
    case end(SnapshotCounts)
  }

  /// The bytes after the head. A field is empty if the item's kind does not have it.
  package struct Body: Sendable {
    /// The version and flags of a record, or the three numbers of a session.
    package let numbers: ArraySlice<UInt8>
    /// The parents of a record, or the checksums of blocks.
    package let list: ArraySlice<UInt8>
    /// The record, the owner of a session, the result, the certificate chain, or the value of a fact.
    package let value: ArraySlice<UInt8>
    /// The item up to and including the checksum of its fields; nil if that checksum is cut off.
    package let outline: ArraySlice<UInt8>?
    /// Everything after the outline.
    package let blocks: ArraySlice<UInt8>
  }

  package static let formatVersion: UInt8 = 1
  /// Maximum number of block bytes in one item. A sector is at most this large.
  package static let blockByteCountMax: Int = 1 << 20
  package static let byteCountMax: Int = Self.blockByteCountMax + 4_096
  package static let blocksPerGroup: UInt64 = 64

  package let kind: SnapshotItemKind
  package let head: Head
  private let bytes: ArraySlice<UInt8>
  private let bodyStart: Int

  package init?(_ bytes: [UInt8]) { self.init(beginning: bytes[...]) }

  /// Nil unless the bytes begin with the head of an item. They may end anywhere after it.
  package init?(beginning bytes: ArraySlice<UInt8>) {
    guard bytes.first == Self.formatVersion, let kind = bytes.dropFirst().first.flatMap(SnapshotItemKind.init)
    else { return nil }
    var fields: BinaryFieldReader = BinaryFieldReader(bytes: bytes.dropFirst(2))
    guard let head = Self.head(kind, &fields) else { return nil }
    (self.kind, self.head, self.bytes, self.bodyStart) = (kind, head, bytes, fields.bytes.startIndex)
  }

  private static func head(_ kind: SnapshotItemKind, _ fields: inout BinaryFieldReader) -> Head? {
    switch kind {
    case .record: return fields.number(8).map(Head.record)
    case .blocks:
      guard let inode = fields.number(8), let level = fields.take(1)?.first, let group = fields.number(8),
        let version = fields.number(8), let mask = fields.number(8), let skipped = fields.number(1),
        let count = fields.number(4), count > 0, skipped + count <= UInt64(mask.nonzeroBitCount)
      else { return nil }
      let part: Range<Int> = Int(skipped)..<Int(skipped + count)
      return .blocks(inode: inode, level: level, group: group, version: version, mask: mask, part: part)
    case .session: return fields.take(16).map(Head.session)
    case .result:
      guard let session = fields.take(16), let sequence = fields.number(8) else { return nil }
      return .result(session: session, sequence: sequence)
    case .certificate: return fields.take(32).map(Head.certificate)
    case .fact: return fields.counted().map(Head.fact)
    case .end: return fields.take(SnapshotCounts.encodedByteCount).flatMap(SnapshotCounts.init).map(Head.end)
    }
  }

  /// Nil if a field is cut off.
  package var body: Body? {
    var fields: BinaryFieldReader = BinaryFieldReader(bytes: self.bytes[self.bodyStart...])
    let (numbers, list, value): (ArraySlice<UInt8>?, ArraySlice<UInt8>?, ArraySlice<UInt8>?) =
      switch self.head {
      case .record: (fields.take(12), fields.counted(elementSize: 8), fields.counted())
      case .blocks(_, _, _, _, _, let part): ([], fields.take(4 * part.count), [])
      case .session: (fields.take(24), [], fields.counted())
      case .result, .certificate, .fact: ([], [], fields.counted())
      case .end: ([], [], [])
      }
    guard let numbers, let list, let value else { return nil }
    let outline: ArraySlice<UInt8>? = fields.take(8).map { self.bytes[..<$0.endIndex] }
    return Body(
      numbers: numbers, list: list, value: value, outline: outline, blocks: outline == nil ? [] : fields.bytes)
  }

  /// Whether the item has the last blocks of a group.
  package var completesGroup: Bool {
    if case .blocks(_, _, _, _, let mask, let part) = self.head {
      part.upperBound == mask.nonzeroBitCount
    } else {
      false
    }
  }

  /// The blocks with their numbers within the group; nil unless the item has blocks of this size.
  package func blocks(byteCount: Int) -> [(number: UInt64, bytes: ArraySlice<UInt8>)]? {
    guard case .blocks(_, _, _, _, let mask, let part) = self.head, let bytes = self.body?.blocks,
      bytes.count == part.count * byteCount
    else { return nil }
    var fields: BinaryFieldReader = BinaryFieldReader(bytes: bytes)
    let numbers: [UInt64] = (0..<Self.blocksPerGroup).filter { mask >> $0 & 1 == 1 }
    return numbers[part].compactMap { number in fields.take(byteCount).map { (number, $0) } }
  }

  /// Items are in ascending order of these bytes.
  package var sortKey: [UInt8] {
    switch self.head {
    case .record(let inode): Self.recordKey(inode)
    case .blocks(let inode, let level, let group, _, _, let part):
      Self.groupKey(inode, level: level, group: group) + [UInt8(clamping: part.upperBound)]
    case .session(let key), .certificate(let key), .fact(let key): [self.kind.rawValue] + key
    // Sequence numbers are ordered as signed integers.
    case .result(let session, let sequence): [self.kind.rawValue] + Array(session) + Self.bigEndian(sequence ^ 1 << 63)
    case .end: [self.kind.rawValue]
    }
  }

  package static func recordKey(_ inode: UInt64) -> [UInt8] {
    [SnapshotItemKind.record.rawValue] + self.bigEndian(inode)
  }

  /// The beginning of the keys of a group of blocks.
  package static func groupKey(_ inode: UInt64, level: UInt8, group: UInt64) -> [UInt8] {
    [SnapshotItemKind.blocks.rawValue] + self.bigEndian(inode) + [level] + self.bigEndian(group)
  }

  package static func certificateKey(_ digest: [UInt8]) -> [UInt8] { [SnapshotItemKind.certificate.rawValue] + digest }

  private static func bigEndian(_ number: UInt64) -> [UInt8] { withUnsafeBytes(of: number.bigEndian, Array.init) }
}

/// The kinds of items, in their order.
package enum SnapshotItemKind: UInt8, Sendable {
  case record = 1
  case blocks, session, result, certificate, fact, end
}
