// SPDX-License-Identifier: Apache-2.0

/// Parses JSON by RFC 8259.
struct JSONParser {
  private var rest: ArraySlice<UInt8>

  private static let escapes: [UInt8: UInt8] = Dictionary(
    uniqueKeysWithValues: zip("\"\\/bfnrt".utf8, "\"\\/\u{8}\u{c}\n\r\t".utf8))

  static func parse(_ bytes: [UInt8]) throws -> JSONValue {
    guard String(validating: bytes, as: UTF8.self) != nil else { throw MappingError("is not UTF-8") }
    var parser = JSONParser(rest: bytes[...])
    _ = parser.rest.skip("\u{feff}")
    let value = try parser.value(depth: 0)
    parser.skipSpace()
    guard parser.rest.isEmpty else { throw parser.syntaxError }
    return value
  }

  private var syntaxError: MappingError { MappingError("is not valid JSON after \(self.rest.startIndex) bytes") }

  private mutating func skipSpace() { _ = self.rest.take { $0 == 0x20 || $0 == 0x09 || $0 == 0x0a || $0 == 0x0d } }

  private mutating func skip(_ token: String) -> Bool {
    self.skipSpace()
    return self.rest.skip(token)
  }

  private mutating func expect(_ token: String) throws {
    guard self.skip(token) else { throw self.syntaxError }
  }

  private mutating func value(depth: Int) throws -> JSONValue {
    guard depth <= MappingLimits.depthMax else { throw MappingError.tooDeep }
    self.skipSpace()
    let start = self.rest
    let content = try self.content(depth: depth)
    return JSONValue(content: content, source: start.dropLast(self.rest.count))
  }

  private mutating func content(depth: Int) throws -> JSONValue.Content {
    if self.rest.skip("\"") { return .string(try self.string()) }
    if self.rest.skip("[") { return .array(try self.list(until: "]") { try $0.value(depth: depth + 1) }) }
    if self.rest.skip("{") { return .object(try self.list(until: "}") { try $0.member(depth: depth + 1) }) }
    if self.rest.skip("null") { return .null }
    if self.rest.skip("true") { return .bool(true) }
    if self.rest.skip("false") { return .bool(false) }
    guard JSONNumber(self.rest.take(while: "0123456789.-+eE".utf8.contains)) != nil else { throw self.syntaxError }
    return .number
  }

  private mutating func list<Element>(
    until end: String, _ element: (inout JSONParser) throws -> Element
  ) throws -> [Element] {
    if self.skip(end) { return [] }
    var elements: [Element] = []
    repeat { elements.append(try element(&self)) } while self.skip(",")
    try self.expect(end)
    return elements
  }

  private mutating func member(depth: Int) throws -> JSONValue.Member {
    try self.expect("\"")
    let key = try self.string()
    try self.expect(":")
    return (key, try self.value(depth: depth))
  }

  /// Reads a string after its opening quote.
  private mutating func string() throws -> [UInt8] {
    var bytes: [UInt8] = []
    while true {
      bytes += self.rest.take { $0 >= 0x20 && $0 != UInt8(ascii: "\"") && $0 != UInt8(ascii: "\\") }
      if self.rest.skip("\"") { return bytes }
      if self.rest.skip("\\u") {
        var units = [try self.codeUnit()]
        if UTF16.isLeadSurrogate(units[0]), self.rest.skip("\\u") { units.append(try self.codeUnit()) }
        guard let text = String(validating: units, as: UTF16.self) else { throw self.syntaxError }
        bytes += text.utf8
      } else if self.rest.skip("\\"), let letter = self.rest.popFirst(), let byte = Self.escapes[letter] {
        bytes.append(byte)
      } else {
        throw self.syntaxError
      }
    }
  }

  private mutating func codeUnit() throws -> UInt16 {
    // With a leading zero, the conversion refuses signs.
    guard let unit = UInt16("0" + String(utf8: self.rest.prefix(4)), radix: 16) else { throw self.syntaxError }
    self.rest = self.rest.dropFirst(4)
    return unit
  }
}
