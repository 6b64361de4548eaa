// SPDX-License-Identifier: Apache-2.0

/// One occurrence of a field in protobuf's binary format.
struct WireValue: Hashable {
  let type: WireType
  /// The value of a varint or of a fixed-width number.
  var bits: UInt64 = 0
  /// The content of a length-delimited value or of a group.
  var bytes: ArraySlice<UInt8> = []

  var isZero: Bool { self.bits == 0 && self.bytes.isEmpty }

  /// Appends the value with its tag.
  func write(as number: Int32, to output: inout [UInt8]) {
    let tag = UInt64(number.magnitude) << 3
    Self.writeVarint(tag | self.type.rawValue, to: &output)
    self.write(to: &output)
    if self.type == .group { Self.writeVarint(tag | WireType.groupEnd.rawValue, to: &output) }
  }

  /// Appends the value without a tag.
  func write(to output: inout [UInt8]) {
    switch self.type {
    case .varint: Self.writeVarint(self.bits, to: &output)
    case .fixed32: withUnsafeBytes(of: self.bits.littleEndian) { output += $0.prefix(4) }
    case .fixed64: withUnsafeBytes(of: self.bits.littleEndian) { output += $0 }
    case .delimited: Self.writeVarint(UInt64(self.bytes.count), to: &output)
    case .group, .groupEnd: break
    }
    output += self.bytes
  }

  private static func writeVarint(_ value: UInt64, to output: inout [UInt8]) {
    var rest = value
    while rest >= 0x80 {
      output.append(UInt8(truncatingIfNeeded: rest) | 0x80)
      rest >>= 7
    }
    output.append(UInt8(rest))
  }
}

enum WireType: UInt64 {
  case varint, fixed64, delimited, group, groupEnd, fixed32
}
