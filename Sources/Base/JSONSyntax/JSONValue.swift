// SPDX-License-Identifier: Apache-2.0

/// A parsed JSON value. Strings are UTF-8 bytes, because `String` treats some different map keys as equal.
package struct JSONValue: Sendable {
  package typealias Member = (key: [UInt8], value: JSONValue)

  package enum Content: Sendable {
    case null
    case bool(Bool)
    case number
    case string([UInt8])
    case array([JSONValue])
    case object([Member])
  }

  package let content: Content
  /// The value as it was written. The indices are its position in the text.
  package let source: ArraySlice<UInt8>

  package init(content: Content, source: ArraySlice<UInt8>) {
    self.content = content
    self.source = source
  }

  package var isNull: Bool { if case .null = self.content { true } else { false } }

  package var text: String? { if case .string(let bytes) = self.content { String(utf8: bytes) } else { nil } }

  /// The nearest `Double` to a number, which may be infinite.
  package var real: Double? { if case .number = self.content { Double(String(utf8: self.source)) } else { nil } }

  package var integer: Int? { self.real.flatMap { Int(String(utf8: self.source)) ?? Int(exactly: $0) } }

  package var elements: [JSONValue]? { if case .array(let elements) = self.content { elements } else { nil } }

  package var membersByName: [String: JSONValue]? {
    guard case .object(let members) = self.content else { return nil }
    return Dictionary(members.map { (String(utf8: $0.key), $0.value) }) { _, last in last }
  }
}

extension JSONValue: Equatable, Encodable {
  /// Ignores spelling, and the order of members.
  package static func == (left: JSONValue, right: JSONValue) -> Bool {
    switch left.content {
    case .null, .bool: left.source == right.source
    case .number: left.integer == right.integer && left.real == right.real
    case .string: left.text == right.text
    case .array: left.elements == right.elements
    case .object: left.membersByName == right.membersByName
    }
  }

  package func encode(to encoder: any Encoder) throws {
    var value = encoder.singleValueContainer()
    switch self.content {
    case .null: try value.encodeNil()
    case .bool(let isTrue): try value.encode(isTrue)
    case .number: if let integer { try value.encode(integer) } else { try value.encode(self.real) }
    case .string: try value.encode(self.text)
    case .array: try value.encode(self.elements)
    case .object: try value.encode(self.membersByName)
    }
  }
}

extension String {
  package init(utf8 bytes: some Collection<UInt8>) { self.init(decoding: bytes, as: UTF8.self) }
}
