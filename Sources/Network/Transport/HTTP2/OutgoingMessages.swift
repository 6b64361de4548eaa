// SPDX-License-Identifier: Apache-2.0

internal import NIOCore

/// Messages of one stream that wait to be sent, each with its prefix. Small messages are joined, so that one frame can
/// carry many.
struct OutgoingMessages {
  /// Messages up to this size are appended to the previous piece.
  private static let joinableByteCountMax = 4 << 10
  private static let joinedPieceByteCountMax = 16 << 10

  private var pieces = MessageQueue<[UInt8]>()
  /// The piece that is being sent.
  private var firstPiece: [UInt8] = []
  /// The number of bytes of `firstPiece` that have been sent.
  private var firstPieceOffset = 0
  /// The newest piece, to which small messages are added.
  private var unfinishedPiece: [UInt8] = []

  private(set) var byteCount = 0

  mutating func append(_ message: [UInt8]) {
    self.byteCount += MessageReader.prefixByteCount + message.count
    let isJoined = message.count <= Self.joinableByteCountMax
    if self.unfinishedPiece.count + message.count > Self.joinedPieceByteCountMax, !self.unfinishedPiece.isEmpty {
      self.finishPiece()
    }
    if self.unfinishedPiece.isEmpty {
      self.unfinishedPiece.reserveCapacity(MessageReader.prefixByteCount + (isJoined ? message.count : 0))
    }
    self.unfinishedPiece.append(0)
    withUnsafeBytes(of: UInt32(truncatingIfNeeded: message.count).bigEndian) {
      self.unfinishedPiece.append(contentsOf: $0)
    }
    if isJoined { return self.unfinishedPiece.append(contentsOf: message) }
    self.finishPiece()
    self.pieces.append(message)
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
    var piece: [UInt8] = []
    swap(&piece, &self.unfinishedPiece)
    self.pieces.append(piece)
  }

  /// Moves the next `count` bytes to a buffer. At least `count` bytes must be waiting.
  mutating func moveBytes(_ count: Int, to output: inout ByteBuffer) {
    var left = count
    while left > 0 {
      if self.firstPieceOffset == self.firstPiece.count {
        self.firstPieceOffset = 0
        self.firstPiece = self.pieces.popFirst() ?? []
        if self.firstPiece.isEmpty { swap(&self.firstPiece, &self.unfinishedPiece) }
        guard !self.firstPiece.isEmpty else { break }
      }
      let step = min(left, self.firstPiece.count - self.firstPieceOffset)
      self.firstPiece.withUnsafeBytes { bytes in
        _ = output.writeBytes(
          UnsafeRawBufferPointer(rebasing: bytes[self.firstPieceOffset..<self.firstPieceOffset + step]))
      }
      self.firstPieceOffset += step
      left -= step
    }
    self.byteCount -= count - left
    if self.byteCount == 0 { (self.firstPiece, self.firstPieceOffset) = ([], 0) }
  }
}
