// SPDX-License-Identifier: Apache-2.0

internal import Trust

/// Finds the ``RecordSummary`` of an ordinary record in place, without building the record or hashing its parts.
///
/// It accepts only records that ``InodeRecord/init(serialized:)`` accepts, because digests of backups depend on whether
/// a record is valid. So a new check in that parser must be added here, too. The numbers are those of `inode.proto`.
///
/// It leaves these records to the parser: invalid ones, those with unknown or reordered fields, credentials, and those
/// with a share, a sole authority, a pending mark, an entry copy, or a `FileTime` message.
struct RecordScanner {
  let bytes: [UInt8]

  /// The file and the version of a record, which its parts must agree with.
  private struct Header {
    let file: FileID
    let version: UInt64
  }

  /// Nil if the parser must decide.
  var summary: RecordSummary? {
    var fields: OrderedFields = OrderedFields(index: 0, end: self.bytes.count)
    guard let file = self.fileID(fields.message(1, in: self.bytes)), let version = fields.number(2, in: self.bytes),
      version <= UInt64(Int64.max)
    else { return nil }
    let header: Header = Header(file: file, version: version)
    guard let content = self.part(fields.message(3, in: self.bytes), of: header).flatMap(self.content),
      let type = self.part(fields.message(4, in: self.bytes), of: header).flatMap(self.fileType),
      let linkCount = self.part(fields.message(5, in: self.bytes), of: header).flatMap(self.linkCount),
      fields.message(6, in: self.bytes).map(self.isAcceptance) ?? true, fields.isAtEnd
    else { return nil }
    return RecordSummary(content: content, type: type, linkCount: linkCount)
  }

  // MARK: Parts

  /// Checks a `SignedPart`, and returns the fields of its body that follow the file and the version.
  private func part(_ message: OrderedFields?, of header: Header) -> OrderedFields? {
    guard var signed = message, var body = signed.message(1, in: self.bytes),
      body.end - body.index <= RecordLimits.partByteCountMax, self.isSignature(signed.message(2, in: self.bytes)),
      signed.range(3, in: self.bytes)?.count == Digest32.byteCount, signed.isAtEnd,
      self.fileID(body.message(1, in: self.bytes)) == header.file, let version = body.number(2, in: self.bytes),
      version > 0, version <= header.version
    else { return nil }
    return body
  }

  private func content(_ part: OrderedFields) -> RecordSummary.Content? {
    var fields: OrderedFields = part
    let size: UInt64 = fields.number(3, in: self.bytes) ?? 0
    guard size <= TreeShape.fileByteCountMax,
      let sectorSize = fields.number(4, in: self.bytes).map(Int.init(clamping:)),
      RecordLimits.sectorSizes.contains(sectorSize), let id = fields.range(5, in: self.bytes), id.count == 16,
      Self.isEpoch(fields.number(6, in: self.bytes))
    else { return nil }
    let leaves: Range<Int> = fields.range(7, in: self.bytes) ?? 0..<0
    let root: Range<Int> = fields.range(8, in: self.bytes) ?? 0..<0
    let levels: UInt64 = fields.number(9, in: self.bytes) ?? 0
    let inlineByteCount: Int = fields.range(10, in: self.bytes)?.count ?? 0
    let sectorCount: UInt64 = inlineByteCount > 0 ? 0 : TreeShape.sectorCount(byteCount: size, sectorSize: sectorSize)
    fields.skipNumbers(11...11, in: self.bytes)
    guard inlineByteCount <= RecordLimits.inlineContentByteCountMax,
      levels == TreeShape.levels(sectorCount: sectorCount),
      leaves.count == (levels == 0 ? Int(sectorCount) * Leaf.byteCount : 0),
      root.count == (levels == 0 ? 0 : Digest32.byteCount), let sectorMask = self.sectorMask(of: leaves),
      fields.range(12, in: self.bytes).map(self.isPath) ?? true
    else { return nil }
    fields.skipNumbers(13...13, in: self.bytes)
    guard self.skipAll(14, in: &fields, countMax: RecordLimits.earlierKeysMax, self.isEarlierKey) else { return nil }
    fields.skipNumbers(15...15, in: self.bytes)
    fields.skipNumbers(17...17, in: self.bytes)
    let holeCount: UInt64 = fields.number(18, in: self.bytes) ?? 0
    fields.skipNumbers(19...19, in: self.bytes)
    _ = fields.range(20, in: self.bytes)
    fields.skipNumbers(21...21, in: self.bytes)
    guard fields.isAtEnd else { return nil }
    return RecordSummary.Content(
      id: Array(self.bytes[id]), storedSectorCount: sectorCount - min(holeCount, sectorCount), treeLevels: Int(levels),
      sectorMask: sectorMask, hasTreeNodes: self.bytes[root].contains { $0 != 0 })
  }

  private func fileType(_ attributes: OrderedFields) -> FileType? {
    var fields: OrderedFields = attributes
    guard let type = fields.number(3, in: self.bytes).flatMap(UInt8.init(exactly:)).flatMap(FileType.init(rawValue:)),
      type != .credential, fields.number(4, in: self.bytes) ?? 0 <= Mode.rawValueMax,
      self.isPath(fields.range(5, in: self.bytes)), self.isPath(fields.range(6, in: self.bytes)),
      self.skipAll(7, in: &fields, countMax: RecordLimits.accessEntriesMax, self.isAccessEntry),
      self.skipAll(8, in: &fields, countMax: RecordLimits.readcapsMax, self.isReadcap)
    else { return nil }
    fields.skipNumbers(9...13, in: self.bytes)
    guard fields.range(14, in: self.bytes).map(self.isPath) ?? true else { return nil }
    fields.skipNumbers(15...16, in: self.bytes)
    let extendedByteCount: Int = fields.range(17, in: self.bytes)?.count ?? 0
    return extendedByteCount <= RecordLimits.extendedAttributesByteCountMax && fields.isAtEnd ? type : nil
  }

  private func linkCount(_ links: OrderedFields) -> UInt32? {
    var fields: OrderedFields = links
    let count: UInt64 = fields.number(3, in: self.bytes) ?? 0
    guard self.skipAll(4, in: &fields, countMax: RecordLimits.nameCountMax, { self.fileID($0) != nil }),
      fields.range(6, in: self.bytes).map(self.isPath) ?? true
    else { return nil }
    fields.skipNumbers(7...7, in: self.bytes)
    fields.skipFixed64(14, in: self.bytes)
    fields.skipFixed64(15, in: self.bytes)
    return fields.isAtEnd ? UInt32(exactly: count) : nil
  }

  // MARK: Fields

  /// Reads a repeated message. Returns false if an element is invalid, or if there are too many.
  private func skipAll(
    _ field: Int, in fields: inout OrderedFields, countMax: Int, _ isValid: (OrderedFields) -> Bool
  ) -> Bool {
    var count: Int = 0
    while let element = fields.message(field, in: self.bytes) {
      count += 1
      guard count <= countMax, isValid(element) else { return false }
    }
    return true
  }

  private func sectorMask(of leaves: Range<Int>) -> UInt8? {
    var mask: UInt8 = 0
    for (number, start) in stride(from: leaves.lowerBound, to: leaves.upperBound, by: Leaf.byteCount).enumerated() {
      guard let leaf = try? Leaf(encoded: self.bytes[start..<start + Leaf.byteCount]) else { return nil }
      if !leaf.isHole { mask |= 1 << number }
    }
    return mask
  }

  private func fileID(_ message: OrderedFields?) -> FileID? {
    message.flatMap { FileID(fields: $0, in: self.bytes) }
  }

  private static func isEpoch(_ number: UInt64?) -> Bool { number.map { $0 > 0 && $0 <= UInt32.max } ?? false }

  private func isPath(_ range: Range<Int>?) -> Bool {
    guard let range else { return false }
    let text: ArraySlice<UInt8> = self.bytes[range]
    // Validating UTF-8 takes several times as long as the rest, and most paths are ASCII.
    return text.allSatisfy { $0 < 0x80 }
      ? (try? TreePath(parsing: String(decoding: text, as: UTF8.self))) != nil
      : (try? TreePath(parsing: Array(text))) != nil
  }

  private func isSignature(_ message: OrderedFields?) -> Bool {
    guard var fields = message, let encoded = fields.range(1, in: self.bytes) else { return false }
    return fields.isAtEnd && BatchSignature.isWellFormed(self.bytes[encoded])
  }

  private func isAcceptance(_ message: OrderedFields) -> Bool {
    var fields: OrderedFields = message
    guard self.isSignature(fields.message(1, in: self.bytes)),
      fields.range(2, in: self.bytes)?.count == Digest32.byteCount
    else { return false }
    fields.skipNumbers(3...3, in: self.bytes)
    return fields.isAtEnd
  }

  private func isEarlierKey(_ message: OrderedFields) -> Bool {
    var fields: OrderedFields = message
    return fields.number(1, in: self.bytes) != nil && fields.range(2, in: self.bytes) != nil && fields.isAtEnd
  }

  private func isAccessEntry(_ message: OrderedFields) -> Bool {
    var fields: OrderedFields = message
    guard self.isPath(fields.range(1, in: self.bytes)) else { return false }
    fields.skipNumbers(2...2, in: self.bytes)
    return fields.number(3, in: self.bytes) ?? 0 <= 7 && fields.isAtEnd
  }

  private func isReadcap(_ message: OrderedFields) -> Bool {
    var fields: OrderedFields = message
    guard self.isPath(fields.range(1, in: self.bytes)), fields.range(2, in: self.bytes)?.count == Digest32.byteCount,
      Self.isEpoch(fields.number(3, in: self.bytes)),
      fields.range(4, in: self.bytes)?.count ?? 0 <= RecordLimits.readcapSealedKeyByteCountMax,
      fields.range(5, in: self.bytes)?.count ?? 0 <= RecordLimits.readcapPublicKeyByteCountMax
    else { return false }
    return fields.isAtEnd
  }
}
