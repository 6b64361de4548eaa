// SPDX-License-Identifier: Apache-2.0

internal import Support

/// Reads protobuf's binary format.
struct WireReader {
  private var rest: ArraySlice<UInt8>

  /// Visits the fields of a message in their order. The message may consist of several occurrences.
  static func forEachField(in parts: [WireValue], _ body: (Int32, WireValue) throws -> Void) throws {
    for part in parts {
      var reader = WireReader(rest: part.bytes)
      while !reader.rest.isEmpty {
        let (number, type) = try reader.tag()
        try body(number, reader.value(type, number: number, depth: 0))
      }
    }
  }

  /// All occurrences of one field.
  static func values(of number: Int32, _ type: WireType, in parts: [WireValue]) throws -> [WireValue] {
    var values: [WireValue] = []
    try self.forEachField(in: parts) { if $0 == number, $1.type == type { values.append($1) } }
    return values
  }

  /// The elements of a packed field.
  static func unpack(_ bytes: ArraySlice<UInt8>, as type: WireType) throws -> [WireValue] {
    var reader = WireReader(rest: bytes)
    var values: [WireValue] = []
    while !reader.rest.isEmpty { values.append(try reader.value(type, number: 0, depth: 0)) }
    return values
  }

  private mutating func tag() throws -> (Int32, WireType) {
    let tag = try self.varint()
    guard tag >= 8, tag <= UInt32.max, let type = WireType(rawValue: tag & 7) else { throw MappingError.malformed }
    return (Int32(tag >> 3), type)
  }

  private mutating func value(_ type: WireType, number: Int32, depth: Int) throws -> WireValue {
    switch type {
    case .varint: return WireValue(type: type, bits: try self.varint())
    case .fixed32, .fixed64:
      let bytes = try self.take(type == .fixed32 ? 4 : 8)
      return WireValue(type: type, bits: bytes.reversed().reduce(0) { $0 << 8 | UInt64($1) })
    case .delimited: return WireValue(type: type, bytes: try self.take(self.varint()))
    case .groupEnd: throw MappingError.malformed
    case .group:
      guard depth < MappingLimits.depthMax else { throw MappingError.tooDeep }
      let start = self.rest
      while true {
        let content = start.dropLast(self.rest.count)
        let (innerNumber, innerType) = try self.tag()
        if innerType == .groupEnd, innerNumber == number { return WireValue(type: type, bytes: content) }
        _ = try self.value(innerType, number: innerNumber, depth: depth + 1)
      }
    }
  }

  private mutating func varint() throws -> UInt64 {
    guard let value = Varint.read(nextByte: { self.rest.popFirst() }) else { throw MappingError.malformed }
    return value
  }

  private mutating func take(_ count: UInt64) throws -> ArraySlice<UInt8> {
    guard count <= self.rest.count else { throw MappingError.malformed }
    defer { self.rest = self.rest.dropFirst(Int(count)) }
    return self.rest.prefix(Int(count))
  }
}
