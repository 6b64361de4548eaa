// SPDX-License-Identifier: Apache-2.0

/// The fixed header before each payload in a log segment. Format.md describes the layout.
struct LogFrameHeader {
  enum Kind: UInt32 {
    case entry = 0
    /// The entries from `index` on are void.
    case truncation = 1
    /// The payload is state that the owner of the log must never lose. The last frame of this kind counts.
    case hardState = 2
  }

  var kind: Kind
  var index: LogIndex
  var term: UInt64
  var segmentNonce: UInt64
  /// The offset in the segment at which the batch of this frame begins.
  var batchStart: UInt32
  /// The checksum of the previous frame, or of the segment's header.
  var previousChecksum: UInt64
  var payloadLength: Int
  var checksum: UInt64 = 0

  static let headerBytes = 56
  private static let magic: UInt32 = 0x3146_5442  // "BTF1"

  init(
    kind: Kind, index: LogIndex, term: UInt64, incarnation: UInt64, batchOffset: UInt32, previous: UInt64,
    payloadLength: Int
  ) {
    self.kind = kind
    self.index = index
    self.term = term
    self.segmentNonce = incarnation
    self.batchStart = batchOffset
    self.previousChecksum = previous
    self.payloadLength = payloadLength
  }

  /// Appends the frame, padded to 8 bytes, and returns its checksum.
  func append(to writer: inout ByteWriter, payload: [UInt8]) -> UInt64 {
    let start = writer.bytes.count
    writer.append(Self.magic)
    writer.append(UInt32(payload.count))
    writer.append(self.index.rawValue)
    writer.append(self.term)
    writer.append(self.segmentNonce)
    writer.append(self.batchStart)
    writer.append(self.kind.rawValue)
    writer.append(self.previousChecksum)
    let checksum = writer.bytes.withUnsafeBytes { bytes in
      payload.withUnsafeBytes { Self.checksum(header: UnsafeRawBufferPointer(rebasing: bytes[start...]), payload: $0) }
    }
    writer.append(checksum)
    writer.append(raw: payload)
    while (writer.bytes.count - start) & 7 != 0 { writer.bytes.append(0) }
    return checksum
  }

  /// The frame at this offset; nil unless the checksum over header and payload matches.
  init?(_ bytes: UnsafeRawBufferPointer, at offset: Int, incarnation: UInt64) {
    guard offset + Self.headerBytes <= bytes.count else { return nil }
    func number<Number: FixedWidthInteger>(_ position: Int, _: Number.Type = Number.self) -> Number {
      Number(littleEndian: bytes.loadUnaligned(fromByteOffset: offset + position, as: Number.self))
    }
    guard number(0, UInt32.self) == Self.magic, number(24, UInt64.self) == incarnation,
      let kind = Kind(rawValue: number(36))
    else { return nil }
    let length = Int(number(4, UInt32.self))
    guard length <= bytes.count - offset - Self.headerBytes else { return nil }
    self.init(
      kind: kind, index: LogIndex(number(8)), term: number(16), incarnation: incarnation, batchOffset: number(32),
      previous: number(40), payloadLength: length)
    self.checksum = number(48)
    let header = UnsafeRawBufferPointer(rebasing: bytes[offset..<offset + 48])
    let payloadStart = offset + Self.headerBytes
    let payload = UnsafeRawBufferPointer(rebasing: bytes[payloadStart..<payloadStart + length])
    guard Self.checksum(header: header, payload: payload) == self.checksum else { return nil }
  }

  /// The payload length in the header at the start of these bytes; nil if they are not a frame.
  static func payloadLength(_ bytes: UnsafeRawBufferPointer) -> Int? {
    guard bytes.count >= 8, UInt32(littleEndian: bytes.loadUnaligned(as: UInt32.self)) == self.magic else { return nil }
    return Int(UInt32(littleEndian: bytes.loadUnaligned(fromByteOffset: 4, as: UInt32.self)))
  }

  private static func checksum(header: UnsafeRawBufferPointer, payload: UnsafeRawBufferPointer) -> UInt64 {
    Checksum.of(payload, seed: Checksum.of(header))
  }
}

/// The header at the start of a log segment.
struct SegmentHeader {
  var clusterGeneration: UInt64
  var sequence: UInt64
  var segmentNonce: UInt64
  var firstIndex: LogIndex

  private static let magic = Array("BTLOGSEG".utf8)

  /// The header's bytes, fewer than the 512 that a disk writes atomically, and their checksum.
  func encoded() -> (bytes: [UInt8], checksum: UInt64) {
    var writer = ByteWriter()
    writer.append(raw: Self.magic)
    writer.append(StoreConfiguration.formatVersion)
    writer.append(UInt32(0))
    writer.append(self.clusterGeneration)
    writer.append(self.sequence)
    writer.append(self.segmentNonce)
    writer.append(self.firstIndex.rawValue)
    let checksum = Checksum.of(writer.bytes)
    writer.append(checksum)
    return (writer.bytes, checksum)
  }

  /// Nil if the bytes are not a complete header.
  static func decode(_ bytes: ArraySlice<UInt8>) throws(StoreError) -> (header: SegmentHeader, checksum: UInt64)? {
    var reader = ByteReader(bytes)
    var version: UInt32 = 0
    var decoded: (header: SegmentHeader, checksum: UInt64)?
    do throws(ByteReader.Malformed) {
      guard try reader.readRaw(8) == self.magic else { return nil }
      version = try reader.read()
      _ = try reader.read(UInt32.self)
      let header = SegmentHeader(
        clusterGeneration: try reader.read(), sequence: try reader.read(), segmentNonce: try reader.read(),
        firstIndex: LogIndex(try reader.read()))
      decoded = (header, try reader.read())
    } catch {
      return nil
    }
    guard let decoded, Checksum.of(Array(bytes.prefix(48))) == decoded.checksum else { return nil }
    if version > StoreConfiguration.formatVersion {
      throw .newerFormat(found: version, supported: StoreConfiguration.formatVersion)
    }
    return decoded
  }
}
