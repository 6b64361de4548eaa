// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import JSONSyntax
internal import SwiftProtobuf

/// Converts numbers, booleans, strings and bytes.
enum ScalarMapping {
  static func wireValue(_ json: JSONValue, as type: Field.ValueType) throws -> WireValue {
    var value = WireValue(type: type.wireType)
    switch type {
    case .int32, .sfixed32, .enum: value.bits = try self.integer(json, Int32.self)
    case .int64, .sfixed64: value.bits = try self.integer(json, Int64.self)
    case .uint32, .fixed32: value.bits = try self.integer(json, UInt32.self)
    case .uint64, .fixed64: value.bits = try self.integer(json, UInt64.self)
    case .sint32: value.bits = self.zigzag(try self.integer(json, Int32.self))
    case .sint64: value.bits = self.zigzag(try self.integer(json, Int64.self))
    case .float: value.bits = UInt64(try self.real(json, Float.self).bitPattern)
    case .double: value.bits = try self.real(json, Double.self).bitPattern
    case .bool:
      guard case .bool(let isTrue) = json.content else { throw MappingError("must be true or false") }
      value.bits = isTrue ? 1 : 0
    case .string:
      guard case .string(let bytes) = json.content else { throw MappingError("must be text in double quotes") }
      value.bytes = bytes[...]
    case .bytes, .message, .group: value.bytes = try self.bytes(json)
    }
    return value
  }

  static func json(_ value: WireValue, as type: Field.ValueType) throws -> String {
    let (bits, low) = (value.bits, UInt32(truncatingIfNeeded: value.bits))
    switch type {
    case .int32, .sfixed32, .enum: return "\(Int32(bitPattern: low))"
    case .int64, .sfixed64: return "\"\(Int64(bitPattern: bits))\""
    case .uint32, .fixed32: return "\(low)"
    case .uint64, .fixed64: return "\"\(bits)\""
    case .sint32: return "\(Int32(low >> 1) ^ -Int32(low & 1))"
    case .sint64: return "\"\(Int64(bits >> 1) ^ -Int64(bits & 1))\""
    case .float: return try Google_Protobuf_FloatValue(Float(bitPattern: low)).jsonString()
    case .double: return try Google_Protobuf_DoubleValue(Double(bitPattern: bits)).jsonString()
    case .bool: return "\(bits != 0)"
    case .string:
      guard let text = String(validating: value.bytes, as: UTF8.self) else { throw MappingError("is not UTF-8") }
      return try self.quoted(text)
    case .bytes, .message, .group: return "\"\(Data(value.bytes).base64EncodedString())\""
    }
  }

  static func quoted(_ text: String) throws -> String { try Google_Protobuf_StringValue(text).jsonString() }

  private static func zigzag(_ bits: UInt64) -> UInt64 { bits << 1 ^ (0 &- bits >> 63) }

  /// The value, sign-extended to 64 bits.
  private static func integer<Integer: FixedWidthInteger>(_ json: JSONValue, _: Integer.Type) throws -> UInt64 {
    guard let value = json.number?.exactly(Integer.self) else {
      throw MappingError("must be an integer from \(Integer.min) to \(Integer.max)")
    }
    return UInt64(truncatingIfNeeded: value)
  }

  private static func real<Real: FloatingPoint & LosslessStringConvertible>(
    _ json: JSONValue, _: Real.Type
  ) throws -> Real {
    if let number = json.number, let value = Real(number.text), value.isFinite { return value }
    switch json.text {
    case "NaN": return .nan
    case "Infinity": return .infinity
    case "-Infinity": return -.infinity
    default: throw MappingError(#"must be a number in the range of its type, "NaN", "Infinity" or "-Infinity""#)
    }
  }

  /// Accepts both alphabets of base64, with or without padding.
  private static func bytes(_ json: JSONValue) throws -> ArraySlice<UInt8> {
    let invalid = MappingError("must be base64 in double quotes")
    guard case .string(let text) = json.content else { throw invalid }
    let pad = UInt8(ascii: "=")
    let digits = text.prefix { $0 != pad }.map { digit -> UInt8 in
      digit == UInt8(ascii: "-") ? UInt8(ascii: "+") : digit == UInt8(ascii: "_") ? UInt8(ascii: "/") : digit
    }
    let padding = [UInt8](repeating: pad, count: -digits.count & 3)
    guard padding.count < 3, padding.starts(with: text[digits.count...]),
      let data = Data(base64Encoded: Data(digits + padding))
    else { throw invalid }
    return ArraySlice(data)
  }
}
