// SPDX-License-Identifier: Apache-2.0

internal import JSONSyntax
internal import SwiftProtobuf

/// The types of `google.protobuf` that have a JSON form of their own.
enum WellKnownTypes {
  static let any: String = Google_Protobuf_Any.protoMessageName
  static let value: String = Google_Protobuf_Value.protoMessageName
  static let null: String = "google.protobuf.NullValue"

  /// The types that SwiftProtobuf converts, by name.
  static let generated: [String: any Message.Type] = {
    let types: [any Message.Type] = [
      Google_Protobuf_Timestamp.self, Google_Protobuf_Duration.self, Google_Protobuf_FieldMask.self,
      Google_Protobuf_Struct.self, Google_Protobuf_Value.self, Google_Protobuf_ListValue.self,
      Google_Protobuf_DoubleValue.self, Google_Protobuf_FloatValue.self, Google_Protobuf_Int64Value.self,
      Google_Protobuf_UInt64Value.self, Google_Protobuf_Int32Value.self, Google_Protobuf_UInt32Value.self,
      Google_Protobuf_BoolValue.self, Google_Protobuf_StringValue.self, Google_Protobuf_BytesValue.self,
    ]
    return Dictionary(uniqueKeysWithValues: types.map { ($0.protoMessageName, $0) })
  }()

  /// Wrappers that are parsed here, because SwiftProtobuf rounds integers that have a decimal point or an exponent.
  static let exactWrappers: [String: Field.ValueType] = [
    Google_Protobuf_Int64Value.protoMessageName: .int64, Google_Protobuf_UInt64Value.protoMessageName: .uint64,
  ]

  static func contains(_ name: String) -> Bool { name == self.any || self.generated[name] != nil }

  /// The type that the URL of an `Any` names.
  static func typeName(inURL url: ArraySlice<UInt8>) -> String {
    String(utf8: url.lastIndex(of: UInt8(ascii: "/")).map { url[($0 + 1)...] } ?? url)
  }
}
