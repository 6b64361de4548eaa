// SPDX-License-Identifier: Apache-2.0

internal import NIOCore

/// Passes the frames of a server on, with a ``FieldShortener`` applied to their header fields. Performs no I/O.
struct LargeFieldFilter {
  private static let headerByteCount: Int = 9
  private static let headersType: UInt8 = 1
  private static let continuationType: UInt8 = 9
  private static let endHeadersFlag: UInt8 = 0x04
  private static let paddedFlag: UInt8 = 0x08
  private static let priorityFlag: UInt8 = 0x20
  private static let priorityByteCount: Int = 5

  private var shortener: FieldShortener = FieldShortener()
  /// An incomplete frame header, or an incomplete frame with fields.
  private var pending: ByteBuffer = ByteBuffer()
  /// The bytes that are left of a frame without fields.
  private var passingByteCount: Int = 0

  /// Takes the next received bytes. Returns nil if they are malformed.
  mutating func filter(_ received: ByteBuffer) -> ByteBuffer? {
    var input: ByteBuffer = received
    if self.pending.readableBytes > 0 {
      input = exchange(&self.pending, with: ByteBuffer())
      input.discardReadBytes()
      input.writeImmutableBuffer(received)
    }
    var output: ByteBuffer = ByteBufferAllocator().buffer(capacity: input.readableBytes)
    while let passing = input.readSlice(length: min(self.passingByteCount, input.readableBytes)) {
      self.passingByteCount -= output.writeImmutableBuffer(passing)
      guard let start = input.getInteger(at: input.readerIndex, as: UInt32.self) else { break }
      let (length, type): (Int, UInt8) = (Int(start >> 8), UInt8(truncatingIfNeeded: start))
      guard type == Self.headersType || type == Self.continuationType else {
        self.passingByteCount = Self.headerByteCount + length
        continue
      }
      guard length <= TransportLimits.maxFrameByteCount else { return nil }
      guard let frame = input.readSlice(length: Self.headerByteCount + length) else { break }
      guard self.rewrite(frame, type: type, to: &output) else { return nil }
    }
    if input.readableBytes > 0 { self.pending = input }
    return output
  }

  /// Writes the fields of a frame as one or more frames, without padding and priority. False if they are malformed.
  private mutating func rewrite(_ frame: ByteBuffer, type: UInt8, to output: inout ByteBuffer) -> Bool {
    var payload: ByteBuffer = frame
    guard let (_, flags, stream) = payload.readMultipleIntegers(as: (UInt32, UInt8, UInt32).self),
      let fragment = type == Self.headersType ? Self.fields(in: payload, flags: flags) : payload,
      var fields = self.shortener.shorten(fragment, isLast: flags & Self.endHeadersFlag != 0)
    else { return false }
    var next: (type: UInt8, flags: UInt8) = (type, flags & ~(Self.endHeadersFlag | Self.paddedFlag | Self.priorityFlag))
    while let part = fields.readSlice(length: min(fields.readableBytes, TransportLimits.maxFrameByteCount)) {
      if fields.readableBytes == 0 { next.flags |= flags & Self.endHeadersFlag }
      let start: UInt32 = UInt32(part.readableBytes) << 8 | UInt32(next.type)
      output.writeMultipleIntegers(start, next.flags, stream)
      output.writeImmutableBuffer(part)
      if fields.readableBytes == 0 { break }
      next = (Self.continuationType, 0)
    }
    return true
  }

  /// The fields in the payload of a HEADERS frame (RFC 9113, 6.2).
  private static func fields(in payload: ByteBuffer, flags: UInt8) -> ByteBuffer? {
    var rest: ByteBuffer = payload
    let padding: UInt8? = flags & self.paddedFlag == 0 ? 0 : rest.readInteger(as: UInt8.self)
    guard let padding else { return nil }
    let skipped: Int = flags & self.priorityFlag == 0 ? 0 : self.priorityByteCount
    return rest.getSlice(at: rest.readerIndex + skipped, length: rest.readableBytes - skipped - Int(padding))
  }
}
