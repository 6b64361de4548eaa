// SPDX-License-Identifier: Apache-2.0

internal import Support

/// Steps through the fields of one serialized message, as the decoder does.
struct FieldScanner {
  /// Not a slice, whose generic code is far slower in builds that do not optimize this module.
  private var rest: UnsafeRawBufferPointer
  /// The schema has no groups. The decoder skips unknown ones with their content, and decodes the fields after them.
  private var openGroupCount = 0

  init(_ bytes: UnsafeRawBufferPointer) { self.rest = bytes }

  /// The next field; nil at the end, and at malformed bytes. Only a length-delimited field outside of groups has a
  /// `content`.
  mutating func next() -> (number: UInt32, wireType: UInt8, content: UnsafeRawBufferPointer?)? {
    guard let tag = self.readVarint() else { return nil }
    var content: UnsafeRawBufferPointer?
    switch tag & 7 {
    case 0: if self.readVarint() == nil { return nil }
    case 1, 5: _ = self.take(min(tag & 7 == 1 ? 8 : 4, self.rest.count))
    case 2:
      guard let length = self.readVarint(), length <= UInt64(self.rest.count) else { return nil }
      content = self.take(Int(length))
    case 3: self.openGroupCount += 1
    case 4 where self.openGroupCount > 0: self.openGroupCount -= 1
    default: return nil
    }
    return (UInt32(truncatingIfNeeded: tag >> 3), UInt8(tag & 7), self.openGroupCount == 0 ? content : nil)
  }

  private mutating func take(_ count: Int) -> UnsafeRawBufferPointer {
    defer { self.rest = .init(start: self.rest.baseAddress?.advanced(by: count), count: self.rest.count - count) }
    return UnsafeRawBufferPointer(start: self.rest.baseAddress, count: count)
  }

  private mutating func readVarint() -> UInt64? { Varint.read { self.rest.count > 0 ? self.take(1)[0] : nil } }
}
