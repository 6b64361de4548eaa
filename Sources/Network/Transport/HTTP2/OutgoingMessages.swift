// SPDX-License-Identifier: Apache-2.0

internal import NIOCore

/// Messages of one stream that wait to be sent, each with its prefix. Small messages are joined, so that one frame can
/// carry many.
struct OutgoingMessages {
  /// Parts up to this size are appended to the previous piece.
  private static let joinableByteCountMax = 2 << 10
  /// Leaves space in a new piece for the beginning of the next message.
  private static let spareByteCount: Int = 32
  private static let joinedPieceByteCountMax = 16 << 10

  private var pieces = MessageQueue<ArraySlice<UInt8>>()
  /// The rest of the piece that is being sent.
  private var firstPiece: ArraySlice<UInt8> = []
  /// The newest piece, to which small messages are added.
  private var unfinishedPiece: [UInt8] = []

  private(set) var byteCount = 0

  /// Adds one message, which consists of these parts. Large parts are not copied.
  mutating func append(_ parts: some Collection<ArraySlice<UInt8>>) {
    let count: Int = parts.reduce(0) { $0 + $1.count }
    self.byteCount += MessageReader.prefixByteCount + count
    if self.unfinishedPiece.count + count > Self.joinedPieceByteCountMax { self.finishPiece() }
    if self.unfinishedPiece.isEmpty {
      self.unfinishedPiece.reserveCapacity(Self.spareByteCount + (count <= Self.joinableByteCountMax ? count : 0))
    }
    self.unfinishedPiece.append(0)
    withUnsafeBytes(of: UInt32(truncatingIfNeeded: count).bigEndian) { self.unfinishedPiece.append(contentsOf: $0) }
    for part in parts {
      if part.count <= Self.joinableByteCountMax {
        self.unfinishedPiece.append(contentsOf: part)
      } else {
        self.finishPiece()
        self.pieces.append(part)
      }
    }
  }

  /// Adds bytes that have their prefixes already, and may begin or end within a message.
  mutating func appendUnparsed(_ bytes: [UInt8]) {
    self.byteCount += bytes.count
    if !self.unfinishedPiece.isEmpty {
      guard self.unfinishedPiece.count + bytes.count > Self.joinedPieceByteCountMax else {
        return self.unfinishedPiece.append(contentsOf: bytes)
      }
      self.finishPiece()
    }
    self.unfinishedPiece = bytes
  }

  private mutating func finishPiece() {
    if !self.unfinishedPiece.isEmpty { self.pieces.append(exchange(&self.unfinishedPiece, with: [])[...]) }
  }

  /// Moves the next `count` bytes to a buffer. At least `count` bytes must be waiting.
  mutating func moveBytes(_ count: Int, to output: inout ByteBuffer) {
    var left = count
    while left > 0 {
      if self.firstPiece.isEmpty {
        self.firstPiece = self.pieces.popFirst() ?? exchange(&self.unfinishedPiece, with: [])[...]
        guard !self.firstPiece.isEmpty else { break }
      }
      let step = min(left, self.firstPiece.count)
      self.firstPiece.prefix(step).withUnsafeBytes { _ = output.writeBytes($0) }
      self.firstPiece = self.firstPiece.dropFirst(step)
      left -= step
    }
    self.byteCount -= count - left
    if self.byteCount == 0 { self.firstPiece = [] }
  }
}
