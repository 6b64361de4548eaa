// SPDX-License-Identifier: Apache-2.0

/// A parsed JSON value. Strings are UTF-8 bytes, because `String` treats some different map keys as equal.
struct JSONValue {
  typealias Member = (key: [UInt8], value: JSONValue)

  enum Content {
    case null
    case bool(Bool)
    case number
    case string([UInt8])
    case array([JSONValue])
    case object([Member])
  }

  let content: Content
  /// The value as it was written.
  let source: ArraySlice<UInt8>

  var isNull: Bool { if case .null = self.content { true } else { false } }

  var text: String? { if case .string(let bytes) = self.content { String(utf8: bytes) } else { nil } }

  /// The number, with or without quotes.
  var number: JSONNumber? {
    if case .string(let bytes) = self.content { JSONNumber(bytes[...]) } else { JSONNumber(self.source) }
  }

  func members() throws -> [Member] {
    guard case .object(let members) = self.content else { throw MappingError("must be an object, in { and }") }
    return members
  }
}

extension String {
  init(utf8 bytes: some Collection<UInt8>) { self.init(decoding: bytes, as: UTF8.self) }
}

extension ArraySlice<UInt8> {
  /// Removes `prefix`, and returns whether it was there.
  mutating func skip(_ prefix: String) -> Bool {
    guard self.starts(with: prefix.utf8) else { return false }
    self = self.dropFirst(prefix.utf8.count)
    return true
  }

  mutating func take(while matches: (UInt8) -> Bool) -> ArraySlice<UInt8> {
    let taken = self.prefix(while: matches)
    self = self[taken.endIndex...]
    return taken
  }
}
