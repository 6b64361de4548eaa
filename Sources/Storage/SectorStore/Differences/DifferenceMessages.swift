// SPDX-License-Identifier: Apache-2.0

internal import Crypto

/// A request of a store that is being made equal to a snapshot. Differences.md describes the encoding.
enum DifferenceRequest: Sendable {
  /// The receiver is still preparing. The answer is empty.
  case keepAlive
  /// Asks for the rows of those consecutive ranges whose digests differ.
  case compare(after: SnapshotCursor?, [RangeDigest])
  case fetch([Piece])

  struct RangeDigest: Sendable {
    var through: SnapshotCursor
    var digest: [UInt8]
  }

  /// The blocks of one ``SnapshotBlocks`` item.
  struct Piece: Sendable {
    var key: BlockGroupKey
    var earlierGroupBlockCount: Int
    /// A bit for each block of the piece that the receiver seems to have, and the digest of their bytes.
    var offeredMask: UInt64 = 0
    var offeredDigest: [UInt8] = []

    func offers(_ number: Int) -> Bool { self.offeredMask >> UInt64(number) & 1 == 1 }
  }

  /// Maximum number of ranges or pieces in a request.
  static let countMax: Int = 512

  func encoded() -> [UInt8] {
    var writer = ByteWriter()
    switch self {
    case .keepAlive: writer.append(UInt8(0))
    case .compare(let after, let ranges):
      writer.append(UInt8(1))
      writer.append(counted: after?.encoded() ?? [])
      for range in ranges {
        writer.append(counted: range.through.encoded())
        writer.append(raw: range.digest)
      }
    case .fetch(let pieces):
      writer.append(UInt8(2))
      for piece in pieces {
        writer.append(piece.key.inode)
        writer.append(piece.key.level)
        writer.append(piece.key.group)
        writer.append(UInt8(piece.earlierGroupBlockCount))
        writer.append(piece.offeredMask)
        writer.append(raw: piece.offeredDigest)
      }
    }
    return writer.bytes
  }

  init(from reader: inout ByteReader) throws(ByteReader.Malformed) {
    switch try reader.read(UInt8.self) {
    case 0: self = .keepAlive
    case 1:
      let after = try reader.readCursor()
      var ranges: [RangeDigest] = []
      repeat {
        guard let through = try reader.readCursor(), through.follows(ranges.last?.through ?? after) else {
          throw ByteReader.Malformed()
        }
        ranges.append(RangeDigest(through: through, digest: try reader.readRaw(DifferenceHasher.byteCount)))
      } while !reader.isAtEnd && ranges.count < Self.countMax
      self = .compare(after: after, ranges)
    case 2:
      var pieces: [Piece] = []
      repeat {
        var piece = Piece(
          key: BlockGroupKey(inode: try reader.read(), level: try reader.read(), group: try reader.read()),
          earlierGroupBlockCount: Int(try reader.read(UInt8.self)), offeredMask: try reader.read())
        if piece.offeredMask != 0 { piece.offeredDigest = try reader.readRaw(DifferenceHasher.byteCount) }
        pieces.append(piece)
      } while !reader.isAtEnd && pieces.count < Self.countMax
      self = .fetch(pieces)
    default: throw ByteReader.Malformed()
    }
    guard reader.isAtEnd else { throw ByteReader.Malformed() }
  }
}

/// The answer to ``DifferenceRequest/compare(after:_:)``.
struct ComparisonAnswer: Sendable {
  /// The end of the compared keys. It is before the end of the request if the answer is full.
  var reached: SnapshotCursor
  /// The number of the sender's rows with these keys.
  var rowCount: UInt32 = 0
  /// For each range up to `reached`, the sender's encoded rows; nil if they equal the receiver's.
  var ranges: [[[UInt8]]?] = []

  init(reached: SnapshotCursor) { self.reached = reached }

  func encoded() -> [UInt8] {
    var writer = ByteWriter()
    writer.append(counted: self.reached.encoded())
    writer.append(self.rowCount)
    for rows in self.ranges {
      writer.append(UInt8(rows == nil ? 0 : 1))
      guard let rows else { continue }
      writer.append(UInt32(rows.count))
      for row in rows { writer.append(counted: row) }
    }
    return writer.bytes
  }

  init(from reader: inout ByteReader) throws(ByteReader.Malformed) {
    guard let reached = try reader.readCursor() else { throw ByteReader.Malformed() }
    self.reached = reached
    self.rowCount = try reader.read()
    while !reader.isAtEnd {
      guard try reader.read(UInt8.self) != 0 else {
        self.ranges.append(nil)
        continue
      }
      var rows: [[UInt8]] = []
      for _ in 0..<(try reader.readCount(itemSize: 4)) { rows.append(try reader.readCounted()) }
      self.ranges.append(rows)
    }
  }
}

/// The checksum at the end of each message. Its seed ties the message to the snapshot's index.
struct DifferenceEnvelope: Sendable {
  let index: LogIndex

  func wrap(_ body: consuming [UInt8]) -> [UInt8] {
    var writer = ByteWriter(bytes: body)
    writer.append(Checksum.of(writer.bytes, seed: self.index.rawValue))
    return writer.bytes
  }

  /// A reader of the message's body; nil if length or checksum are wrong.
  func unwrap(_ message: [UInt8]) -> ByteReader? {
    guard message.count <= SnapshotItem.encodedBytesMax else { return nil }
    let body = message.dropLast(8)
    var end = ByteReader(message.suffix(8))
    let checksum = body.withUnsafeBytes { Checksum.of($0, seed: self.index.rawValue) }
    return (try? end.read(UInt64.self)) == checksum ? ByteReader(body) : nil
  }
}

/// Computes the digests that two stores compare: the first half of SHA-256.
struct DifferenceHasher {
  static let byteCount: Int = 16
  private var hash: SHA256 = SHA256()

  mutating func add(_ bytes: ArraySlice<UInt8>) { bytes.withUnsafeBytes { self.hash.update(bufferPointer: $0) } }

  var digest: [UInt8] { self.hash.finalize().withUnsafeBytes { Array($0.prefix(Self.byteCount)) } }
}

extension ByteReader {
  /// Reads a cursor that is preceded by its length; nil for the length 0.
  mutating func readCursor() throws(Malformed) -> SnapshotCursor? {
    let bytes = try self.readCounted()
    if bytes.isEmpty { return nil }
    guard let cursor = SnapshotCursor(encoded: bytes) else { throw Malformed() }
    return cursor
  }
}
