// SPDX-License-Identifier: Apache-2.0

internal import SwiftProtobuf

/// A field or an extension, with the rules of its syntax or edition applied.
struct Field: Sendable {
  typealias ValueType = Google_Protobuf_FieldDescriptorProto.TypeEnum

  let name: String
  let jsonName: String
  let number: Int32
  let type: ValueType
  /// The full name of the message or enum; empty for scalars.
  let typeName: String
  let oneof: String?
  let isRepeated: Bool
  let isRequired: Bool
  /// Whether a zero value differs from an absent one.
  let hasPresence: Bool
  let prefersPacked: Bool

  var isPackable: Bool { self.isRepeated && self.wireType != .delimited && self.wireType != .group }
  var wireType: WireType { self.type.wireType }
}

extension Field.ValueType {
  var wireType: WireType {
    switch self {
    case .int32, .int64, .uint32, .uint64, .sint32, .sint64, .bool, .enum: .varint
    case .fixed32, .sfixed32, .float: .fixed32
    case .fixed64, .sfixed64, .double: .fixed64
    case .string, .bytes, .message: .delimited
    case .group: .group
    }
  }
}
