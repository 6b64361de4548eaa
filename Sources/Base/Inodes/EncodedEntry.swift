// SPDX-License-Identifier: Apache-2.0

internal import Trust

/// A valid `StoredEntry` within the bytes of a leaf. Finding and checking one needs no allocations for most names.
///
/// Only the encoding that SwiftProtobuf writes is known here: the fields in the order of their numbers, and no unknown
/// ones. Bytes that are accepted have the same meaning as for ``DirectorySector/entry(_:)``.
struct EncodedEntry {
  let name: Range<Int>
  /// The index behind the last byte.
  let end: Int
  /// The same as ``DirectorySector/byteCountMax(of:)``.
  let byteCountMax: Int
  private let fileID: FileID
  private let type: FileType
  private let key: KeyFields?
  private let nameEnd: Range<Int>?

  private struct KeyFields {
    let bytes: Range<Int>
    let epoch: UInt32
    let safeInDirectoryEpoch: UInt32
    let isMarkedCompromised: Bool
    let next: Range<Int>?
  }

  /// Reads one element of `DirectoryTreeSector.entries`, with its tag and length. Returns nil if the entry is invalid,
  /// or has another encoding.
  init?(in bytes: [UInt8], at start: Int) {
    var sector = OrderedFields(index: start, end: bytes.count)
    guard let body = sector.range(1, in: bytes) else { return nil }
    var fields = OrderedFields(index: body.lowerBound, end: body.upperBound)
    guard let name = fields.range(1, in: bytes), Self.isValidName(bytes[name]), let id = fields.message(2, in: bytes),
      let fileID = FileID(fields: id, in: bytes), let number = fields.number(3, in: bytes),
      let type = UInt8(exactly: number).flatMap({ FileType(rawValue: $0) })
    else { return nil }
    let key: KeyFields? = Self.key(in: bytes, &fields)
    let nameEnd: Range<Int>? = fields.range(10, in: bytes)
    let nameEndByteCount: Int = nameEnd?.count ?? 0
    guard fields.isAtEnd, nameEndByteCount <= DirectoryEntry.nameEndByteCountMax else { return nil }
    self.nameEnd = nameEnd
    self.name = name
    self.end = body.upperBound
    self.fileID = fileID
    self.type = type
    self.key = key
    self.byteCountMax = DirectorySector.byteCountMax(
      nameByteCount: name.count, nameEndByteCount: nameEndByteCount, hasKey: key != nil,
      safeInDirectoryEpoch: key?.safeInDirectoryEpoch ?? 1, isMarkedCompromised: key?.isMarkedCompromised ?? false,
      hasNextKey: key?.next != nil)
    // Numbers can be encoded with more bytes than they need. A leaf of such entries could outgrow its sector.
    guard self.end - start <= self.byteCountMax else { return nil }
  }

  /// Decodes the entry from the bytes in which it was found.
  func decoded(from bytes: [UInt8]) -> DirectoryEntry? {
    guard let name = try? PathComponent(bytes: Array(bytes[self.name])) else { return nil }
    var entry = DirectoryEntry(name: name, fileID: self.fileID, type: self.type, key: nil)
    if let nameEnd { entry.nameEnd = Array(bytes[nameEnd]) }
    guard let key else { return entry }
    entry.key = FileKey(bytes: bytes[key.bytes], epoch: key.epoch)
    entry.safeInDirectoryEpoch = key.safeInDirectoryEpoch
    entry.isMarkedCompromised = key.isMarkedCompromised
    entry.nextKey = key.next.flatMap { FileKey(bytes: bytes[$0], epoch: key.epoch + 1) }
    return entry
  }

  private static func isValidName(_ name: ArraySlice<UInt8>) -> Bool {
    // Names with at least three bytes cannot be "." or "..".
    let isPlain =
      (3...PathComponent.byteCountMax).contains(name.count)
      && name.allSatisfy { $0 > 0 && $0 < 0x80 && $0 != UInt8(ascii: "/") }
    return isPlain || (try? PathComponent(bytes: Array(name))) != nil
  }

  /// Reads the fields of the key. If they are absent or invalid, `position` stays.
  private static func key(in bytes: [UInt8], _ position: inout OrderedFields) -> KeyFields? {
    var fields: OrderedFields = position
    guard let key = fields.range(4, in: bytes), key.count == FileKey.byteCount,
      let epoch = fields.number(5, in: bytes).flatMap({ UInt32(exactly: $0) }), epoch > 0, epoch < .max,
      let safeEpoch = UInt32(exactly: fields.number(7, in: bytes) ?? 1)
    else { return nil }
    let isMarkedCompromised = (fields.number(8, in: bytes) ?? 0) != 0
    let next = fields.range(9, in: bytes)
    guard next.map({ $0.count == FileKey.byteCount && epoch + 1 < .max }) ?? true else { return nil }
    position = fields
    return KeyFields(
      bytes: key, epoch: epoch, safeInDirectoryEpoch: max(1, safeEpoch), isMarkedCompromised: isMarkedCompromised,
      next: next)
  }
}
