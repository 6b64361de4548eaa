// SPDX-License-Identifier: Apache-2.0

/// Reads the fields of a kernel message in order. Missing bytes cause an error, never a read past the end.
struct WireReader {
  struct Malformed: Error {}

  private var rest: Slice<UnsafeRawBufferPointer>

  /// Valid as long as the bytes are.
  init(_ bytes: UnsafeRawBufferPointer) { self.rest = bytes[...] }

  var remainingByteCount: Int { self.rest.count }

  mutating func number<Number: FixedWidthInteger & BitwiseCopyable>(
    _: Number.Type = Number.self
  ) throws(Malformed) -> Number {
    let bytes = try self.take(MemoryLayout<Number>.size)
    return UnsafeRawBufferPointer(rebasing: bytes).loadUnaligned(as: Number.self)
  }

  mutating func skip(_ count: Int) throws(Malformed) { _ = try self.take(count) }

  mutating func bytes(_ count: Int) throws(Malformed) -> [UInt8] { Array(try self.take(count)) }

  /// Reads a text up to the next zero, and skips the zero.
  mutating func text() throws(Malformed) -> [UInt8] {
    guard let end = self.rest.firstIndex(of: 0) else { throw Malformed() }
    let text = try self.bytes(end - self.rest.startIndex)
    try self.skip(1)
    return text
  }

  private mutating func take(_ count: Int) throws(Malformed) -> Slice<UnsafeRawBufferPointer> {
    guard count >= 0, count <= self.rest.count else { throw Malformed() }
    defer { self.rest = self.rest.dropFirst(count) }
    return self.rest.prefix(count)
  }
}
