// SPDX-License-Identifier: Apache-2.0

internal import Support

/// Steps through the fields of one serialized message, as the decoder does.
struct FieldScanner {
  private var rest: Slice<UnsafeRawBufferPointer>
  /// The schema has no groups. The decoder skips unknown ones with their content, and decodes the fields after them.
  private var openGroupCount = 0

  init(_ bytes: UnsafeRawBufferPointer) { self.rest = bytes[...] }

  /// The next field; nil at the end, and at malformed bytes. Only a length-delimited field outside of groups has a
  /// `content`.
  mutating func next() -> (number: UInt32, wireType: UInt8, content: UnsafeRawBufferPointer?)? {
    guard let tag = self.readVarint() else { return nil }
    var content: UnsafeRawBufferPointer?
    switch tag & 7 {
    case 0: if self.readVarint() == nil { return nil }
    case 1: self.rest = self.rest.dropFirst(8)
    case 2:
      guard let length = self.readVarint(), length <= UInt64(self.rest.count) else { return nil }
      if self.openGroupCount == 0 { content = UnsafeRawBufferPointer(rebasing: self.rest.prefix(Int(length))) }
      self.rest = self.rest.dropFirst(Int(length))
    case 3: self.openGroupCount += 1
    case 4:
      guard self.openGroupCount > 0 else { return nil }
      self.openGroupCount -= 1
    case 5: self.rest = self.rest.dropFirst(4)
    default: return nil
    }
    return (UInt32(truncatingIfNeeded: tag >> 3), UInt8(truncatingIfNeeded: tag & 7), content)
  }

  private mutating func readVarint() -> UInt64? { Varint.read { self.rest.popFirst() } }
}
